//! `headcount state import`: writes the output of `state list --json` to a shared map.

use std::collections::{BTreeMap, btree_map};
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use headcount::internal::text;
use headcount::store::Limits;
use hyper::body::Bytes;

use super::Scope;
use crate::api::state::{BatchOutcome, KeyValue};
use crate::client::list::Sink;
use crate::client::source::SourceArgs;
use crate::failure::Failure;
use crate::output;
use crate::show::format::plural;

/// The longest list that `state list` reads, with the indentation of its output.
const INPUT_BYTES_MAX: u64 = 512 << 20;

/// A batch ends after this many bytes, as the limit of the maps counts them.
const BATCH_BYTES: usize = 256 << 10;

/// How long the command waits after the last batch, while the agent is still delivering.
const SAFE_DEADLINE: Duration = Duration::from_secs(60);

/// The time between two lines of progress: on a terminal, and in a log.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
#[command(mut_arg("map", |map| map.required(true).help("The shared map to write to")))]
pub(crate) struct Args {
    #[command(flatten)]
    source: SourceArgs,

    #[command(flatten)]
    scope: Scope,

    /// The output of `state list --map NAME --json`. `-` reads it from the standard input
    #[arg(default_value = "-")]
    file: PathBuf,
}

/// The entries to write, by their keys.
struct Entries {
    map: String,
    by_key: BTreeMap<String, Entry>,
}

struct Entry {
    value: Bytes,
    bytes: usize,
    /// The size of the entry that this one replaces.
    replaced_bytes: usize,
}

/// Takes the entries that the map has already.
impl Sink<KeyValue> for Entries {
    fn push(&mut self, present: KeyValue) -> Result<(), Failure> {
        if let Some(entry) = self.by_key.get_mut(&present.key) {
            let value = present.bytes().ok().map(Bytes::from);
            entry.replaced_bytes = Limits::entry_bytes(&self.map, &present.key, value.as_ref());
        }
        Ok(())
    }
}

pub(super) async fn run(Args { source, scope, file }: Args) -> Result<(), Failure> {
    let map = scope.map().ok_or_else(|| Failure::input("--map", "name the map to write to"))?;
    let input = (file.as_os_str() == "-").then(|| source.standard_input()).transpose()?;
    let source = source.open().await?;
    scope.refuse_namesakes(&source).await?;
    let entries = source.list(Some(&map), "", true, read(input, &file, map.name.clone())?).await?;
    let first = source.import(&map, Vec::new()).await?;

    let mut entries = Vec::from_iter(entries.by_key);
    let total = |bytes: fn(&Entry) -> usize| entries.iter().map(|(_, it)| bytes(it)).sum::<usize>();
    let needed = total(|it| it.bytes).saturating_sub(total(|it| it.replaced_bytes));
    if needed > first.room_bytes {
        let room = first.room_bytes;
        return Err(Failure::Input(format!(
            "the entries need {needed} more bytes, and the shared maps have room for {room}; delete some entries first"
        )));
    }
    // Entries that free room come first.
    entries.sort_by_key(|(_, entry)| entry.bytes > entry.replaced_bytes);

    let count = plural(entries.len() as u64, "key");
    let send = async |batch| {
        let outcome = source.import(&map, batch).await?;
        let text =
            "the agent or node has restarted, and may have lost entries; run the import again";
        (outcome.process == first.process).then_some(outcome).ok_or(Failure::Unmet(text.to_owned()))
    };
    let interval = if io::stderr().is_terminal() { PROGRESS_INTERVAL } else { LOG_INTERVAL };
    let mut last_line = Instant::now();
    let mut written = 0;
    while written < entries.len() {
        let batch = next_batch(&entries[written..]);
        written += batch.len();
        send(batch).await?;
        if last_line.elapsed() >= interval {
            output::note(&format!("written: {written} of {count}"));
            last_line = Instant::now();
        }
    }

    let began = Instant::now();
    loop {
        let BatchOutcome { warning, delivering, .. } = send(Vec::new()).await?;
        let Some(warning) = warning else { return output::line(&format!("imported {count}")) };
        if !delivering || began.elapsed() >= SAFE_DEADLINE {
            return Err(Failure::Unmet(format!(
                "the entries are written, but may be lost: {warning}"
            )));
        }
        output::note("waiting: not all entries are safe yet");
    }
}

/// Reads and checks all entries.
fn read(input: Option<io::Stdin>, file: &Path, map: String) -> Result<Entries, Failure> {
    let (name, text) = match input {
        Some(input) => ("standard input".to_owned(), text::decode(input, INPUT_BYTES_MAX)),
        None => (file.display().to_string(), text::read(file, INPUT_BYTES_MAX)),
    };
    let text = text.map_err(|error| Failure::input(&name, error))?;
    let listed: Vec<KeyValue> = serde_json::from_str(&text).map_err(|error| {
        Failure::input(&name, format!("{error}; pass the output of `state list --map NAME --json`"))
    })?;

    let mut by_key = BTreeMap::new();
    for (number, item) in (1..).zip(listed) {
        let refuse = |problem: String| Failure::input(format!("{name}: entry {number}"), problem);
        if item.member.is_some() {
            return Err(refuse("it is a member's key; make the list with --map".to_owned()));
        }
        let value = Bytes::from(item.bytes().map_err(refuse)?);
        Limits::default().check(&item.key, Some(&value)).map_err(|it| refuse(it.to_string()))?;
        let bytes = Limits::entry_bytes(&map, &item.key, Some(&value));
        match by_key.entry(item.key) {
            btree_map::Entry::Vacant(new) => new.insert(Entry { value, bytes, replaced_bytes: 0 }),
            btree_map::Entry::Occupied(known) => {
                return Err(refuse(format!("the key {} appears twice; remove one", known.key())));
            }
        };
    }
    Ok(Entries { map, by_key })
}

fn next_batch(entries: &[(String, Entry)]) -> Vec<(&str, &Bytes)> {
    let mut bytes = 0;
    let batch = entries.iter().take_while(|(_, entry)| {
        let has_room = bytes < BATCH_BYTES;
        bytes += entry.bytes;
        has_room
    });
    batch.map(|(key, entry)| (key.as_str(), &entry.value)).collect()
}
