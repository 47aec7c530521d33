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

/// Writes a line to the standard error. Ignores errors: a closed log must not stop the program.
pub fn note(text: &str) {
    log_queue::write(format!("{text}\n").as_bytes());
}
