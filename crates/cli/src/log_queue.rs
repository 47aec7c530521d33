//! The queue in front of the standard error of the agent, `lead` and `watch`. A separate thread
//! does the writing, so a reader that has stalled delays neither the protocol nor a demotion.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use headcount::internal::text::redact;
use tokio::sync::mpsc::{self, Receiver, Sender, error::TrySendError};
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use crate::failure::Failure;

/// At most this many lines wait to be written. Further lines are dropped and counted.
const LINES_MAX: usize = 1_024;

/// How long [`flush`] waits for the last lines to be written.
const FLUSH_DEADLINE: Duration = Duration::from_secs(1);

static QUEUE: OnceLock<Queue> = OnceLock::new();
static FORMAT: OnceLock<Format> = OnceLock::new();

/// How a line looks.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Format {
    #[default]
    Text,
    Json,
}

impl Format {
    pub(crate) fn parse(text: &str) -> Result<Format, String> {
        match text {
            "text" => Ok(Format::Text),
            "json" => Ok(Format::Json),
            _ => Err("is not a log format; use text or json".to_owned()),
        }
    }
}

enum Entry {
    Line(Vec<u8>),
    /// What a user's command has printed.
    Output(Vec<u8>),
    Flush(SyncSender<()>),
}

/// Takes memory only for the lines that wait.
struct Queue {
    entries: Sender<Entry>,
    dropped: Arc<AtomicU64>,
}

impl Queue {
    fn new(lines_max: usize) -> (Queue, Receiver<Entry>) {
        let (entries, receiver) = mpsc::channel(lines_max);
        (Queue { entries, dropped: Arc::default() }, receiver)
    }

    /// Lines at the levels `debug` and `trace` leave half of the queue to the other lines.
    fn push_detail(&self, line: &[u8]) {
        match self.entries.capacity() > self.entries.max_capacity() / 2 {
            true => self.push(line),
            false => _ = self.dropped.fetch_add(1, Ordering::Relaxed),
        }
    }

    fn push(&self, line: &[u8]) {
        self.push_entry(Entry::Line(line.to_vec()));
    }

    fn push_entry(&self, entry: Entry) {
        if let Err(TrySendError::Full(_)) = self.entries.try_send(entry) {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Starts the thread. After this call, [`write`] never blocks.
///
/// # Errors
/// The thread cannot start.
pub(crate) fn start(format: Format) -> Result<(), Failure> {
    let (queue, mut entries) = Queue::new(LINES_MAX);
    let dropped = queue.dropped.clone();
    thread::Builder::new()
        .name("log".to_owned())
        .spawn(move || write_all(&mut entries, &dropped, format, io::stderr()))
        .map_err(|error| Failure::input("log", error))?;
    QUEUE.get_or_init(|| queue);
    FORMAT.get_or_init(|| format);
    Ok(())
}

/// The format of the log. `None` before [`start`].
pub(crate) fn format() -> Option<Format> {
    FORMAT.get().copied()
}

/// Writes to the standard error, through the queue if the process has one. A closed standard error
/// is ignored.
pub(crate) fn write(line: &[u8]) {
    match QUEUE.get() {
        Some(queue) => queue.push(line),
        None => write_redacted(io::stderr(), line),
    }
}

/// As [`write`], for the output of a user's handler or hook, from which the caller has removed the
/// tickets. Escape codes are shown as text.
pub(crate) fn write_output(bytes: &[u8]) {
    let bytes = without_escape_codes(bytes);
    match QUEUE.get() {
        Some(queue) => queue.push_entry(Entry::Output(bytes)),
        None => _ = io::stderr().write_all(&bytes),
    }
}

/// Escapes the characters that begin an escape code: ESC and the C1 controls. All other bytes stay,
/// because the output need not be UTF-8, and a piece of it may end within a character.
fn without_escape_codes(bytes: &[u8]) -> Vec<u8> {
    let mut escaped = Vec::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\x1b' | '\u{80}'..='\u{9f}' => {
                    escaped.extend(character.escape_default().to_string().bytes());
                }
                _ => escaped.extend(character.encode_utf8(&mut [0; 4]).bytes()),
            }
        }
        escaped.extend(chunk.invalid());
    }
    escaped
}

/// Waits up to [`FLUSH_DEADLINE`] until all lines are written. Call it before the process exits.
pub(crate) fn flush() {
    let (written, done) = sync_channel(1);
    if QUEUE.get().is_some_and(|queue| queue.entries.try_send(Entry::Flush(written)).is_ok()) {
        let _ = done.recv_timeout(FLUSH_DEADLINE);
    }
}

/// [`write`] for a formatter that passes one whole line per call.
#[derive(Default)]
pub(crate) struct Writer {
    is_detail: bool,
}

impl MakeWriter<'_> for Writer {
    type Writer = Writer;

    fn make_writer(&self) -> Writer {
        Writer::default()
    }

    fn make_writer_for(&self, about: &Metadata<'_>) -> Writer {
        Writer { is_detail: *about.level() > Level::INFO }
    }
}

impl Write for Writer {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match QUEUE.get().filter(|_| self.is_detail) {
            Some(queue) => queue.push_detail(line),
            None => write(line),
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// All of this program's own lines pass here, so none shows a misplaced key or ticket. Ignores
/// write errors.
fn write_redacted(mut out: impl Write, line: &[u8]) {
    let _ = match str::from_utf8(line) {
        Ok(line) => out.write_all(redact(line).as_bytes()),
        Err(_) => out.write_all(line),
    };
}

/// Writes all entries. Ignores write errors, so that the thread outlives a closed standard error.
fn write_all(
    entries: &mut Receiver<Entry>,
    dropped: &AtomicU64,
    format: Format,
    mut out: impl Write,
) {
    while let Some(entry) = entries.blocking_recv() {
        match entry {
            Entry::Line(line) => write_redacted(&mut out, &line),
            Entry::Output(bytes) => _ = out.write_all(&bytes),
            // The receiver is gone if `flush` has timed out.
            Entry::Flush(written) => drop(written.try_send(())),
        }
        if let lines @ 1.. = dropped.swap(0, Ordering::Relaxed) {
            let text = format!("{lines} log lines dropped: the reader of the log is too slow");
            let _ = match format {
                Format::Text => writeln!(out, "{text}"),
                Format::Json => writeln!(out, "{{\"level\":\"WARN\",\"message\":\"{text}\"}}"),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_beyond_the_bound_are_dropped_and_counted() {
        let (lines, mut entries) = Queue::new(2);
        for line in ["one\n", "two\n", "three\n", "four\n"] {
            lines.push(line.as_bytes());
        }
        let dropped = lines.dropped.clone();
        drop(lines);
        let mut out = Vec::new();
        write_all(&mut entries, &dropped, Format::Text, &mut out);
        let text = String::from_utf8(out).expect("text");
        assert!(text.starts_with("one\n2 log lines dropped"), "{text}");
        assert!(text.ends_with("two\n"), "{text}");
    }

    #[test]
    fn the_output_of_a_command_loses_only_its_escape_codes() {
        assert_eq!(without_escape_codes(b"\x1b[31ma\xc2\x9b0m"), br"\u{1b}[31ma\u{9b}0m");
        let other = b"50 %\r\t\xff\x00\xe2\x82\xac\n\xe2\x82";
        assert_eq!(without_escape_codes(other), other);
    }

    #[test]
    fn a_flood_of_details_leaves_room_for_warnings() {
        let (queue, entries) = Queue::new(8);
        (0..100).for_each(|_| queue.push_detail(b"trace"));
        (0..4).for_each(|_| queue.push(b"warning"));
        assert_eq!((entries.len(), queue.dropped.load(Ordering::Relaxed)), (8, 96));
        assert_eq!(warnings(entries), 4);
    }

    fn warnings(mut entries: Receiver<Entry>) -> usize {
        let all = std::iter::from_fn(|| entries.try_recv().ok());
        all.filter(|entry| matches!(entry, Entry::Line(line) if line == b"warning")).count()
    }
}
