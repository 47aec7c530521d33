//! The error that ends an agent whose log is JSON. It bypasses the log's filter, because it is the
//! only reason given for the exit.

use std::path::Path;
use std::time::SystemTime;

use headcount::internal::text;
use serde_json::json;

use crate::agent::options::CONFIG_BYTES_MAX;
use crate::log_queue::{self, Format};

/// The error as a log line. `None` unless this process is an agent that is to log JSON.
pub(crate) fn json_error(message: &str) -> Option<String> {
    (log_queue::format().or_else(requested_format)? == Format::Json).then(|| {
        let timestamp = humantime::format_rfc3339_micros(SystemTime::now()).to_string();
        let target = module_path!();
        json!({"timestamp": timestamp, "level": "ERROR", "message": message, "target": target})
            .to_string()
    })
}

/// The format of a log that has not started. The parsers of the options cannot tell it, because
/// another option is invalid.
fn requested_format() -> Option<Format> {
    std::env::args_os().nth(1).filter(|command| command == "agent")?;
    let in_file = || {
        // A second read of a pipe would find nothing, or block.
        let path =
            option("--config", "HEADCOUNT_CONFIG").filter(|path| Path::new(path).is_file())?;
        let file = text::read_toml(Path::new(&path), CONFIG_BYTES_MAX).ok()?;
        // Line by line, because another line may have a syntax error.
        file.lines().take_while(|line| !line.starts_with('[')).find_map(|line| {
            Some(line.parse::<toml::Table>().ok()?.get("log_format")?.as_str()?.to_owned())
        })
    };
    Format::parse(&option("--log-format", "HEADCOUNT_LOG_FORMAT").or_else(in_file)?).ok()
}

/// The value of a flag, or else of its environment variable.
fn option(flag: &str, variable: &str) -> Option<String> {
    let mut words = std::env::args_os().map(|word| word.to_string_lossy().into_owned());
    while let Some(word) = words.next() {
        match word.split_once('=') {
            Some((name, value)) if name == flag => return Some(value.to_owned()),
            None if word == flag => return words.next(),
            _ => {}
        }
    }
    let value = std::env::var(variable).ok().filter(|value| !value.is_empty())?;
    Some(text::clean(&value).to_owned())
}
