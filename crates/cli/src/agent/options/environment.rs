//! Options from environment variables. A variable is `HEADCOUNT_` and the flag's name in upper
//! case, with `_` instead of `-`.

use std::collections::BTreeMap;
use std::error::Error as _;

use clap::{ArgAction, Args as _, Command, FromArgMatches as _};
use headcount::internal::text;
use tracing_subscriber::filter::Targets;

use crate::agent::log;
use crate::agent::options::Args;
use crate::api::{AGENT_VARIABLE, KEYS_VARIABLE, TICKET_VARIABLE};
use crate::failure::Failure;
use crate::tag;

const PREFIX: &str = "HEADCOUNT_";

const LOG_VARIABLE: &str = "RUST_LOG";

/// The variables that are not empty.
pub(super) type Variables = BTreeMap<String, String>;

/// The variables of this process.
pub(super) fn variables() -> Variables {
    let text = |part: std::ffi::OsString| part.to_string_lossy().into_owned();
    std::env::vars_os()
        .map(|(name, value)| (text(name), text(value)))
        .filter(|(name, value)| {
            (name.starts_with(PREFIX) || name == LOG_VARIABLE) && !value.is_empty()
        })
        .collect()
}

/// Takes `RUST_LOG` out of `variables`, and uses it unless `level` is set or the value is for
/// another program.
///
/// Returns a warning if the value is unreadable. That is no error, because it may be meant for
/// another program.
pub(super) fn inherit_log_level(
    variables: &mut Variables,
    level: &mut Option<Targets>,
) -> Option<String> {
    let text = variables.remove(LOG_VARIABLE).filter(|_| level.is_none())?;
    if log::is_for_other_program(&text) {
        return None;
    }
    match log::filter(&text) {
        Ok(filter) => {
            *level = Some(filter);
            None
        }
        Err(problem) => Some(format!("{LOG_VARIABLE} is ignored: its value {problem}")),
    }
}

/// Takes the options out of `variables`. What remains is unknown, except `RUST_LOG`.
///
/// # Errors
/// A value is invalid. The error names the variable.
pub(super) fn read(variables: &mut Variables) -> Result<Args, Failure> {
    let command = Args::augment_args(Command::new("agent").no_binary_name(true));
    let mut flags = Vec::new();
    for argument in command.get_arguments().filter(|argument| argument.get_action().takes_values())
    {
        let Some(flag) = argument.get_long() else { continue };
        let name = format!("{PREFIX}{}", flag.to_uppercase().replace('-', "_"));
        let Some(text) = variables.remove(&name) else { continue };
        let given = &text;
        // `docker --env-file` and others pass quotes on. Names keep them: they identify the member
        // and its cluster.
        let text = match (flag, text::clean(&text)) {
            ("name" | "cluster", _) => &text,
            // In `"$TOOL" list "$GROUP"`, the outer quotes are no pair.
            ("seed-command", inner) if text.chars().next().is_some_and(|it| inner.contains(it)) => {
                &text
            }
            (_, inner) => inner,
        };
        if let Some(list) = corrected_list(flag, given) {
            let step = if list.is_empty() {
                "remove the variable".to_owned()
            } else {
                format!("write {list}")
            };
            return Err(Failure::input(
                &name,
                format!("{given:?} is not a list with commas; {step}"),
            ));
        }
        let values: Vec<&str> = match argument.get_action() {
            ArgAction::Append => {
                let parts =
                    if flag == "tag" { tag::split(text) } else { text.split(',').collect() };
                parts.into_iter().map(str::trim).filter(|part| !part.is_empty()).collect()
            }
            _ => vec![text],
        };
        for value in values {
            // The URL of a check may hold a password, and a header a token.
            let is_secret = matches!(flag, "check" | "check-header");
            let shown = if is_secret { "an entry".to_owned() } else { format!("{value:?}") };
            let flag = format!("--{flag}={value}");
            // One flag at a time, so that the error can name its variable.
            command.clone().try_get_matches_from([&flag]).map_err(|error| {
                let problem = error.source().map_or("is not valid".to_owned(), ToString::to_string);
                Failure::input(&name, format!("{shown} {problem}"))
            })?;
            flags.push(flag);
        }
    }

    let matches = command.try_get_matches_from(flags);
    let args = matches.and_then(|matches| Args::from_arg_matches(&matches));
    // The only two flags that exclude each other.
    let mut args = args.map_err(|_| {
        let problem = "exclude each other; remove one of them";
        Failure::input("HEADCOUNT_VOTER and HEADCOUNT_EXPECTED_SIZE", problem)
    })?;

    args.options.ticket = variables.remove(TICKET_VARIABLE);
    args.options.keys = variables.remove(KEYS_VARIABLE);
    variables.remove(AGENT_VARIABLE);
    // Kubernetes describes a service called headcount to all containers with
    // HEADCOUNT_SERVICE_HOST, HEADCOUNT_PORT=tcp://10.0.0.1:7946, HEADCOUNT_PORT_7946_TCP_ADDR and
    // others.
    variables.retain(|name, value| {
        let is_service =
            name.contains("_SERVICE_") || name.contains("_PORT_") || value.contains("://");
        name == LOG_VARIABLE || !is_service
    });
    Ok(args)
}

/// The list that the variable of a flag should have, if it is written in another syntax.
fn corrected_list(flag: &str, text: &str) -> Option<String> {
    match flag {
        "tag" => tag::corrected_list(text),
        "voter" | "http-user" => {
            let is_separator =
                |c: char| c == ',' || c.is_whitespace() || text::LIST_MARKS.contains(&c);
            let is_misread =
                text::clean(text).split(',').any(|item| item.trim().contains(is_separator));
            let items = text.split(is_separator).filter(|item| !item.is_empty());
            is_misread.then(|| Vec::from_iter(items).join(","))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agent::options::Options;

    fn variables<const N: usize>(pairs: [(&str, &str); N]) -> Variables {
        pairs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    fn options<const N: usize>(pairs: [(&str, &str); N]) -> Options {
        read(&mut variables(pairs)).expect("valid").options
    }

    #[test]
    fn lists_have_commas() {
        let options = options([
            ("HEADCOUNT_SEED", "a:1, b:2,"),
            ("HEADCOUNT_TAG", "role=api,rack=3"),
            ("HEADCOUNT_VOTER", "x,y"),
        ]);
        assert_eq!(options.seed, ["a:1", "b:2"]);
        let tags = [("role", "api"), ("rack", "3")].map(|(k, v)| (k.to_owned(), v.to_owned()));
        assert_eq!(options.tag, tags);
        assert_eq!(options.voter, ["x", "y"]);
    }

    #[test]
    fn a_list_in_another_syntax_is_refused_with_its_corrected_form() {
        for (name, first, second) in [
            ("HEADCOUNT_TAG", "role=api", "rack=3"),
            ("HEADCOUNT_VOTER", "a", "b"),
            ("HEADCOUNT_HTTP_USER", "a", "b"),
        ] {
            for form in
                [r#""1","2""#, r#"["1", "2"]"#, "['1','2']", "[1,2]", "1 2", "'1 2'", r#""1" "2""#]
            {
                let value = form.replace('1', first).replace('2', second);
                let refused = read(&mut variables([(name, &value)])).err().expect(&value);
                let text = refused.message().expect("a message");
                assert!(text.contains(&format!("write {first},{second}")), "{text}");
            }
        }
        let tags = options([("HEADCOUNT_TAG", r#"a=the [x] "y",b="run c=1""#)]).tag;
        assert_eq!([&tags[0].1, &tags[1].1], [r#"the [x] "y""#, "run c=1"]);
    }

    #[test]
    fn a_quoted_value_of_a_tag_keeps_its_commas() {
        let tags = [("dn", "CN=a,O=b"), ("rack", "3")].map(|(k, v)| (k.to_owned(), v.to_owned()));
        assert_eq!(options([("HEADCOUNT_TAG", r#"dn="CN=a,O=b",rack=3"#)]).tag, tags);
    }

    #[test]
    fn a_command_loses_only_quotes_that_enclose_all_of_it() {
        for (value, line) in [
            ("\"list 'a,b'\"", "list 'a,b'"),
            ("\"$TOOL\" \"a\"", "\"$TOOL\" \"a\""),
            ("list", "list"),
        ] {
            assert_eq!(options([("HEADCOUNT_SEED_COMMAND", value)]).seed_command(), Some(line));
        }
    }

    #[test]
    fn protocol_options_have_their_variables() {
        assert!(options([("HEADCOUNT_PERIOD_MAX", "2s")]).period_max.is_some());
        assert!(options([("HEADCOUNT_GOSSIP", "tables")]).gossip.is_some());
    }

    #[test]
    fn an_error_names_the_variable_the_value_and_the_fix() {
        for (name, value, hint) in [
            ("HEADCOUNT_BIND", "here:x", "ip:port"),
            ("HEADCOUNT_SEED", "host:x", "host:port"),
            ("HEADCOUNT_TAG", "role", "key=value"),
            ("HEADCOUNT_PERIOD", "5", "200ms"),
            ("HEADCOUNT_SESSIONS", "5000", "4096"),
            ("HEADCOUNT_EXPECTED_SIZE", "few", "a number such as 3"),
            ("HEADCOUNT_PLAIN", "maybe", "true or false"),
            ("HEADCOUNT_LOG_LEVEL", "loud", "info"),
            ("HEADCOUNT_LOG_FORMAT", "xml", "text or json"),
        ] {
            let refused = read(&mut variables([(name, value)])).err().expect(name);
            let text = refused.message().expect("a message");
            assert!([name, value, hint].iter().all(|part| text.contains(part)), "{text}");
        }
        let both = variables([("HEADCOUNT_VOTER", "a"), ("HEADCOUNT_EXPECTED_SIZE", "3")]);
        assert!(read(&mut both.clone()).is_err());
    }

    #[test]
    fn unknown_variables_remain_except_those_of_kubernetes() {
        let mut variables = variables([
            ("HEADCOUNT_SERVICE_HOST", "10.0.0.1"),
            ("HEADCOUNT_SERVICE_PORT_GOSSIP", "7946"),
            ("HEADCOUNT_PORT", "tcp://10.0.0.1:7946"),
            ("HEADCOUNT_PORT_7946_TCP_ADDR", "10.0.0.1"),
            ("HEADCOUNT_AGENT", "127.0.0.1:1"),
            ("HEADCOUNT_NAMES", "a"),
        ]);
        let args = read(&mut variables).expect("valid");
        assert_eq!(args.options, Options::default());
        assert_eq!(variables.into_keys().collect::<Vec<_>>(), ["HEADCOUNT_NAMES"]);
    }
}
