//! What a node keeps in a file for its next start: peers, its generation, the bans, and which lives have ended.
//!
//! So it finds its cluster again without seeds, also at another address, and a cluster that was stopped as a
//! whole still keeps out whom operators evicted.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use headcount_state::{Instance, Life, MemberId, Name, Status};
use headcount_swim::{Ban, Member, Members};
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;

use crate::clock::unix_millis;
use crate::command::Command;
use crate::error::NodeError;
use crate::problem::Problem;
use crate::shared::{Bans, Shared};

const VERSION: u32 = 1;

/// How often the file is written, if something changed.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

/// At most this many live peers are kept, and as many lost ones.
const PEERS_MAX: usize = 64;

/// No state file is this large.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Saved {
    version: u32,
    cluster: String,
    name: String,
    pub(crate) generation: u64,
    /// The addresses of all `known` peers.
    pub(crate) peers: Vec<SocketAddr>,
    /// The epoch of the bans.
    pub(crate) epoch: u32,
    bans: Vec<SavedBan>,
    /// Lives of members that ended lately, so that a late claim does not bring one back.
    #[serde(default)]
    ended: Vec<SavedLife>,
    /// Live peers and lost ones. The others of a cluster may have stopped first, and come back last.
    #[serde(default)]
    known: Vec<SavedPeer>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct SavedPeer {
    name: String,
    address: SocketAddr,
    /// When this node missed it first, in Unix milliseconds. 0: it is live.
    lost_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct SavedLife {
    member: u64,
    generation: u64,
    instance: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct SavedBan {
    name: String,
    until_ms: u64,
    reason: String,
}

impl Saved {
    /// Reads the file, if there is one. A damaged state file is reported and ignored.
    ///
    /// # Errors
    /// The file cannot be read, belongs to another node, or is not a state file. It must not be replaced then.
    pub(crate) async fn read(path: &Path, cluster: &str, name: &Name) -> Result<Saved, NodeError> {
        let fresh = Saved {
            version: VERSION,
            cluster: cluster.to_owned(),
            name: name.to_string(),
            ..Saved::default()
        };
        let problem = |problem: String| NodeError::setting("state_file", path.display(), problem);
        let file = path.to_owned();
        let read = spawn_blocking(move || read_bounded(&file)).await;
        let text = match read.map_err(io::Error::other).flatten() {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(fresh),
            Err(error) => return Err(problem(format!("cannot be read: {error}"))),
        };
        match serde_json::from_slice::<Saved>(&text) {
            Ok(saved) if (&saved.cluster, &saved.name) != (&fresh.cluster, &fresh.name) => {
                let Saved { cluster, name, .. } = saved;
                Err(problem(format!(
                    "belongs to the member {name} of the cluster {cluster}; give each node its own file"
                )))
            }
            Ok(mut saved) if saved.version == VERSION => {
                // An earlier release kept no names.
                if saved.known.is_empty() {
                    let peer = |address: &SocketAddr| SavedPeer {
                        name: String::new(),
                        address: *address,
                        lost_ms: 0,
                    };
                    saved.known = saved.peers.iter().map(peer).collect();
                }
                Ok(saved)
            }
            Err(_) if !fresh.could_have_written(&text) => Err(problem(
                "is not a state file, and would be overwritten; choose another path, or remove the file".to_owned(),
            )),
            unreadable => {
                let error = unreadable.err().map(|error| error.to_string());
                // Not a `Problem`: the next write replaces the file.
                tracing::event!(
                    tracing::Level::WARN,
                    path = %path.display(),
                    error = error.as_deref().unwrap_or("another version wrote it"),
                    "state file cannot be understood; this node starts without it"
                );
                Ok(fresh)
            }
        }
    }

    /// Whether the text begins as a file of this node does, in any version. A crash may cut a file short or zero it.
    fn could_have_written(&self, text: &[u8]) -> bool {
        let Saved { cluster, name, .. } = self;
        let [cluster, name] = [cluster, name].map(|it| serde_json::Value::from(it.as_str()));
        let header = format!(r#"{{"version":,"cluster":{cluster},"name":{name}"#);
        let counts =
            |byte: &u8| !(byte.is_ascii_whitespace() || byte.is_ascii_digit() || *byte == 0);
        let mut pairs = text.iter().copied().filter(counts).zip(header.bytes().filter(counts));
        let is_blank = text.iter().all(|byte| *byte == 0 || byte.is_ascii_whitespace());
        is_blank || text.starts_with(b"{") && pairs.all(|(found, expected)| found == expected)
    }

    pub(crate) fn bans(&self) -> Vec<Ban> {
        let ban = |ban: &SavedBan| {
            let (until_ms, reason) = (ban.until_ms, ban.reason.clone());
            Some(Ban { name: Name::new(&ban.name).ok()?, until_ms, reason })
        };
        self.bans.iter().filter_map(ban).collect()
    }

    pub(crate) fn ended(&self) -> Vec<(MemberId, Life)> {
        let life = |ended: &SavedLife| {
            let instance = Instance::from_u64(ended.instance)?;
            let life = Life { generation: ended.generation, instance };
            Some((MemberId::from_u64(ended.member)?, life))
        };
        self.ended.iter().filter_map(life).collect()
    }

    /// The state of a node now. A lost peer is kept for `missing_ttl`.
    fn update(&mut self, shared: &Shared, missing_ttl: Duration) {
        let members = shared.members();
        if let Some(own) = members.get(&self.name) {
            self.generation = self.generation.max(own.life().generation);
        }
        let bans = shared.bans.load();
        self.follow_peers(&members, &bans, unix_millis(), missing_ttl);
        let saved = |ban: &Ban| SavedBan {
            name: ban.name.to_string(),
            until_ms: ban.until_ms,
            reason: ban.reason.clone(),
        };
        (self.epoch, self.bans) = (bans.epoch, bans.list.iter().map(saved).collect());
    }

    fn follow_peers(&mut self, members: &Members, bans: &Bans, now_ms: u64, missing_ttl: Duration) {
        let peer = |member: &Member, lost_ms| SavedPeer {
            name: member.name().to_string(),
            address: member.address(),
            lost_ms,
        };
        let live: Vec<&Member> = members.others().filter(|member| member.is_live()).collect();
        let failed = members.others().filter(|member| member.status() == Status::Failed);
        let mut lost: BTreeMap<SocketAddr, SavedPeer> =
            failed.map(|member| (member.address(), peer(member, now_ms))).collect();
        for known in std::mem::take(&mut self.known) {
            let lost_ms = if known.lost_ms == 0 { now_ms } else { known.lost_ms };
            lost.insert(known.address, SavedPeer { lost_ms, ..known });
        }
        for member in &live {
            lost.remove(&member.address());
        }
        let ttl_ms = u64::try_from(missing_ttl.as_millis()).unwrap_or(u64::MAX);
        lost.retain(|_, peer| {
            // `headcount forget` bans a member for a moment.
            let is_banned = bans.list.iter().any(|ban| ban.name.as_str() == peer.name);
            let member = members.get(&peer.name);
            let is_gone = member.is_some_and(|member| member.status() != Status::Failed);
            // A node that is cut off keeps the addresses that it knew.
            let is_over = !live.is_empty() && peer.lost_ms.saturating_add(ttl_ms) <= now_ms;
            !is_banned && !is_gone && !is_over
        });
        let mut lost: Vec<SavedPeer> = lost.into_values().collect();
        lost.sort_by_key(|peer| Reverse(peer.lost_ms));
        lost.truncate(PEERS_MAX);
        let step = live.len().div_ceil(PEERS_MAX).max(1);
        self.known = live.into_iter().step_by(step).map(|member| peer(member, 0)).collect();
        self.known.extend(lost);
        self.peers = self.known.iter().map(|peer| peer.address).collect();
    }

    /// Writes a temporary file beside `path`.
    fn write_draft(&self, path: &Path) -> io::Result<NamedTempFile> {
        let mut draft =
            tempfile::Builder::new().prefix(".headcount-state-").tempfile_in(folder(path))?;
        draft.write_all(&serde_json::to_vec_pretty(self)?)?;
        Ok(draft)
    }

    /// Replaces the file. A crash leaves the old or the new one whole.
    fn write(&self, path: &Path) -> io::Result<()> {
        let draft = self.write_draft(path)?;
        draft.as_file().sync_all()?;
        draft.persist(path)?;
        // Syncing the folder makes the new name durable. Not every system supports that.
        let _ = std::fs::File::open(folder(path)).and_then(|folder| folder.sync_all());
        Ok(())
    }
}

fn read_bounded(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a pipe would block, and the next write would replace a device.
    let metadata = std::fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(io::Error::other("it is not a state file; choose another path"));
    }
    let mut text = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut text)?;
    Ok(text)
}

fn folder(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Runs `write` on a thread that may block. Returns the problem if it fails.
async fn try_write(
    saved: &Saved,
    path: &Path,
    write: fn(&Saved, &Path) -> io::Result<()>,
) -> Option<Problem> {
    let (saved, file) = (saved.clone(), path.to_owned());
    let result = spawn_blocking(move || write(&saved, &file)).await;
    let error = result.map_err(io::Error::other).flatten().err()?;
    let message = format!(
        "this node cannot write its state file {}, so it may not find its cluster after a restart: {error}",
        path.display()
    );
    let remedy = "make sure that the folder exists, is writable and has room";
    Some(Problem::new("state_file", message, remedy))
}

/// Keeps the file up to date until the node has stopped.
pub(crate) async fn keep(
    path: PathBuf,
    mut saved: Saved,
    shared: Arc<Shared>,
    commands: mpsc::WeakSender<Command>,
    missing_ttl: Duration,
) {
    let reporter = shared.problems.reporter();
    // A wrong folder shows at once, while the operator still looks.
    reporter.set(try_write(&saved, &path, |saved, path| saved.write_draft(path).map(drop)).await);
    let mut written = None;
    loop {
        let stopped = tokio::select! {
            () = shared.stopped() => true,
            () = tokio::time::sleep(SAVE_INTERVAL) => false,
        };
        saved.update(&shared, missing_ttl);
        if let Some(ended) = ended_lives(&commands).await {
            let life = |(member, Life { generation, instance }): (MemberId, Life)| SavedLife {
                member: member.as_u64(),
                generation,
                instance: instance.as_u64(),
            };
            saved.ended = ended.into_iter().map(life).collect();
        }
        if written.as_ref() != Some(&saved) {
            let problem = try_write(&saved, &path, Saved::write).await;
            written = problem.is_none().then(|| saved.clone());
            reporter.set(problem);
        }
        if stopped {
            return;
        }
    }
}

/// The lives that ended lately. `None` if the node has stopped.
async fn ended_lives(commands: &mpsc::WeakSender<Command>) -> Option<Vec<(MemberId, Life)>> {
    let (reply, answer) = oneshot::channel();
    commands.upgrade()?.send(Command::EndedLives(reply)).await.ok()?;
    answer.await.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_damaged_file_is_ignored_and_that_of_another_node_is_refused() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("state");
        let read = async |name: &str| Saved::read(&path, "c", &Name::new(name).unwrap()).await;
        let mut saved = read("a").await.expect("none yet");
        saved.generation = 7;
        saved.write(&path).expect("written");
        assert_eq!(read("a").await.expect("readable"), saved);
        let error = read("b").await.expect_err("not its own").to_string();
        assert!(error.contains("the member a of the cluster c"), "{error}");
        let text = std::fs::read(&path).expect("readable");
        std::fs::write(&path, &text[..text.len() / 2]).expect("written");
        assert_eq!(read("a").await.expect("ignored").generation, 0);
    }
}
