//! Calls to voters.

use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, timeout};

use crate::message::{Reply, Request};
use crate::runtime::CALL_HEARTBEATS;

/// The prefix of the error for an unknown request, in all releases.
pub(crate) const UNREADABLE: &str = "unreadable request";

/// The error for a request to an id that the voter no longer has, in all releases.
pub(crate) const LOST_LOG: &str =
    "it has lost its log, and cannot vote until a majority of the others has admitted it";

/// A voter counts as silent if a call is unanswered for this many heartbeats. The call goes on.
pub(crate) const SILENT_HEARTBEATS: u32 = 10;

/// The round trips of a call that opens an encrypted connection.
pub(crate) const NEW_CONNECTION_ROUND_TRIPS: u32 = 3;

/// Why a call to a voter failed. The text is sent to other voters and shown to operators.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    #[error("no answer")]
    Timeout,
    /// The voter does not know this kind of request.
    #[error("it runs an older release")]
    Older,
    #[error("{0}")]
    Other(String),
}

impl CallError {
    /// Translates the text of [`Reply::Failed`], so that an error names a voter that is too old.
    pub(crate) fn from_reason(reason: String) -> CallError {
        if reason.starts_with(UNREADABLE) { CallError::Older } else { CallError::Other(reason) }
    }

    pub(crate) fn other(error: impl ToString) -> CallError {
        CallError::Other(error.to_string())
    }

    pub(crate) fn unexpected(reply: &Reply) -> CallError {
        CallError::Other(format!("unexpected answer: {reply:?}"))
    }
}

/// Carries requests to voters.
pub trait Network: Send + Sync + 'static {
    /// Passes the request to [`Voter::answer`](crate::Voter::answer) of the named voter, and
    /// returns its answer. Fails if the voter cannot be reached. The caller applies its own
    /// timeout.
    fn call(
        &self,
        voter: &str,
        request: Vec<u8>,
    ) -> impl Future<Output = io::Result<Vec<u8>>> + Send;
}

/// Calls voters, and remembers which of them do not answer, and why.
#[derive(Debug)]
pub(crate) struct Peers<N> {
    network: N,
    pub(crate) heartbeat: Duration,
    outcomes: Mutex<BTreeMap<String, Outcome>>,
}

/// How the latest call to a voter has ended.
#[derive(Debug)]
struct Outcome {
    /// How long the answer took, or why there was none.
    result: Result<Duration, CallError>,
    /// Errors of calls that have started before this time are out of date.
    known_at: Instant,
}

impl<N: Network> Peers<N> {
    pub(crate) fn new(network: N, heartbeat: Duration) -> Peers<N> {
        Peers { network, heartbeat, outcomes: Mutex::default() }
    }

    /// The timeout of a call between voters. A caller that cannot wait as long makes another call
    /// beside it.
    pub(crate) fn call_limit(&self) -> Duration {
        self.heartbeat * CALL_HEARTBEATS
    }

    /// The time between two calls to a voter that owes this many answers. A dead voter then holds
    /// at most 30 connections.
    pub(crate) fn pause(&self, unanswered: usize) -> Duration {
        self.heartbeat / 2 * u32::try_from(unanswered.saturating_sub(1)).unwrap_or(u32::MAX)
    }

    pub(crate) async fn call(
        &self,
        voter: &str,
        request: &Request,
        limit: Duration,
    ) -> Result<Reply, CallError> {
        let begun = Instant::now();
        let mut call = pin!(self.call_untracked(voter, request, limit));
        let result = match timeout(self.heartbeat * SILENT_HEARTBEATS, &mut call).await {
            Ok(result) => result,
            Err(_) => {
                self.record(voter, begun, Some(CallError::Timeout));
                call.await
            }
        };
        self.record(voter, begun, result.as_ref().err().cloned());
        result
    }

    fn record(&self, voter: &str, begun: Instant, error: Option<CallError>) {
        let mut outcomes = self.outcomes();
        let outcome = match error {
            None => Outcome { result: Ok(begun.elapsed()), known_at: Instant::now() },
            Some(_) if outcomes.get(voter).is_some_and(|last| begun < last.known_at) => return,
            Some(error) => Outcome { result: Err(error), known_at: begun },
        };
        outcomes.insert(voter.to_owned(), outcome);
    }

    /// Calls a voter without recording whether it answered.
    pub(crate) async fn call_untracked(
        &self,
        voter: &str,
        request: &Request,
        limit: Duration,
    ) -> Result<Reply, CallError> {
        let request = serde_json::to_vec(request).map_err(CallError::other)?;
        let called = timeout(limit, self.network.call(voter, request)).await;
        let answer = called.map_err(|_| CallError::Timeout)?.map_err(CallError::other)?;
        match serde_json::from_slice(&answer) {
            Ok(Reply::Failed(reason)) => Err(CallError::from_reason(reason)),
            Ok(reply) => Ok(reply),
            Err(error) => Err(CallError::Other(format!("unreadable answer: {error}"))),
        }
    }

    /// The voters that did not answer the latest call, and why.
    pub(crate) fn silent(&self) -> BTreeMap<String, String> {
        let reason = |(voter, outcome): (&String, &Outcome)| {
            Some((voter.clone(), outcome.result.as_ref().err()?.to_string()))
        };
        self.outcomes().iter().filter_map(reason).collect()
    }

    /// The time of the slowest voter's latest answer.
    pub(crate) fn answer_time(&self) -> Duration {
        let outcomes = self.outcomes();
        outcomes.values().flat_map(|outcome| &outcome.result).max().copied().unwrap_or_default()
    }

    fn outcomes(&self) -> MutexGuard<'_, BTreeMap<String, Outcome>> {
        self.outcomes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Formats the silent voters, each with its reason.
pub(crate) fn format_silent(silent: &BTreeMap<String, String>) -> String {
    let reasons: Vec<_> = silent.iter().map(|(voter, why)| format!("{voter}: {why}")).collect();
    reasons.join("; ")
}
