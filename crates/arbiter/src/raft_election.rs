//! Decides when this voter starts a Raft election. openraft's own election timer is off.
//!
//! A short silence of the Raft leader starts a pre-vote (section 9.6 of the Raft thesis), so that a
//! partitioned voter does not depose the leader when it reconnects. The election follows only if the
//! silence lasts until a majority has agreed. So the timeout grows with the round trip by itself.

use std::sync::Weak;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::ServerState;
use openraft::storage::RaftLogStorage;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::message::{Reply, Request, VoterRequest};
use crate::network::Network;
use crate::shared::SharedState;

/// A follower that has heard its leader within this many heartbeats refuses a pre-vote. openraft
/// sends a message every three heartbeats.
pub(crate) const HEARD_HEARTBEATS: u32 = 5;

/// The silence of a Raft leader that starts a pre-vote.
const LEADER_HEARTBEATS: u32 = 7;

/// The silence that starts a pre-vote after an election without a known winner.
const CANDIDATE_HEARTBEATS: u32 = 3;

/// How often a pre-vote asks each voter.
const ASK_HEARTBEATS: u32 = 2;

/// The time since a voter last heard from a Raft leader, or voted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Silence {
    /// `None` if the voter has never done either.
    since: Option<Instant>,
    has_leader: bool,
}

/// Another voter, during a pre-vote.
struct Asked {
    id: u64,
    name: String,
    agrees: bool,
    /// The open calls since the last answer.
    unanswered: usize,
    last_call: Instant,
}

/// Starts elections until the voter is dropped. While the voter hears a Raft leader, the task sleeps
/// until `absences` reports otherwise.
pub(crate) async fn run<N: Network>(weak: Weak<SharedState<N>>, mut absences: watch::Receiver<()>) {
    while absences.changed().await.is_ok() {
        while attempt(&weak).await.is_some() {}
    }
}

/// Waits for the election timeout, and starts an election if the silence outlasts a pre-vote. Returns
/// `None` if there is no reason to try again.
async fn attempt<N: Network>(weak: &Weak<SharedState<N>>) -> Option<()> {
    let voter = weak.upgrade()?;
    let heartbeat = voter.voters.heartbeat;
    let silence = voter.silence().await?;
    let lasted = silence.since.map_or(Duration::MAX, |since| since.elapsed());
    if silence.has_leader && lasted < heartbeat * HEARD_HEARTBEATS {
        return None;
    }

    let heartbeats = if silence.has_leader { LEADER_HEARTBEATS } else { CANDIDATE_HEARTBEATS };
    let election_timeout = heartbeat * heartbeats + voter.latency.disk_delay();
    drop(voter);
    // If this process has stalled, the leader's messages get a heartbeat to arrive.
    sleep(election_timeout.saturating_sub(lasted).max(heartbeat)).await;

    if pre_vote(weak, silence).await? {
        weak.upgrade()?.running().raft.trigger().elect().await.ok()?;
    }
    Some(())
}

/// Asks the other voters again and again, until a majority has lost contact with the Raft leader.
/// Returns false as soon as the silence ends, and `None` if this voter cannot be a candidate.
async fn pre_vote<N: Network>(weak: &Weak<SharedState<N>>, silence: Silence) -> Option<bool> {
    // The voter is not kept between two answers, because a stopped voter must close its file.
    let (peers, mut others) = weak.upgrade().map(|voter| (voter.peers.clone(), voter.others()))?;
    let ask = async |index: usize, id: u64, name: String| {
        let request = Request::Voter(id, VoterRequest::PreVote);
        (index, peers.call(&name, &request, peers.call_limit()).await)
    };
    let mut answers = FuturesUnordered::new();
    let mut turns = interval(peers.heartbeat * ASK_HEARTBEATS);
    turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut not_before = None;

    loop {
        let answer = tokio::select! {
            _ = turns.tick() => None,
            Some(answer) = answers.next() => Some(answer),
        };
        let voter = weak.upgrade()?;
        if voter.silence().await? != silence {
            return Some(false);
        }

        if let Some((index, reply)) = answer {
            let other: &mut Asked = &mut others[index];
            let is_answered = matches!(reply, Ok(Reply::PreVote(_)));
            if silence.has_leader && is_answered && other.unanswered > 1 {
                // Calls to this voter were stuck or slow, so the leader's may be too.
                not_before.get_or_insert(Instant::now() + peers.heartbeat * LEADER_HEARTBEATS);
            }
            other.agrees = matches!(reply, Ok(Reply::PreVote(true)));
            other.unanswered = if is_answered { 0 } else { other.unanswered.saturating_sub(1) };
        } else {
            for (index, other) in others.iter_mut().enumerate() {
                if other.last_call.elapsed() >= peers.pause(other.unanswered) {
                    other.unanswered += 1;
                    other.last_call = Instant::now();
                    answers.push(ask(index, other.id, other.name.clone()));
                }
            }
        }

        let own = voter.running().machine.log().get_log_state().await.ok()?.last_log_id;
        let may_vote = |other: &Asked| !voter.known_logs.is_longer(other.id, own);
        let votes = 1 + others.iter().filter(|other| other.agrees && may_vote(other)).count();
        let is_due = not_before.is_none_or(|time| time <= Instant::now());
        if is_due && votes > voter.voters.names.len() / 2 {
            return Some(true);
        }
    }
}

impl<N: Network> SharedState<N> {
    /// `None` if this voter is the Raft leader, is not admitted, or has stopped.
    async fn silence(&self) -> Option<Silence> {
        let raft = self.running().raft;
        let silence = raft.with_raft_state(|state| {
            let may_run =
                matches!(state.server_state, ServerState::Follower | ServerState::Candidate);
            may_run.then(|| Silence {
                since: state.vote_last_modified(),
                has_leader: state.vote_ref().is_committed(),
            })
        });
        silence.await.ok()?
    }

    fn others(&self) -> Vec<Asked> {
        let config = self.running().raft.metrics().borrow().membership_config.clone();
        let asked = |id: u64| {
            let name = config.membership().get_node(&id)?.clone();
            Some(Asked { id, name, agrees: false, unanswered: 0, last_call: Instant::now() })
        };
        config.voter_ids().filter(|id| *id != self.id).filter_map(asked).collect()
    }
}
