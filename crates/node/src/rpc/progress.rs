//! Decides which requests may go on after their callers have given up.
//!
//! Such a request saves the next call a handshake, but holds a slot. That pays only while the member responds. Requests
//! to silent members and to stuck handlers would take the slots that calls to other members need.

use std::sync::Arc;

/// While a lane makes no progress at a stage, this many of its requests go on. They notice when the member responds.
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
    /// Permission to go on, to be held until the stage ends. `completed` is the count at which the request began it.
    pub(crate) fn try_go_on(&self, completed: u64) -> Option<Arc<()>> {
        if self.completed > completed {
            return Some(Arc::default());
        }
        (Arc::strong_count(&self.probes) <= PROBES_MAX).then(|| Arc::clone(&self.probes))
    }
}
