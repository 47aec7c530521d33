//! All writes to the standard output and the standard error.
//!
//! A reader may close the standard output early, as `head` does. Writes then succeed and are
//! dropped, so that a command still reaches its verdict and its exit code. A command that would
//! print for ever calls `stop_if_closed`.

use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use headcount::text::escape_controls_except;
use serde::Serialize;

use crate::failure::Failure;
use crate::log_queue;

/// Whether a write has found the standard output closed.
static IS_CLOSED: AtomicBool = AtomicBool::new(false);

/// Writes `text` as a line to the standard output and flushes it.
///
/// # Errors
/// The output cannot be written, as on a full disk.
pub fn line(text: &str) -> Result<(), Failure> {
    raw(&format!("{text}\n"))
}

/// Writes `text` unchanged to the standard output and flushes it.
///
/// # Errors
/// The output cannot be written, as on a full disk.
pub fn raw(text: &str) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
            IS_CLOSED.store(true, Ordering::Relaxed);
            Ok(())
        }
        result => Ok(result?),
    }
}

/// Ends a stream that nobody reads.
///
/// # Errors
/// [`Failure::Closed`] if an earlier write has found the standard output closed.
pub(crate) fn stop_if_closed() -> Result<(), Failure> {
    if IS_CLOSED.load(Ordering::Relaxed) { Err(Failure::Closed) } else { Ok(()) }
}

/// Writes `value` as one JSON document to the standard output and flushes it.
///
/// # Errors
/// The output cannot be written, as on a full disk.
pub fn json(value: &impl Serialize) -> Result<(), Failure> {
    let text = serde_json::to_string_pretty(value).map_err(io::Error::from)?;
    line(&text)
}

/// Any bytes as text that is safe for a terminal. Only line breaks and tabs stay among the control
/// characters.
pub(crate) fn escaped(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(&escape_controls_except(chunk.valid(), &['\n', '\t']));
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Writes a line to the standard error. Ignores errors: a closed log must not stop the program.
pub fn note(text: &str) {
    log_queue::write(format!("{text}\n").as_bytes());
}
