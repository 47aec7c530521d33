//! Calls to voters.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::message::{Reply, Request};

/// The prefix of the error for an unknown request, in all releases.
pub(crate) const UNREADABLE: &str = "unreadable request";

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

/// Calls voters, and remembers which of them did not answer the last call, and why.
#[derive(Debug)]
pub(crate) struct Peers<N> {
    network: N,
    /// The configured minimum heartbeat.
    pub(crate) heartbeat: Duration,
    silent: Mutex<BTreeMap<String, String>>,
}

impl<N: Network> Peers<N> {
    pub(crate) fn new(network: N, heartbeat: Duration) -> Peers<N> {
        Peers { network, heartbeat, silent: Mutex::default() }
    }

    pub(crate) async fn call(
        &self,
        voter: &str,
        request: &Request,
        limit: Duration,
    ) -> Result<Reply, CallError> {
        let result = self.call_untracked(voter, request, limit).await;
        match &result {
            Ok(_) => self.silent().remove(voter),
            Err(error) => self.silent().insert(voter.to_owned(), error.to_string()),
        };
        result
    }

    /// Calls a voter without recording whether it answered.
    pub(crate) async fn call_untracked(
        &self,
        voter: &str,
        request: &Request,
        limit: Duration,
    ) -> Result<Reply, CallError> {
        let request = serde_json::to_vec(request).map_err(CallError::other)?;
        let called = tokio::time::timeout(limit, self.network.call(voter, request)).await;
        let answer = called.map_err(|_| CallError::Timeout)?.map_err(CallError::other)?;
        match serde_json::from_slice(&answer) {
            Ok(Reply::Failed(reason)) => Err(CallError::from_reason(reason)),
            Ok(reply) => Ok(reply),
            Err(error) => Err(CallError::Other(format!("unreadable answer: {error}"))),
        }
    }

    /// The voters that did not answer the last call, and why.
    pub(crate) fn silent(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.silent.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Formats the silent voters, each with its reason.
pub(crate) fn format_silent(silent: &BTreeMap<String, String>) -> String {
    let reasons: Vec<_> = silent.iter().map(|(voter, why)| format!("{voter}: {why}")).collect();
    reasons.join("; ")
}
