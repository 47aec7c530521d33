//! Decides which requests may continue after their callers have given up.
//!
//! Finishing an abandoned request preserves its connection, which saves the next call a handshake,
//! but it holds a slot. That is worthwhile only while the member responds. Requests to silent
//! members and to stuck handlers would take the slots that calls to other members need.

use std::sync::Arc;

/// While a lane makes no progress at a stage, this many abandoned requests continue as probes, to
/// detect a recovery.
const PROBES_MAX: usize = 2;

/// What a request waits for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stage {
    Connection,
    Answer,
}

/// The progress of one lane at one stage.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The number of requests that have completed the stage.
    pub(crate) completed: u64,
    /// Each probe holds a clone.
    probes: Arc<()>,
}

impl Progress {
    /// Returns a permit for an abandoned request to continue, to be held until the stage ends.
    /// `completed` is the value of that counter when the request entered the stage.
    pub(crate) fn try_continue(&self, completed: u64) -> Option<Arc<()>> {
        if self.completed > completed {
            return Some(Arc::default());
        }
        (Arc::strong_count(&self.probes) <= PROBES_MAX).then(|| Arc::clone(&self.probes))
    }
}
