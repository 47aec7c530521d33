//! The shipped templates and those of the user.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use clap::ValueEnum;
use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use minijinja::{AutoEscape, Environment, UndefinedBehavior, Value};
use serde::Serialize;

use super::filters;
use super::log::say;
use super::selection::{Member, Members};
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
        let shipped = Shipped::from_str(path.to_str()?, false).ok()?;
        // Releases without this template read the name as a path.
        (shipped != Shipped::Hosts || !path.is_file()).then_some(shipped)
    }
}

pub(super) struct Template {
    environment: Environment<'static>,
    path: PathBuf,
    shipped: Option<Shipped>,
    file_stem: String,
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
    ip: IpAddr,
    port: u16,
}

impl Template {
    /// Compiles the shipped template of this name, or else the file at this path, to render `file`.
    ///
    /// # Errors
    /// The template cannot be read or has a syntax error, or a shipped template would give an invalid file.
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
            None if path == "hosts" => say("using the file ./hosts, not the shipped template"),
            _ => {}
        }
        let environment = compile(path, shipped).map_err(|problem| invalid(&problem))?;
        Ok(Template { environment, path: path.to_owned(), shipped, file_stem })
    }

    /// Nothing changes after an error.
    pub(super) fn read_again(&mut self) -> Result<(), String> {
        self.environment = compile(&self.path, self.shipped)?;
        Ok(())
    }

    /// A valid file without members. Only shipped templates are known to give one.
    pub(super) fn placeholder(&self) -> Option<String> {
        self.shipped.and_then(|_| self.render(&Members::new()).ok())
    }

    pub(super) fn render(&self, members: &Members) -> Result<String, String> {
        let members = members.values().map(|Member { view, endpoint }| MemberContext {
            name: &view.name,
            address: view.address,
            status: &view.status,
            serving: &view.serving,
            zone: &view.zone,
            tags: &view.tags,
            endpoint: *endpoint,
            ip: endpoint.unwrap_or(view.address).ip(),
            port: endpoint.unwrap_or(view.address).port(),
        });
        let context = Context { file_stem: &self.file_stem, members: members.collect() };
        let context = Value::from(Serde(context));
        let template = self.environment.get_template(&self.path.to_string_lossy());
        template.and_then(|template| template.render(context)).map_err(|error| error.to_string())
    }
}

fn compile(path: &Path, shipped: Option<Shipped>) -> Result<Environment<'static>, String> {
    let source = match shipped {
        Some(shipped) => shipped.source().to_owned(),
        None => headcount::text::read(path, SOURCE_BYTES_MAX).map_err(|error| {
            format!("{error}; name a file, or one of hosts, nginx, haproxy and prometheus")
        })?,
    };
    environment(path.to_string_lossy().into_owned(), source).map_err(|error| error.to_string())
}

fn environment(name: String, source: String) -> Result<Environment<'static>, minijinja::Error> {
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
    filters::add_to(&mut environment);
    environment.add_template_owned(name, source)?;
    Ok(environment)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::member;
    use crate::watch::selection::tests::select;

    #[test]
    fn expressions_give_their_text_or_fail() {
        let mut members = select(vec![member("a", "alive"), member("b", "alive")]).members;
        let a = members.get_mut("a").unwrap();
        a.view.tags.insert("peer".into(), "a:1".into());
        a.endpoint = "[2001:db8::1]:80".parse().ok();
        for (expression, expected) in [
            ("members[0].ip ~ ' ' ~ members[0].port", Ok("2001:db8::1 80")),
            ("members[1].ip ~ ' ' ~ members[1].port", Ok("127.0.0.1 7946")),
            ("members | join(',', attribute='name')", Ok("a,b")),
            ("members | map(attribute='tags.peer', default='-') | join(',')", Ok("a:1,-")),
            ("members | selectattr('tags.peer') | join(',', 'tags.peer')", Ok("a:1")),
            ("members | groupby('tags.peer') | length", Ok("2")),
            ("['a', 'b' if false] | join", Ok("a")),
            ("'a' if false", Ok("")),
            ("'more' if '10' | int > 50 else 'less'", Ok("less")),
            ("members[1].tags.peer | e", Ok("")),
            ("members[1].tags.peer | indent", Ok("")),
            ("members[1].tags | tojson", Ok(r#"{"role": "api"}"#)),
            ("members | map(attribute='tags.peer') | join(',')", Err("undefined")),
            ("members | join(',', attribute='tags.peer')", Err("undefined")),
            ("members | map(attribute='tags.peer') | list", Err("undefined")),
            ("{'peers': [members[1].tags.peer]} | tojson", Err("undefined")),
            ("members[1].tags.peer | nginx_quote", Err("undefined")),
            (r#""it's $HOME" | haproxy_quote"#, Ok(r"'it'\''s $HOME'")),
            (r#"'a"; \\' | nginx_quote"#, Ok(r#""a\"; \\""#)),
            ("'$host' | nginx_quote", Err("cannot escape")),
            (r"'a\nb' | haproxy_quote", Err("control character")),
        ] {
            let environment = environment("t".into(), format!("{{{{ {expression} }}}}")).unwrap();
            let template =
                Template { environment, path: "t".into(), shipped: None, file_stem: String::new() };
            match (template.render(&members), expected) {
                (Ok(text), Ok(expected)) => assert_eq!(text, expected, "{expression}"),
                (Err(error), Err(hint)) => assert!(error.contains(hint), "{expression}: {error}"),
                (result, _) => panic!("{expression}: {result:?}"),
            }
        }
    }
}
