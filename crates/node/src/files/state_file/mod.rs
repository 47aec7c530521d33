//! What a node keeps in a file for its next start: the members, its generation, the bans and the
//! parameters, and which lives have ended.
//!
//! So it finds its cluster again without seeds, also at another address, and a cluster that was
//! stopped as a whole still keeps out whom operators evicted, and misses the members that do not
//! return.
//!
//! `docs/run.md` has the table of what survives a restart.
//!
//! # How changes merge
//!
//! Members and state files merge bans, parameters and missing members as separate *facts*. The
//! module `facts` of `headcount-swim` does the merge, with these guarantees:
//!
//! - A confirmed `evict`, `unban`, `forget` or `set` is never undone by a change to something else.
//!   This holds as long as a member or a file that has the change survives, and the change is not
//!   doubtful (see below).
//! - Connected members with equal `missing_ttl` and agreeing clocks end with the same facts.
//! - A member is not missing while its leave is remembered, which is for `missing_ttl`.
//!
//! Clocks decide between independent changes to the same fact. All parameters are one fact, so of
//! two simultaneous `set` commands only one takes effect, even if they set different parameters. If
//! two sides evict each other, both bans hold.
//!
//! The file is written at the first peer, at each such change, and every ten seconds. A change that
//! only an evicted member has spreads after that member's ban ends.
//!
//! A missing member keeps its age, so it expires at the same time on all members with the same
//! `missing_ttl`. A member that comes from a file has no tags.
//!
//! After a graceful stop of all members, a member that does not return is not counted as missing.
//! But a node whose peers were all silent when it stopped counts them as missing.
//!
//! A peer that has left gracefully is not saved, unless it left while this node was leaving too
//! (`left_together` in the file). That exception lets a cluster find itself after a full stop. Such
//! a peer may be running again by the time the node restarts, so the node expects it.
//!
//! A node that takes over another member's file, and starts a new cluster, counts the file's peers
//! as missing until an operator forgets them.
//!
//! # Doubtful facts
//!
//! A state file may be outdated, or come from another environment. So a node treats some of its
//! facts as *doubtful*:
//!
//! - The file's live and missing members are always doubtful.
//! - Its bans and parameters are doubtful if the node never had a peer other than a session, or if
//!   all its encryption keys have changed. Running unencrypted counts as one key. In a file of
//!   release 0.1.3 or older, they are never doubtful.
//!
//! The node and its sessions apply doubtful facts, but do not send them. What happens next depends
//! on the first peer that the node meets. A process is *established* five seconds after it met its
//! own first peer, or once it meets an established peer.
//!
//! - If the first peer is established, as in a running cluster, the node drops and logs the
//!   doubtful facts. So they never change that cluster.
//! - Otherwise, as after a full stop, they become ordinary facts three seconds later, unless the
//!   node meets an established peer before that.
//!
//! A joining node also drops a stored ban of itself that its seed lacks. The file's missing members
//! count as missing from the first meeting, and its live members have one detection time to appear.
//! Peers learn of both only after that time, so a member without a file reports a healthy cluster
//! until then.
//!
//! Only different cluster names keep environments apart reliably. Hosts that are moved together can
//! meet each other first, and then spread their old facts.

mod facts;
mod file;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use headcount_seal::KeyList;
use headcount_state::{Instance, Life, MemberId, Name, Status, Time};
use headcount_swim::{Engine, Stored, StoredFacts, StoredMember};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use crate::presence::FormerName;
use crate::presence::saved::SavedPeer;
use crate::published::command::Command;
use crate::published::overrides::Overrides;
use crate::published::state::Published;
use crate::published::{Persistent, Shared};
use facts::{SavedBan, SavedFacts, SavedParameters};
pub(crate) use file::StateFile;

const VERSION: u32 = 1;

/// How often the file is written, if something changed.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

/// At most this many members are kept, the missing ones first. So the file stays below the size
/// that any release reads.
const MEMBERS_MAX: usize = 16_384;

/// At most this many replacements are kept, for the same reason.
const REPLACEMENTS_MAX: usize = 1_024;

/// The time of a failure is computed anew for each write. A smaller difference is no reason to
/// write.
const NOISE_MS: u64 = 2_000;

/// The contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Saved {
    version: u32,
    cluster: String,
    name: String,
    pub(crate) generation: u64,
    /// The addresses of the peers in a file without `known`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    peers: Vec<SocketAddr>,
    /// The epoch of `bans` and `parameters`, which are the settings in a file without `facts`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    epoch: Option<u32>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    bans: Vec<SavedBan>,
    /// Lives of members that ended lately, so that a late claim does not bring one back.
    #[serde(default)]
    ended: Vec<SavedLife>,
    /// Live peers and lost ones. The others of a cluster may have stopped first, and come back
    /// last.
    #[serde(default)]
    known: Vec<SavedPeer>,
    /// The peers that left while this node was leaving too. They are expected only until this node
    /// has a cluster again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    left_together: Vec<SavedPeer>,
    /// The parameters of `epoch`, if an operator has set them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    parameters: Option<SavedParameters>,
    /// The live and the missing members. Absent up to release 0.1.2, whose `known` has some of
    /// them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    members: Option<Vec<SavedPeer>>,
    /// Absent up to release 0.1.3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    facts: Option<SavedFacts>,
    /// Whether the peers and members are those of another member, as in a machine image. Ends when
    /// this node meets a peer, so that a restart before then is a first start too. Absent up to
    /// release 0.1.4.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) inherited: bool,
    /// Whether the node still waited for the members of a new cluster. Absent up to release 0.1.12.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) forming: bool,
    /// Whether the writer keeps the maps file up to date. Otherwise that file is outdated. Absent up
    /// to release 0.1.12.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) saves_maps: bool,
    /// Absent up to release 0.1.6.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    replacements: Vec<SavedReplacement>,
    /// Absent up to release 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) overrides: Option<Overrides>,
    /// Whether the file that this process started with was written in this cluster.
    #[serde(skip)]
    is_of_cluster: bool,
    /// The name in the file that this process started with, if it was another member's.
    #[serde(skip)]
    former_name: Option<Name>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct SavedLife {
    member: u64,
    generation: u64,
    instance: u64,
}

impl SavedLife {
    fn of(member: MemberId, life: Life) -> SavedLife {
        SavedLife {
            member: member.as_u64(),
            generation: life.generation,
            instance: life.instance.as_u64(),
        }
    }

    fn parse(&self) -> Option<(MemberId, Life)> {
        let life =
            Life { generation: self.generation, instance: Instance::from_u64(self.instance)? };
        Some((MemberId::from_u64(self.member)?, life))
    }
}

/// A failed member, and the id of the member that has taken its place.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct SavedReplacement {
    failed: SavedLife,
    successor: u64,
}

impl Saved {
    /// Gives a new engine with these keys what the last run knew.
    pub(crate) fn restore(&mut self, engine: &mut Engine, now: Time, keys: &KeyList) {
        let now_ms = engine.table().unix_millis(now);
        let facts = if let Some(facts) = &self.facts {
            self.is_of_cluster = facts.is_of_cluster(&keys.fingerprints());
            facts.stored(now_ms)
        } else {
            // An older release wrote the file, or there is none.
            self.is_of_cluster = self.generation > 0;
            let epoch = self.epoch.unwrap_or(0);
            let parameters = self.parameters.map(|saved| saved.parameters(epoch));
            let bans = self.bans.iter().filter_map(SavedBan::ban).collect();
            StoredFacts::of_settings(epoch, bans, parameters)
        };

        let members = self.members.as_ref().unwrap_or(&self.known).iter();
        let replacement = |SavedReplacement { failed, successor }: &SavedReplacement| {
            let (id, life) = failed.parse()?;
            Some((id, life, MemberId::from_u64(*successor)?))
        };
        let stored = Stored {
            facts,
            is_foreign: self.facts.is_some() && !self.is_of_cluster,
            members: members.filter_map(|peer| peer.stored(now_ms)).collect(),
            ended: self.ended.iter().filter_map(SavedLife::parse).collect(),
            replacements: self.replacements.iter().filter_map(replacement).collect(),
            has_own_name: self.generation > 0 && !self.inherited,
        };
        engine.restore(now, stored);
    }

    /// Call it before the first update, which raises the generation.
    pub(crate) fn former_name(&self) -> Option<FormerName> {
        self.former_name.clone().map(|name| FormerName::new(name, self.generation))
    }

    /// The peers of the last run.
    pub(crate) fn peers(&self) -> Vec<SavedPeer> {
        let mark = |peer: &SavedPeer| SavedPeer { left_together: true, ..peer.clone() };
        self.known.iter().cloned().chain(self.left_together.iter().map(mark)).collect()
    }

    /// The state of a node now.
    fn update(&mut self, shared: &Shared) {
        let reading = shared.read();
        let Published { members, awaits_restored, departed_acks, .. } = &*reading;
        self.saves_maps = shared.saves_maps.load(Ordering::Acquire);
        self.overrides = shared.overrides().to_save();
        if let Some(own) = members.get(&self.name) {
            self.generation = self.generation.max(own.life().generation);
        }
        if *awaits_restored {
            self.members.get_or_insert_with(|| self.known.clone());
        }
        let Some(state) = shared.persistent.swap(None) else { return };
        if !awaits_restored {
            // After a graceful leave, this node cannot know whether its peers fail or leave too.
            // But if they were all silent, they may have failed already.
            let has_left = members.get(&self.name).is_some_and(|own| own.status() == Status::Left)
                && *departed_acks > 0;
            self.follow_members(&state, has_left);
        }
        self.follow_facts(&state);
        self.set_peers(&state.peers);
    }

    fn follow_facts(&mut self, state: &Persistent) {
        self.inherited &= !state.has_met_peer;
        self.forming = state.is_forming;
        self.facts = Some(SavedFacts::of(state, self.is_of_cluster));
        // The facts include these settings. An old file needs them until here.
        (self.epoch, self.parameters, self.bans) = (None, None, Vec::new());
        self.ended =
            state.stored.ended.iter().map(|(id, life)| SavedLife::of(*id, *life)).collect();
        let replacements = state.stored.replacements.iter().map(|(id, life, successor)| {
            SavedReplacement { failed: SavedLife::of(*id, *life), successor: successor.as_u64() }
        });
        self.replacements = replacements.take(REPLACEMENTS_MAX).collect();
    }

    fn follow_members(&mut self, state: &Persistent, has_left: bool) {
        let before = self.members.take().unwrap_or_default();
        let before = BTreeMap::from_iter(before.iter().map(|it| (&*it.name, it.lost_ms)));
        let saved = |member: &StoredMember| {
            let Some(missing_for) = member.missing_for else {
                return (!has_left).then(|| SavedPeer::of_stored(member, 0));
            };
            let lost_ms = state.unix_ms.saturating_sub(missing_for.as_millis() as u64);
            let written = before.get(member.name.as_str()).copied();
            let written = written.filter(|written| written.abs_diff(lost_ms) < NOISE_MS);
            Some(SavedPeer::of_stored(member, written.unwrap_or(lost_ms).max(1)))
        };
        let mut members = Vec::from_iter(state.stored.members.iter().filter_map(saved));
        members.sort_unstable_by(|a, b| (a.lost_ms == 0, &a.name).cmp(&(b.lost_ms == 0, &b.name)));
        members.truncate(MEMBERS_MAX);
        self.members = Some(members);
    }

    fn set_peers(&mut self, peers: &[SavedPeer]) {
        (self.left_together, self.known) =
            peers.iter().cloned().partition(|peer| peer.left_together);
        self.peers.clear();
    }
}

/// Keeps the file up to date until the node has stopped.
pub(crate) async fn keep(
    mut file: StateFile,
    mut saved: Saved,
    shared: Arc<Shared>,
    commands: mpsc::WeakSender<Command>,
) {
    let reporter = shared.problems.reporter();
    // A wrong folder shows at once, while the operator still looks. An inherited file gets the new
    // name at once, so that its former owner cannot start with it while this node runs.
    reporter.set(match saved.inherited {
        true => file.write(&saved).await,
        false => file.check_writable(&saved).await,
    });

    let mut written = None;
    loop {
        let stopped = tokio::select! {
            biased;
            () = shared.stopped() => true,
            () = shared.saves.requested() => false,
            () = tokio::time::sleep(SAVE_INTERVAL) => false,
        };

        let mut waiters = shared.saves.take_waiters();
        request_state(&commands).await;
        saved.update(&shared);
        // For a waiter, an earlier write is no proof: the file may have been removed since.
        if written.as_ref() != Some(&saved) || !waiters.is_empty() {
            let problem = file.write(&saved).await;
            written = problem.is_none().then(|| saved.clone());
            reporter.set(problem);
            shared.attempted_overrides.send_replace(saved.overrides.clone());
        }

        if stopped {
            waiters.extend(shared.saves.end(written.is_some()));
        }
        // A caller may have stopped waiting.
        waiters.into_iter().for_each(|waiter| _ = waiter.send(written.is_some()));
        if stopped {
            return;
        }
    }
}

/// Has the driver publish [`Shared::persistent`]. A driver that stops does so by itself.
async fn request_state(commands: &mpsc::WeakSender<Command>) -> Option<()> {
    let (reply, answer) = oneshot::channel();
    commands.upgrade()?.send(Command::PublishPersistent(reply)).await.ok()?;
    answer.await.ok()
}

#[cfg(test)]
mod tests;
