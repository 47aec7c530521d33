//! The number, errors and durations of calls, by service.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use headcount_wire::CallFailure;
use tokio::time::Instant;

use crate::base::error::{CallError, NodeError};

/// The name under which the services without a name of their own are counted.
const OTHER_SERVICES: &str = "(other)";

/// At most this many services are counted by name.
const SERVICES_MAX: usize = 64;

/// Once this many names are in use, an outgoing call adds a name only if a handler has answered
/// it. So wrong names leave room for the services that exist.
const UNPROVEN_SERVICES_MAX: usize = SERVICES_MAX / 2;

const NAME_BYTES_MAX: usize = 128;

/// The upper bounds of the histogram's buckets. A last bucket has the longer calls.
pub(crate) const BOUNDS_US: [u64; 14] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 1_000_000,
    2_500_000, 10_000_000,
];

/// Why a call has no reply from its handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorKind {
    Failed,
    Panicked,
    UnknownService,
    Cancelled,
    Overloaded,
    NotDelivered,
    NoAnswer,
}

/// The calls of one direction.
#[derive(Debug, Default)]
pub(crate) struct CallCounts {
    by_service: Mutex<BTreeMap<Box<str>, Counts>>,
}

/// The calls to one service that have ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) buckets: [u64; BOUNDS_US.len() + 1],
    pub(crate) total_time: Duration,
    /// Indexed by [`ErrorKind`].
    pub(crate) errors: [u64; ErrorKind::NoAnswer as usize + 1],
}

/// A running call. It is counted when this is dropped, as cancelled unless it has ended.
#[derive(Debug)]
pub(crate) struct CountedCall<'a> {
    counts: &'a CallCounts,
    service: &'a str,
    began: Instant,
    /// A new service is counted by name only while fewer names than this are in use.
    names_max: usize,
    error: Option<ErrorKind>,
}

impl CallCounts {
    /// Begins a call of this node.
    pub(crate) fn begin_outgoing<'a>(&'a self, service: &'a str) -> CountedCall<'a> {
        self.begin(service, UNPROVEN_SERVICES_MAX)
    }

    /// Begins a call to this node. Only a service that it serves gets a name, so callers cannot
    /// create names.
    pub(crate) fn begin_incoming<'a>(
        &'a self,
        service: &'a str,
        is_served: bool,
    ) -> CountedCall<'a> {
        self.begin(service, if is_served { SERVICES_MAX } else { 0 })
    }

    #[cfg(feature = "metrics")]
    pub(crate) fn by_service(&self) -> BTreeMap<Box<str>, Counts> {
        self.lock().clone()
    }

    fn begin<'a>(&'a self, service: &'a str, names_max: usize) -> CountedCall<'a> {
        let error = Some(ErrorKind::Cancelled);
        CountedCall { counts: self, service, began: Instant::now(), names_max, error }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Box<str>, Counts>> {
        // No code panics while it holds the lock.
        self.by_service.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CountedCall<'_> {
    pub(crate) fn end(mut self, error: Option<impl Into<ErrorKind>>) {
        self.error = error.map(Into::into);
        if matches!(self.error, None | Some(ErrorKind::Failed | ErrorKind::Panicked)) {
            self.names_max = SERVICES_MAX;
        }
    }
}

impl Drop for CountedCall<'_> {
    fn drop(&mut self) {
        let time = self.began.elapsed();
        let mut all = self.counts.lock();
        if let Some(counts) = all.get_mut(self.service) {
            return counts.record(time, self.error);
        }
        let names = all.len() - usize::from(all.contains_key(OTHER_SERVICES));
        let has_name = names < self.names_max && (1..=NAME_BYTES_MAX).contains(&self.service.len());
        let name = if has_name { self.service } else { OTHER_SERVICES };
        all.entry(name.into()).or_default().record(time, self.error);
    }
}

impl Counts {
    fn record(&mut self, time: Duration, error: Option<ErrorKind>) {
        self.buckets[BOUNDS_US.partition_point(|bound| Duration::from_micros(*bound) < time)] += 1;
        self.total_time = self.total_time.saturating_add(time);
        if let Some(error) = error {
            self.errors[error as usize] += 1;
        }
    }
}

impl From<&CallFailure> for ErrorKind {
    fn from(failure: &CallFailure) -> ErrorKind {
        match failure {
            CallFailure::UnknownService => ErrorKind::UnknownService,
            CallFailure::Panicked => ErrorKind::Panicked,
            _ => ErrorKind::Failed,
        }
    }
}

impl From<&CallError> for ErrorKind {
    fn from(error: &CallError) -> ErrorKind {
        match error {
            CallError::Service { failure, .. } => failure.into(),
            CallError::Overloaded { .. } => ErrorKind::Overloaded,
            CallError::Node(NodeError::Stopped) => ErrorKind::Cancelled,
            _ if error.may_have_run() => ErrorKind::NoAnswer,
            _ => ErrorKind::NotDelivered,
        }
    }
}
