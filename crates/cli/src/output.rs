//! All writes to the standard output and the standard error.

use std::io::{self, Write};

use serde::Serialize;

use crate::failure::Failure;
use crate::log_queue;

/// Writes `text` as a line to the standard output and flushes it.
///
/// # Errors
/// [`Failure::Closed`] if the reader has closed the output.
pub fn line(text: &str) -> Result<(), Failure> {
    raw(&format!("{text}\n"))
}

/// Writes `text` unchanged to the standard output and flushes it.
///
/// # Errors
/// [`Failure::Closed`] if the reader has closed the output.
pub fn raw(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()?;
    Ok(())
}

/// Writes `value` as one JSON document to the standard output and flushes it.
///
/// # Errors
/// [`Failure::Closed`] if the reader has closed the output.
pub fn json(value: &impl Serialize) -> Result<(), Failure> {
    let text = serde_json::to_string_pretty(value).map_err(io::Error::from)?;
    line(&text)
}

/// Any bytes as text that is safe for a terminal. Only line breaks and tabs stay among the control characters.
pub(crate) fn escaped(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character.is_control() && !matches!(character, '\n' | '\t') {
                true => text.extend(character.escape_default()),
                false => text.push(character),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Writes a line to the standard error. Ignores errors: a closed log must not stop the program.
pub fn note(text: &str) {
    log_queue::write(format!("{text}\n").as_bytes());
}
