//! The shipped templates and those of the user.
//!
//! # Limits
//! - There are no macros or includes.
//! - Printing or comparing a missing value is an error, except in filters such as `selectattr` and
//!   `indent`.
//! - A template has at most 1 MiB, and writes at most 64 MiB.
//! - A user's template runs in a child process, which may use 10 s of CPU time and, on Linux,
//!   512 MiB of memory.
//!
//! Past a limit the template fails, and the file stays as it is.

use std::path::{Path, PathBuf};

use clap::ValueEnum;

use super::renderer;
use super::rendering::{Context, Rendering};
use super::selection::Members;
use crate::failure::Failure;

const SOURCE_BYTES_MAX: u64 = 1 << 20;

/// The templates in the binary.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(super) enum Shipped {
    Nginx,
    Haproxy,
    Prometheus,
    Hosts,
}

impl Shipped {
    pub(super) fn source(self) -> &'static str {
        match self {
            Shipped::Nginx => include_str!("templates/nginx.j2"),
            Shipped::Haproxy => include_str!("templates/haproxy.j2"),
            Shipped::Prometheus => include_str!("templates/prometheus.j2"),
            Shipped::Hosts => include_str!("templates/hosts.j2"),
        }
    }

    /// The shipped template that `--template` names, if any.
    pub(super) fn named(path: &Path) -> Option<Shipped> {
        Shipped::from_str(path.to_str()?, false).ok()
    }
}

pub(super) struct Template {
    source: String,
    path: PathBuf,
    shipped: Option<Shipped>,
    file_stem: String,
}

impl Template {
    /// Compiles the shipped template of this name, or else the file at this path, to render `file`.
    ///
    /// # Errors
    /// The template cannot be read or has a syntax error, or a shipped template would give an
    /// invalid file.
    pub(super) fn load(
        path: &Path,
        file: &Path,
        has_address_tag: bool,
    ) -> Result<Template, Failure> {
        let invalid =
            |problem: &str| Failure::input(format!("--template {}", path.display()), problem);
        let file_stem = file.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        let is_name = file_stem.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:".contains(c));
        let shipped = Shipped::named(path);
        match shipped {
            Some(Shipped::Haproxy | Shipped::Hosts) if !is_name => {
                return Err(invalid(
                    "takes a name from the file of --write; use only letters, digits and -_. in it",
                ));
            }
            Some(shipped) if shipped != Shipped::Hosts && !has_address_tag => {
                return Err(invalid(
                    "needs addresses; add --address-tag with the tag that has them",
                ));
            }
            _ => {}
        }
        let source = read_checked(path, shipped).map_err(|problem| invalid(&problem))?;
        Ok(Template { source, path: path.to_owned(), shipped, file_stem })
    }

    /// Nothing changes after an error.
    pub(super) fn read_again(&mut self) -> Result<(), String> {
        self.source = read_checked(&self.path, self.shipped)?;
        Ok(())
    }

    /// A valid file without members. Only shipped templates are known to give one.
    pub(super) fn placeholder(&self) -> Option<String> {
        self.shipped.and_then(|_| self.render(&Members::new()).ok())
    }

    pub(super) fn render(&self, members: &Members) -> Result<String, String> {
        let context = Context::new(&self.file_stem, members);
        run(&self.path, self.shipped, &self.source, Some(context))
    }
}

fn read_checked(path: &Path, shipped: Option<Shipped>) -> Result<String, String> {
    let source = match shipped {
        Some(shipped) => shipped.source().to_owned(),
        None => headcount::internal::text::read(path, SOURCE_BYTES_MAX).map_err(|error| {
            format!("{error}; name a file, or one of hosts, nginx, haproxy and prometheus")
        })?,
    };
    run(path, shipped, &source, None).map(|_| source)
}

fn run(
    path: &Path,
    shipped: Option<Shipped>,
    source: &str,
    context: Option<Context>,
) -> Result<String, String> {
    let rendering =
        Rendering { name: path.to_string_lossy().into_owned(), source: source.to_owned(), context };
    match shipped {
        Some(_) => rendering.run(),
        None => renderer::run_limited(&rendering),
    }
}
