//! Counters that show a doubt or a lost majority even after it has ended. The driver raises each
//! counter before it publishes that end.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::presence::doubt::Doubt;

#[derive(Debug, Default)]
pub(crate) struct Lapses {
    alone_starts: AtomicU64,
    alone_ends: AtomicU64,
    other_doubt: AtomicU64,
    no_majority: AtomicU64,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct LapseCounts {
    /// How often the driver has found that [`Doubt::Alone`] has begun.
    pub(crate) alone_starts: u64,
    /// How often it has found that this doubt has ended.
    pub(crate) alone_ends: u64,
    /// Grows during any other doubt.
    pub(crate) other_doubt: u64,
    /// Grows while the node has no majority.
    pub(crate) no_majority: u64,
}

impl Lapses {
    /// Only the driver calls this.
    pub(crate) fn follow_doubt(&self, doubt: Option<Doubt>) {
        let counts = self.counts();
        let was_alone = counts.alone_starts > counts.alone_ends;
        let is_alone = matches!(doubt, Some(Doubt::Alone { .. }));
        if is_alone != was_alone {
            let counter = if is_alone { &self.alone_starts } else { &self.alone_ends };
            counter.fetch_add(1, Ordering::Release);
        }
        if doubt.is_some() && !is_alone {
            self.other_doubt.fetch_add(1, Ordering::Release);
        }
    }

    pub(crate) fn note_no_majority(&self) {
        self.no_majority.fetch_add(1, Ordering::Release);
    }

    pub(crate) fn counts(&self) -> LapseCounts {
        LapseCounts {
            alone_starts: self.alone_starts.load(Ordering::Acquire),
            alone_ends: self.alone_ends.load(Ordering::Acquire),
            other_doubt: self.other_doubt.load(Ordering::Acquire),
            no_majority: self.no_majority.load(Ordering::Acquire),
        }
    }
}
