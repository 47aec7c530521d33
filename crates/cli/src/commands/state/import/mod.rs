//! `headcount state import`: restores a backup, or writes the output of `state list --json` to a
//! shared map.
//!
//! An entry of a backup that has no lifetime is dated now. An entry with a lifetime keeps its
//! timestamp, or is dated 1 ms after a later write or deletion of that entry. `--replace` also
//! deletes an entry whose version in the backup has expired.
//!
//! The entries of a list are dated now, and unknown fields are refused. An agent or node of 0.3.0
//! takes only lists, without `--replace`.

mod file;
mod plan;
mod text;

use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use headcount::internal::SharedEntry;
use headcount::internal::operation::MapId;

pub use self::file::copy_backup;
use self::file::{Input, size};
use self::plan::Plan;
use super::Scope;
use super::progress::Progress;
use crate::api::state::BatchOutcome;
use crate::client::source::{Source, SourceArgs};
use crate::failure::Failure;
use crate::output;
use crate::show::format::plural;

/// A batch ends after this many bytes, as the limit of the maps counts them.
const BATCH_BYTES: usize = 256 << 10;

/// This many batches share a sync of an agent's disk.
const CONCURRENT_BATCHES: usize = 8;

/// How long the command waits after the last batch, while the agent is still delivering.
const SAFE_DEADLINE: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
#[command(mut_arg("map", |map| map.help("For a list: the shared map to write to")))]
pub(crate) struct Args {
    #[command(flatten)]
    source: SourceArgs,

    #[command(flatten)]
    scope: Scope,

    /// After all writes, deletes the other entries of the file's maps
    #[arg(long)]
    replace: bool,

    /// A file of `state export`, or a list: the output of `state list --map NAME --json`. `-` reads
    /// it from the standard input
    #[arg(default_value = "-")]
    file: PathBuf,
}

/// The process that takes the batches.
struct Target<'a> {
    source: &'a Source,
    /// Set if all batches are plain writes to this map.
    map: Option<MapId>,
    /// Known after the first batch.
    process: OnceLock<String>,
}

pub(super) async fn run(Args { source, scope, replace, file }: Args) -> Result<(), Failure> {
    let stdin = (file.as_os_str() == "-").then(|| source.standard_input()).transpose()?;
    let source = source.open().await?;
    scope.refuse_namesakes(&source).await?;
    let input = Input::open(stdin, &file, scope.map().as_ref().map(Into::into))?;

    // Without the cluster's data, the room is unknown, and so are the writes that an entry must beat.
    source.maps(true).await?;
    let target =
        Target { source: &source, map: scope.map().filter(|_| !replace), process: OnceLock::new() };
    let first = target.send(&[]).await?;
    let contents = input.read(first.unix_ms, first.room_bytes)?;
    let expired = contents.expired;
    // With less room, the order of the writes matters. A node takes few commands at a time.
    let is_concurrent = contents.bytes <= first.room_bytes && matches!(source, Source::Agent(_));
    let concurrency = if is_concurrent { CONCURRENT_BATCHES } else { 1 };
    let Plan { writes, deletions } =
        Plan::new(&source, contents, first.room_bytes, replace).await?;

    target.send_all(&writes, concurrency, "written").await?;
    target.send_all(&deletions, concurrency, "deleted").await?;
    let mut summary = format!("imported {}", plural(writes.len() as u64, "key"));
    if expired > 0 {
        summary += &format!(", skipped {}", plural(expired, "expired key"));
    }
    if replace {
        summary += &format!(", deleted {}", plural(deletions.len() as u64, "other key"));
    }
    match target.wait_until_safe().await? {
        None => output::line(&summary),
        Some(warning) => Err(Failure::Unmet(format!("{summary}, but that may be lost: {warning}"))),
    }
}

impl Target<'_> {
    async fn send(&self, batch: &[SharedEntry]) -> Result<BatchOutcome, Failure> {
        let outcome = match &self.map {
            Some(map) => self.source.import(map, batch).await?,
            None => self.source.restore(batch).await?,
        };
        if *self.process.get_or_init(|| outcome.process.clone()) != outcome.process {
            let text =
                "the agent or node has restarted, and may have lost entries; run the import again";
            return Err(Failure::Unmet(text.to_owned()));
        }
        Ok(outcome)
    }

    async fn send_all(
        &self,
        entries: &[SharedEntry],
        concurrency: usize,
        verb: &str,
    ) -> Result<(), Failure> {
        let mut progress = Progress::start();
        let (mut sent, mut rest) = (0, entries);
        let batches = std::iter::from_fn(|| {
            rest.split_off(..next_batch(rest).len()).filter(|it| !it.is_empty())
        });
        let send = async |batch: &[SharedEntry]| self.send(batch).await.map(|_| batch.len());
        let mut results = stream::iter(batches).map(send).buffered(concurrency);
        while let Some(count) = results.next().await {
            sent += count?;
            progress.show(|| format!("{verb}: {sent} of {}", plural(entries.len() as u64, "key")));
        }
        Ok(())
    }

    /// Returns why the changes are not safe, if the wait ends before they are.
    async fn wait_until_safe(&self) -> Result<Option<String>, Failure> {
        let began = Instant::now();
        loop {
            let BatchOutcome { warning, delivering, .. } = self.send(&[]).await?;
            if warning.is_none() || !delivering || began.elapsed() >= SAFE_DEADLINE {
                return Ok(warning);
            }
            output::note("waiting: not all entries are safe yet");
        }
    }
}

fn next_batch(entries: &[SharedEntry]) -> &[SharedEntry] {
    let mut bytes = 0;
    let batch = entries.iter().take_while(|entry| {
        let has_room = bytes < BATCH_BYTES;
        bytes += size(entry);
        has_room
    });
    &entries[..batch.count()]
}
