//! Reads and checks the file of an import, which is a backup or a list. The file is read as a stream,
//! so the memory is bounded by the limit of the maps, and not by the size of the file.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Stdin};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use headcount::internal::{MapName, SharedEntry};
use headcount::store::Limits;
use serde::Deserialize;

use super::text::Text;
use crate::api::state::KeyValue;
use crate::client::list::{self, Sink};
use crate::commands::state::backup::{self, EXPECTED_FILE};
use crate::commands::state::progress::Progress;
use crate::failure::Failure;
use crate::show::format::plural;

/// An open file, whose kind is known.
pub(super) struct Input {
    name: String,
    /// The map for a list. `None` for a backup.
    map: Option<MapName>,
    text: BufReader<Text>,
}

/// What a file asks for.
#[derive(Default)]
pub(super) struct Contents {
    /// Sorted by map and key. Without those that have expired.
    pub(super) entries: Vec<SharedEntry>,
    /// The size of `entries`, as the limit of the maps counts it.
    pub(super) bytes: usize,
    pub(super) expired: u64,
    /// Also those that have no entry left.
    pub(super) maps: BTreeSet<MapName>,
}

/// An item of a list. Unlike [`KeyValue`], it has no unknown fields: they show that another program
/// has written the file, whose values may be encoded.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an entry")]
struct Listed {
    member: Option<String>,
    key: String,
    value: Option<String>,
    value_base64: Option<String>,
}

impl Input {
    /// A list needs a `map`, and a backup has none.
    pub(super) fn open(
        stdin: Option<Stdin>,
        path: &Path,
        map: Option<MapName>,
    ) -> Result<Input, Failure> {
        let name = stdin.as_ref().map_or(path.display().to_string(), |_| "standard input".into());
        let unreadable = |error: io::Error| match error.raw_os_error() {
            Some(_) => Failure::input(&name, format!("{error}; {EXPECTED_FILE}")),
            None => Failure::input(&name, error),
        };
        let mut text = Text::buffered(match stdin {
            Some(stdin) => Box::new(stdin.lock()),
            None => Box::new(BufReader::new(File::open(path).map_err(unreadable)?)),
        });

        let problem = match (first_byte(&mut text).map_err(unreadable)?, &map) {
            (Some(b'['), Some(_)) | (Some(b'{'), None) => return Ok(Input { name, map, text }),
            (Some(b'['), None) => "a list does not name its map; pass --map".to_owned(),
            (Some(b'{'), Some(_)) => {
                "--map is only for a list; for a file of `state export`, remove --map".to_owned()
            }
            (Some(_), _) => format!("it is neither a backup nor a list; {EXPECTED_FILE}"),
            (None, _) => format!("it is empty; {EXPECTED_FILE}"),
        };
        Err(Failure::input(name, problem))
    }

    /// Reads all entries, and checks them against the limits, and the clock and the room of the target.
    pub(super) fn read(self, unix_ms: u64, room_bytes: usize) -> Result<Contents, Failure> {
        let Input { name, map, text } = self;
        let mut reader = Reader {
            contents: Contents::default(),
            unix_ms,
            room_bytes,
            text_bytes: Arc::clone(&text.get_ref().entry_bytes),
            progress: Progress::start(),
        };
        let mut contents = match map {
            Some(map) => read_list(text, ListReader { name: name.clone(), map, reader })?,
            None => {
                backup::read(text, |entry| reader.take(entry))
                    .map_err(|problem| Failure::input(&name, problem))?;
                reader.contents
            }
        };

        contents.entries.sort_unstable_by(|a, b| (&a.map, &a.key).cmp(&(&b.map, &b.key)));
        let mut pairs = contents.entries.array_windows();
        if let Some([twice, _]) = pairs.find(|[a, b]| a.key == b.key && a.map == b.map) {
            let (key, map) = (&twice.key, &twice.map.name);
            let problem = format!("the key {key} of the map {map} appears twice; remove one");
            return Err(Failure::input(name, problem));
        }
        Ok(contents)
    }
}

/// For the fuzz target: reads a backup as an import at the time `unix_ms` does, and writes its entries as an
/// export does. `None` if the file is refused.
pub fn copy_backup(path: &Path, unix_ms: u64) -> Option<Vec<u8>> {
    let contents = Input::open(None, path, None).ok()?.read(unix_ms, 0).ok()?;
    let mut copy = Vec::new();
    let mut writer = backup::Writer::new(&mut copy);
    contents.entries.iter().try_for_each(|entry| writer.push(&entry.into())).ok()?;
    writer.finish().ok()?;
    Some(copy)
}

/// Skips blanks, and returns the next byte without taking it.
fn first_byte(text: &mut impl BufRead) -> io::Result<Option<u8>> {
    loop {
        let buffer = text.fill_buf()?;
        let first = buffer.trim_ascii_start().first().copied();
        let length = buffer.len();
        if first.is_some() || length == 0 {
            return Ok(first);
        }
        text.consume(length);
    }
}

fn read_list(text: impl Read, mut list: ListReader) -> Result<Contents, Failure> {
    list.reader.contents.maps.insert(list.map.clone());
    let Err(error) = list::parse(text, &mut list)? else { return Ok(list.reader.contents) };
    if error.is_io() {
        return Err(Failure::input(list.name, io::Error::from(error)));
    }
    let remedy = if error.to_string().starts_with("unknown field `flags`") {
        "convert the output of `consul kv export` with `jq 'map({key, value_base64: .value})'`"
    } else {
        "pass the output of `state list --map NAME --json`"
    };
    Err(Failure::input(list.name, format!("{error}; {remedy}")))
}

/// Checks and collects the entries of either kind of file.
struct Reader {
    contents: Contents,
    unix_ms: u64,
    room_bytes: usize,
    text_bytes: Arc<AtomicUsize>,
    progress: Progress,
}

impl Reader {
    fn take(&mut self, mut entry: SharedEntry) -> Result<(), String> {
        self.text_bytes.store(0, Ordering::Relaxed);
        let limits = Limits::default();
        let is_expired = limits
            .check_map_name(&entry.map.name)
            .and_then(|()| limits.check(&entry.key, entry.value.as_ref()))
            .and_then(|()| entry.is_skipped_at(self.unix_ms))
            .map_err(|error| format!("entry {}: {error}", self.count() + 1))?;

        let contents = &mut self.contents;
        // The entries of a map share one copy of its name.
        match contents.maps.get(&entry.map) {
            Some(map) => entry.map = map.clone(),
            None => drop(contents.maps.insert(entry.map.clone())),
        }
        if is_expired {
            contents.expired += 1;
        } else {
            contents.bytes += size(&entry);
            contents.entries.push(entry);
        }
        if contents.bytes > limits.shared_bytes {
            return Err(format!(
                "the entries need over {} bytes, and the shared maps have room for {}; remove entries from the file",
                limits.shared_bytes, self.room_bytes
            ));
        }

        let count = self.count();
        self.progress.show(|| format!("checked: {}", plural(count, "key")));
        Ok(())
    }

    fn count(&self) -> u64 {
        self.contents.entries.len() as u64 + self.contents.expired
    }
}

struct ListReader {
    name: String,
    map: MapName,
    reader: Reader,
}

impl Sink<Listed> for ListReader {
    fn push(&mut self, Listed { member, key, value, value_base64 }: Listed) -> Result<(), Failure> {
        let entry = match member {
            Some(_) => Err("it is a member's key; make the list with --map".to_owned()),
            None => KeyValue { member, key, value, value_base64 }.into_entry(self.map.clone()),
        };
        entry
            .map_err(|problem| format!("entry {}: {problem}", self.reader.count() + 1))
            .and_then(|entry| self.reader.take(entry))
            .map_err(|problem| Failure::input(&self.name, problem))
    }
}

/// What an entry counts towards the limit of the maps.
pub(super) fn size(entry: &SharedEntry) -> usize {
    Limits::entry_bytes(&entry.map.name, &entry.key, entry.value.as_ref())
}
