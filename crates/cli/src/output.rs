//! All writes to the standard output, the standard error and the output file of a command.
//!
//! A reader may close the standard output early, as `head` does. Writes then succeed and are
//! dropped, so that a command still reaches its verdict and its exit code. A command that would
//! print for ever calls `stop_if_closed`.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use headcount::internal::replace;
use headcount::internal::text::escape_controls_except;
use rustix::fs::{FileType, Mode, fchmod, fstat};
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

/// As [`line()`], for a key or a ticket. See [`make_private`].
///
/// # Errors
/// As for [`line()`].
pub(crate) fn secret_line(text: &str) -> Result<(), Failure> {
    make_private(io::stdout());
    line(text)
}

/// If the shell has just created a file for this output that every user may open, other users lose
/// their access.
pub(crate) fn make_private(out: impl AsFd) {
    if let Ok(file) = fstat(&out)
        && FileType::from_raw_mode(file.st_mode).is_file()
        && file.st_size == 0
        && let mode = Mode::from_raw_mode(file.st_mode)
        && mode.intersects(Mode::RWXO)
    {
        // A group other than this user's own was chosen for the file, such as that of the agent.
        let has_chosen_group = file.st_gid != rustix::process::getegid().as_raw();
        let others = if has_chosen_group { Mode::RWXO } else { Mode::RWXG | Mode::RWXO };
        // Some file systems have no modes.
        let _ = fchmod(&out, mode - others);
    }
}

/// Whether a path is like `/dev/stdout`, which may lead to a pipe, and so cannot be resolved. No user
/// can plant a link in these folders.
pub(crate) fn is_device(path: &Path) -> bool {
    let folders = ["/dev", "/dev/fd", "/proc/self/fd"].map(|folder| Some(Path::new(folder)));
    folders.contains(&path.parent())
}

/// Writes a file that the user has named. Root does not follow a link that another user has planted.
///
/// # Errors
/// The file cannot be written, or [`replace::resolve`] refuses its link.
pub(crate) fn file(path: &Path, text: &str) -> io::Result<()> {
    if is_device(path) {
        return fs::write(path, text);
    }
    let target = replace::resolve(path)?;
    replace::open_resolved(&target, File::options().write(true).create(true).truncate(true))?
        .write_all(text.as_bytes())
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
