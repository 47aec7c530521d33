//! The shipped templates and those of the user.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use clap::ValueEnum;
use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use minijinja::{AutoEscape, Environment, UndefinedBehavior, Value};
use serde::Serialize;

use super::selection::{Member, Members};
use crate::failure::Failure;

const SOURCE_BYTES_MAX: u64 = 1 << 20;

/// The templates in the binary.
#[derive(Clone, Copy, ValueEnum)]
pub(super) enum Shipped {
    Nginx,
    Haproxy,
    Prometheus,
}

impl Shipped {
    pub(super) fn source(self) -> &'static str {
        match self {
            Shipped::Nginx => include_str!("templates/nginx.j2"),
            Shipped::Haproxy => include_str!("templates/haproxy.j2"),
            Shipped::Prometheus => include_str!("templates/prometheus.j2"),
        }
    }
}

pub(super) struct Template {
    environment: Environment<'static>,
    name: String,
}

#[derive(Serialize)]
struct Context<'a> {
    file_stem: &'a str,
    members: Vec<MemberContext<'a>>,
}

/// The fields whose change causes a new rendering. Any other field could be out of date in the file.
#[derive(Serialize)]
struct MemberContext<'a> {
    name: &'a str,
    address: SocketAddr,
    status: &'a str,
    serving: &'a str,
    zone: &'a str,
    tags: &'a BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    endpoint: Option<SocketAddr>,
}

impl Template {
    /// Compiles the shipped template of this name, or else the file.
    ///
    /// # Errors
    /// The file cannot be read or has a syntax error, or a shipped template would get no addresses.
    pub(super) fn load(path: &Path, has_address_tag: bool) -> Result<Template, Failure> {
        let name = path.display().to_string();
        let invalid = |problem: String| Failure::input(format!("--template {name}"), problem);
        let source = match Shipped::from_str(&name, false) {
            Ok(shipped) if has_address_tag => shipped.source().to_owned(),
            Ok(_) => {
                let problem = "needs addresses; add --address-tag with the tag that has them";
                return Err(invalid(problem.to_owned()));
            }
            Err(_) => headcount::text::read(path, SOURCE_BYTES_MAX).map_err(|error| {
                invalid(format!("{error}; name a file, or one of nginx, haproxy and prometheus"))
            })?,
        };
        Template::compile(name.clone(), source).map_err(|error| invalid(error.to_string()))
    }

    fn compile(name: String, source: String) -> Result<Template, minijinja::Error> {
        let mut environment = Environment::new();
        // A missing tag must be an error, not an empty word in a configuration file.
        environment.set_undefined_behavior(UndefinedBehavior::SemiStrict);
        environment.set_auto_escape_callback(|_| AutoEscape::None);
        environment.set_syntax(
            SyntaxConfig::builder()
                .trim_blocks(true)
                .lstrip_blocks(true)
                .keep_trailing_newline(true)
                .build()?,
        );
        environment.add_template_owned(name.clone(), source)?;
        Ok(Template { environment, name })
    }

    pub(super) fn render(&self, members: &Members, file_stem: &str) -> Result<String, String> {
        let members = members.values().map(|Member { view, endpoint }| MemberContext {
            name: &view.name,
            address: view.address,
            status: &view.status,
            serving: &view.serving,
            zone: &view.zone,
            tags: &view.tags,
            endpoint: *endpoint,
        });
        let context = Value::from(Serde(Context { file_stem, members: members.collect() }));
        let template = self.environment.get_template(&self.name);
        template.and_then(|template| template.render(context)).map_err(|error| error.to_string())
    }
}
