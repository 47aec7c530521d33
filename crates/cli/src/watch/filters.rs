//! Template filters: quoting for proxies, and built-in filters that would otherwise hide a missing
//! value.
//!
//! | filter | for | the template fails on |
//! |---|---|---|
//! | `haproxy_quote` | one HAProxy argument; a log format still expands `%` | control characters |
//! | `nginx_quote` | one nginx argument | control characters, and `$`, which nginx cannot escape |
//! | `tojson` | JSON only | |

use minijinja::value::{Kwargs, StringInput, ValueKind};
use minijinja::{Environment, Error, ErrorKind, State, Value, filters};

pub(super) fn add_to(environment: &mut Environment<'_>) {
    environment.add_filter("haproxy_quote", haproxy_quote);
    environment.add_filter("nginx_quote", nginx_quote);
    environment.add_filter("join", join);
    environment.add_filter("tojson", tojson);
    environment.set_formatter(|output, state, value| {
        require_defined(state, value)?;
        minijinja::escape_formatter(output, state, value)
    });
}

/// HAProxy interprets nothing between single quotes.
fn haproxy_quote(state: &State<'_, '_>, value: &Value) -> Result<String, Error> {
    Ok(format!("'{}'", one_line(state, value)?.replace('\'', r"'\''")))
}

fn nginx_quote(state: &State<'_, '_>, value: &Value) -> Result<String, Error> {
    let text = one_line(state, value)?;
    if text.contains('$') {
        return Err(refusal(&text, "has a $, which nginx cannot escape"));
    }
    Ok(format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\"")))
}

fn one_line(state: &State<'_, '_>, value: &Value) -> Result<String, Error> {
    require_defined(state, value)?;
    let text = value.to_string();
    match text.contains(char::is_control) {
        true => Err(refusal(&text, "has a control character")),
        false => Ok(text),
    }
}

fn refusal(text: &str, problem: &str) -> Error {
    let detail = format!("{text:?} {problem}; change the value, or leave its member out");
    Error::new(ErrorKind::InvalidOperation, detail)
}

fn join(
    state: &mut State<'_, '_>,
    value: &Value,
    joiner: Option<StringInput<'_>>,
    attribute: Option<&str>,
    kwargs: Kwargs,
) -> Result<Value, Error> {
    let items = match attribute.or(kwargs.get("attribute")?) {
        Some(attribute) => {
            let selector = Kwargs::from_iter([("attribute", Value::from(attribute))]);
            state.apply_filter("map", &[value.clone(), selector.into()])?
        }
        None => value.clone(),
    };
    require_defined(state, &items)?;
    filters::join(state, value, joiner, attribute, kwargs)
}

fn tojson(
    state: &State<'_, '_>,
    value: &Value,
    indent: Option<Value>,
    kwargs: Kwargs,
) -> Result<Value, Error> {
    require_defined(state, value)?;
    filters::tojson(value, indent, kwargs)
}

/// Also looks into lists and maps, which MiniJinja's strict modes do not.
fn require_defined(state: &State<'_, '_>, value: &Value) -> Result<(), Error> {
    match value.kind() {
        // `string` refuses a missing value, but accepts the empty result of an `if` without `else`.
        ValueKind::Undefined => filters::string(state, value).map(drop),
        ValueKind::Seq | ValueKind::Iterable => {
            value.try_iter()?.try_for_each(|item| require_defined(state, &item))
        }
        ValueKind::Map => match value.try_iter() {
            Ok(mut keys) => keys.try_for_each(|key| require_defined(state, &value.get_item(&key)?)),
            Err(_) => Ok(()),
        },
        _ => Ok(()),
    }
}
