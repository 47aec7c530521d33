//! Turns a template and members into text.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use minijinja::syntax::SyntaxConfig;
use minijinja::value::Serde;
use minijinja::{AutoEscape, Environment, UndefinedBehavior, Value};
use serde::{Deserialize, Serialize};

use super::filters;
use super::selection::{Member, Members};

const OUTPUT_MIB_MAX: usize = 64;

#[derive(Serialize, Deserialize)]
pub(super) struct Rendering {
    pub(super) name: String,
    pub(super) source: String,
    /// Without a context, only the syntax is checked.
    pub(super) context: Option<Context>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Context {
    file_stem: String,
    members: Vec<MemberContext>,
}

/// The fields whose change causes a new rendering. Any other field could be out of date in the
/// file.
#[derive(Serialize, Deserialize)]
struct MemberContext {
    name: String,
    address: SocketAddr,
    status: String,
    serving: String,
    zone: String,
    tags: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    endpoint: Option<SocketAddr>,
    ip: IpAddr,
    port: u16,
}

impl Rendering {
    pub(super) fn run(&self) -> Result<String, String> {
        let text = self.render().map_err(|error| error.to_string())?;
        if text.len() > OUTPUT_MIB_MAX << 20 {
            return Err(format!(
                "its text exceeds the limit of {OUTPUT_MIB_MAX} MiB; make it write less"
            ));
        }
        Ok(text)
    }

    fn render(&self) -> Result<String, minijinja::Error> {
        let environment = environment(self.name.clone(), self.source.clone())?;
        let Some(context) = &self.context else { return Ok(String::new()) };
        environment.get_template(&self.name)?.render(Value::from(Serde(context)))
    }
}

impl Context {
    pub(super) fn new(file_stem: &str, members: &Members) -> Context {
        let members = members.values().map(|Member { view, endpoint }| MemberContext {
            name: view.name.clone(),
            address: view.address,
            status: view.status.clone(),
            serving: view.serving.clone(),
            zone: view.zone.clone(),
            tags: view.tags.clone(),
            endpoint: *endpoint,
            ip: endpoint.unwrap_or(view.address).ip(),
            port: endpoint.unwrap_or(view.address).port(),
        });
        Context { file_stem: file_stem.to_owned(), members: members.collect() }
    }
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
            let source = format!("{{{{ {expression} }}}}");
            let rendering =
                Rendering { name: "t".into(), source, context: Some(Context::new("", &members)) };
            match (rendering.run(), expected) {
                (Ok(text), Ok(expected)) => assert_eq!(text, expected, "{expression}"),
                (Err(error), Err(hint)) => assert!(error.contains(hint), "{expression}: {error}"),
                (result, _) => panic!("{expression}: {result:?}"),
            }
        }
    }
}
