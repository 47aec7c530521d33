//! Rewrites the errors of serde, which name Rust types, so that they show a correct line.

use crate::util::{duration, fraction};

/// The problem of the field at `path`, such as `faults[0].nodes`, as one line.
pub(super) fn with_example(path: &str, message: &str) -> String {
    let message = message.trim_end().replace('\n', "; ");
    wrong_value(path, &message).or_else(|| missing_field(path, &message)).unwrap_or(message)
}

fn wrong_value(path: &str, message: &str) -> Option<String> {
    let rest = message.strip_prefix("invalid ")?;
    let (found, expected) = rest.rsplit_once(", expected ")?;
    let found = match found.split_once(": ") {
        None | Some((_, "sequence")) => "this list",
        Some((_, "map")) => "this table",
        Some((_, found)) => found,
    };
    let line = example(path, expected)?;
    let choices =
        if expected.starts_with("one of") { format!("use {expected}; ") } else { String::new() };
    Some(format!("{found} is not valid here; {choices}for example, write {line}"))
}

fn missing_field(path: &str, message: &str) -> Option<String> {
    let key = message.strip_circumfix("missing field `", '`')?;
    let value = match key {
        "name" if path.is_empty() => r#""my-scenario""#,
        "nodes" if path.is_empty() => "8",
        "nodes" | "about" => r#"["n1"]"#,
        "duration" | "until" => r#""60s""#,
        "at" | "by" | "interval" => r#""1s""#,
        _ => return None,
    };
    Some(format!("{message}; for example, write {key} = {value}"))
}

/// A correct line for a field. `expected` is serde's description of its type, or of the type of one
/// of its parts.
fn example(path: &str, expected: &str) -> Option<String> {
    let key = path.rsplit('.').next()?.split('[').next()?;
    let value = match (key, expected) {
        ("latency", _) => r#""5ms""#,
        ("jump", _) => r#""-1h""#,
        ("sides", _) => r#"[["n0-n1"], ["n2"]]"#,
        ("tags", _) => r#"{ role = "db" }"#,
        ("faults", _) => r#"[{ kind = "crash", at = "10s", nodes = ["n1"] }]"#,
        ("extra_faults", _) => r#"[{ kind = "reject", at = "10s" }]"#,
        ("hang_ups", _) => r#"[{ at = "10s", nodes = ["n1"] }]"#,
        ("events", _) => r#"[{ kind = "failed", at_most = 0 }]"#,
        ("statuses", _) => r#"[{ at = "10s", about = ["n1"], shown = "up" }]"#,
        ("metrics", _) => r#"[{ name = "false_failures", at_most = 0 }]"#,
        ("engine", _) => r#"{ detection_time = "5s" }"#,
        ("network", _) => r#"{ loss = "2%" }"#,
        ("start", _) => "{ known = true }",
        ("wills", _) => "{ enabled = true }",
        ("expect", _) => r#"{ converge_within = "20s" }"#,
        ("regression", _) => r#"{ seeds = [1], found = "the bug" }"#,
        ("seeds", _) if path.starts_with("regression") => "[1]",
        ("bytes" | "datagram_budget" | "kbit_per_s", _) => "1000",
        (_, "a sequence")
        | ("nodes" | "from" | "to" | "about" | "by" | "seeds" | "voters", "a string") => {
            r#"["n1"]"#
        }
        (_, "a string") => r#""text""#,
        (_, "a boolean") => "true",
        (_, "u32" | "u64" | "usize") => "3",
        (_, "f64") => "2.5",
        (_, fraction::EXPECTED) => r#""2%""#,
        ("duration" | "until" | "tombstone_ttl", _) => r#""60s""#,
        ("period" | "probe_timeout" | "gossip_interval", _) => r#""500ms""#,
        (_, duration::EXPECTED) => r#""5s""#,
        _ => {
            let first = expected.strip_prefix("one of `")?.split('`').next()?;
            return Some(format!("{key} = \"{first}\""));
        }
    };
    Some(format!("{key} = {value}"))
}

/// The corrected form of a line whose value is a word without quotes, such as `latency = 5ms`.
pub(super) fn with_quotes(line: &str) -> Option<String> {
    /// A longer line is not repeated in an error.
    const LINE_BYTES_MAX: usize = 200;
    let line = line.split('#').next().filter(|line| line.len() <= LINE_BYTES_MAX)?;
    let (key, value) = line.split_once('=').map(|(key, value)| (key.trim(), value.trim()))?;
    let is_word = value.chars().all(|it| it.is_ascii_alphanumeric() || "%._- ".contains(it));
    let is_valid = |line: &str| line.parse::<toml::Table>().is_ok();
    let quoted = format!("{key} = \"{value}\"");
    (is_word && !value.is_empty() && !is_valid(line) && is_valid(&quoted)).then_some(quoted)
}
