//! What a candidate has learned about the logs of the other voters.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use openraft::LogId;
use tokio::time::Instant;

/// The last log entries of the voters that have answered this voter's requests for votes.
///
/// A voter with a longer log refuses its vote, so its agreement in a pre-vote does not count.
/// Otherwise this voter could interrupt each election of that voter with a higher term.
#[derive(Debug, Default)]
pub(crate) struct KnownLogs(Mutex<BTreeMap<u64, KnownLog>>);

#[derive(Debug)]
struct KnownLog {
    last: Option<LogId<u64>>,
    /// A log can be truncated, so two voters must not yield to each other for ever.
    until: Instant,
}

impl KnownLogs {
    pub(crate) fn record(&self, voter: u64, last: Option<LogId<u64>>, lifetime: Duration) {
        self.lock().insert(voter, KnownLog { last, until: Instant::now() + lifetime });
    }

    pub(crate) fn is_longer(&self, voter: u64, own: Option<LogId<u64>>) -> bool {
        self.lock().get(&voter).is_some_and(|log| log.last > own && Instant::now() < log.until)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, KnownLog>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
