//! Sends and receives snapshots. A snapshot travels in one request, or in parts if it is too large
//! or too slow for that.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::raft::{AppendEntriesResponse, SnapshotResponse};
use openraft::{LogId, Vote};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::appends::{Appends, heartbeat};
use crate::message::{Reply, Request, SnapshotPart, VoterRequest};
use crate::network::{CallError, NEW_CONNECTION_ROUND_TRIPS, Network, Peers};
use crate::state::State;

/// The deadline of one request, in heartbeats, without the round trips.
pub(crate) const SNAPSHOT_HEARTBEATS: u32 = 50;

/// Parts start small. They double while they arrive quickly, and halve after a timeout.
const PART_BYTES_MIN: usize = 1 << 10;
const PART_BYTES_FIRST: usize = 8 << 10;
const PART_BYTES_MAX: usize = 512 << 10;

/// The answer to the last part waits for the installation, which gets one more deadline for this
/// many bytes.
const INSTALLED_BYTES_PER_DEADLINE: usize = 4 << 20;

/// One attempt to bring a snapshot to a follower.
pub(crate) struct Transfer<'a, N> {
    pub(crate) peers: &'a Peers<N>,
    pub(crate) appends: &'a Appends,
    pub(crate) id: u64,
    pub(crate) name: &'a str,
    pub(crate) vote: Vote<u64>,
    /// The deadline of one request, without the round trips.
    pub(crate) limit: Duration,
}

impl<N: Network> Transfer<'_, N> {
    /// A failure takes at least one deadline, because openraft reads the whole snapshot again for
    /// each attempt.
    pub(crate) async fn run(&self, state: State) -> Result<SnapshotResponse<u64>, CallError> {
        let retry_at = Instant::now() + self.limit;
        let answers = async {
            loop {
                let sent = Instant::now();
                match self.appends.send(heartbeat(self.vote)).await {
                    Ok(_) => return sent.elapsed(),
                    Err(_) => sleep(self.peers.heartbeat).await,
                }
            }
        };
        let round_trip =
            timeout(self.peers.call_limit(), answers).await.map_err(|_| CallError::Timeout)?;
        let send = async {
            let error = match self.send(state, round_trip).await {
                Ok(Reply::Snapshot(response)) => return Ok(response),
                Ok(other) => CallError::unexpected(&other),
                Err(error) => error,
            };
            sleep_until(retry_at).await;
            Err(error)
        };
        tokio::select! {
            sent = send => sent,
            higher = self.send_heartbeats_until_deposed() => Ok(SnapshotResponse::new(higher)),
        }
    }

    /// openraft sends no heartbeats during a transfer. If the majority depends on this follower, it
    /// would start an election, and then refuse the snapshot. Returns the follower's vote once that
    /// is higher than this leader's.
    async fn send_heartbeats_until_deposed(&self) -> Vote<u64> {
        loop {
            let pause = sleep(self.peers.heartbeat * 2);
            let (reply, ()) = tokio::join!(self.appends.send(heartbeat(self.vote)), pause);
            if let Ok(AppendEntriesResponse::HigherVote(vote)) = reply {
                return vote;
            }
        }
    }

    async fn send(&self, state: State, round_trip: Duration) -> Result<Reply, CallError> {
        let limit = self.limit + round_trip * NEW_CONNECTION_ROUND_TRIPS;
        let applied = state.applied;
        let encoded =
            spawn_blocking(move || serde_json::to_string(&state).map(|text| (state, text)));
        let (state, text) = encoded.await.map_err(CallError::other)?.map_err(CallError::other)?;
        if text.len() <= PART_BYTES_MAX
            && let Ok(reply) = self.call(VoterRequest::Snapshot(self.vote, state), limit).await
        {
            return Ok(reply);
        }
        self.send_parts(applied, &text, limit, round_trip).await
    }

    async fn send_parts(
        &self,
        applied: Option<LogId<u64>>,
        text: &str,
        limit: Duration,
        round_trip: Duration,
    ) -> Result<Reply, CallError> {
        let mut offset = 0;
        let mut part_bytes = PART_BYTES_FIRST;
        let total_bytes = text.len();
        loop {
            let rest = text.get(offset..).ok_or_else(|| CallError::other("invalid offset"))?;
            let (text, later) = rest.split_at(rest.floor_char_boundary(part_bytes));
            let installation =
                if later.is_empty() { total_bytes / INSTALLED_BYTES_PER_DEADLINE } else { 0 };
            let part = SnapshotPart { applied, total_bytes, offset, text: text.to_owned() };
            let request = VoterRequest::SnapshotPart(self.vote, part);
            let sent = Instant::now();
            match self.call(request, limit * (1 + installation as u32)).await {
                Ok(Reply::SnapshotOffset(next)) if next > offset => offset = next,
                Err(CallError::Timeout) if part_bytes > PART_BYTES_MIN => part_bytes /= 2,
                reply => return reply,
            }
            // A part that takes longer would delay the heartbeats.
            if sent.elapsed() <= round_trip * 2 + self.peers.heartbeat {
                part_bytes = PART_BYTES_MAX.min(part_bytes * 2);
            }
        }
    }

    /// Only the heartbeats decide whether the follower counts as silent.
    async fn call(&self, request: VoterRequest, limit: Duration) -> Result<Reply, CallError> {
        self.peers.call_untracked(self.name, &Request::Voter(self.id, request), limit).await
    }
}

/// The beginning of at most one snapshot, with the vote of its sender. A later attempt of that
/// sender continues it.
#[derive(Debug, Default)]
pub(crate) struct IncomingSnapshot(Mutex<Option<(Vote<u64>, SnapshotPart)>>);

impl IncomingSnapshot {
    fn lock(&self) -> MutexGuard<'_, Option<(Vote<u64>, SnapshotPart)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn clear(&self) {
        *self.lock() = None;
    }

    /// Returns the whole text, or else the offset of the next part. A part with another offset is
    /// ignored.
    pub(crate) fn add(&self, vote: Vote<u64>, part: &SnapshotPart) -> Result<String, usize> {
        let mut incoming = self.lock();
        let same = incoming.take().filter(|(sender, it)| {
            (*sender, it.applied, it.total_bytes) == (vote, part.applied, part.total_bytes)
        });
        let mut text = same.map(|(_, beginning)| beginning.text).unwrap_or_default();
        if part.offset == text.len() {
            text.push_str(&part.text);
        }
        let next = text.len();
        if next >= part.total_bytes {
            return Ok(text);
        }
        *incoming = Some((vote, SnapshotPart { offset: 0, text, ..*part }));
        Err(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_out_of_order_and_other_term_parts_never_enter_a_snapshot() {
        let incoming = IncomingSnapshot::default();
        let add = |term, offset, text: &str| {
            let part =
                SnapshotPart { applied: None, total_bytes: 6, offset, text: text.to_owned() };
            incoming.add(Vote::new_committed(term, 1), &part)
        };
        assert_eq!([add(1, 0, "xx"), add(2, 2, "cd")], [Err(2), Err(0)]);
        assert_eq!([add(2, 0, "ab"), add(2, 0, "a"), add(2, 4, "ef")], [Err(2), Err(2), Err(2)]);
        assert_eq!(add(2, 2, "cdef"), Ok("abcdef".to_owned()));
        assert!(incoming.lock().is_none());
    }
}
