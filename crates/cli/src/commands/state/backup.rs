//! The format of a backup: JSON Lines, with a header, one line for each entry, and an end marker.
//!
//! ```text
//! {"format":"headcount-backup","version":1}
//! {"map":"jobs","lifetime_s":null,"key":"mail","value":"hourly","written_ms":1799507750260}
//! {"end":true,"entries":1}
//! ```
//!
//! Backups are stored data. Readers refuse unknown fields, so a new field needs a new version.
//!
//! A value that is not text is in `value_base64`. If you remove entries from a backup, correct
//! their number in the end marker. The file has the mode 0600.

use std::io::{self, Read, Write};

use headcount::internal::SharedEntry;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::api::backup::MapEntry;

const FORMAT: &str = "headcount-backup";
const VERSION: u64 = 1;

pub(super) const EXPECTED_FILE: &str =
    "pass a file of `state export`, or with --map the output of `state list --map NAME --json`";

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Header {
    format: String,
    version: u64,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct End {
    end: bool,
    entries: u64,
}

/// Writes nothing before the first entry or the end, so that a refused export has no output.
pub(super) struct Writer<W> {
    out: W,
    pub(super) entries: u64,
}

impl<W: Write> Writer<W> {
    pub(super) fn new(out: W) -> Writer<W> {
        Writer { out, entries: 0 }
    }

    pub(super) fn push(&mut self, entry: &MapEntry) -> io::Result<()> {
        self.begin()?;
        self.entries += 1;
        self.line(entry)
    }

    pub(super) fn finish(&mut self) -> io::Result<()> {
        self.begin()?;
        self.line(&End { end: true, entries: self.entries })?;
        self.out.flush()
    }

    fn begin(&mut self) -> io::Result<()> {
        match self.entries {
            0 => self.line(&Header { format: FORMAT.to_owned(), version: VERSION }),
            _ => Ok(()),
        }
    }

    fn line(&mut self, line: &impl Serialize) -> io::Result<()> {
        serde_json::to_writer(&mut self.out, line)?;
        self.out.write_all(b"\n")
    }
}

/// Passes each entry to `take`. Only the result tells whether the backup is whole.
pub(super) fn read(
    input: impl Read,
    mut take: impl FnMut(SharedEntry) -> Result<(), String>,
) -> Result<(), String> {
    let mut lines = serde_json::Deserializer::from_reader(input).into_iter::<Value>();
    let header = lines.next().transpose().map_err(|error| format!("{error}; {EXPECTED_FILE}"))?;
    check_header(header.unwrap_or_default())?;

    let mut count = 0;
    let end = loop {
        let line = match lines.next() {
            Some(Ok(line)) => line,
            Some(Err(error)) if error.is_io() => return Err(io::Error::from(error).to_string()),
            Some(Err(error)) if !error.is_eof() => return Err(damaged(error)),
            _ => return Err("the backup is cut off before its end marker; use another copy".into()),
        };
        if line.get("end") == Some(&Value::Bool(true)) {
            break End::deserialize(line).map_err(damaged)?;
        }
        count += 1;
        let entry = MapEntry::deserialize(line).map_err(|error| format!("{error}; correct it"));
        let entry = entry.and_then(SharedEntry::try_from);
        let entry = entry.map_err(|problem| format!("entry {count}: {problem}"))?;
        // In a batch, the timestamp 0 would restart the lifetime.
        take(SharedEntry { written_ms: entry.written_ms.max(1), ..entry })?;
    };

    if end.entries != count {
        return Err(format!(
            "the backup has {count} entries, but its end marker counts {}; use another copy, or correct that \
             number if you have edited the file",
            end.entries
        ));
    }
    match lines.next() {
        Some(_) => Err("text follows the end marker; import one backup at a time".to_owned()),
        None => Ok(()),
    }
}

fn check_header(header: Value) -> Result<(), String> {
    if header["format"] != FORMAT {
        return Err(format!("it is neither a backup nor a list; {EXPECTED_FILE}"));
    }
    if header["version"] != VERSION {
        return Err(format!(
            "the backup has the format version {}, and this release reads version {VERSION}; upgrade headcount",
            header["version"]
        ));
    }
    Header::deserialize(header).map(drop).map_err(damaged)
}

fn damaged(error: serde_json::Error) -> String {
    format!("the backup is damaged: {error}; use another copy")
}
