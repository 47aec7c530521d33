//! The jobs that the next owners of their keys wait for.

use std::sync::{Arc, Weak};

use headcount_state::Time;
use tokio::sync::Notify;

use super::task::Runner;
use crate::ownership::exchange::Holdings;
use crate::ownership::holder::Holder;
use crate::ownership::lock;
use crate::ownership::rounds::Permit;

/// Exists for as long as a job's work may go on. Its end wakes those who wait for the job.
pub(super) struct Presence(pub(super) Arc<Notify>);

impl Drop for Presence {
    fn drop(&mut self) {
        self.0.notify_waiters();
    }
}

#[derive(Default)]
pub(super) struct LostJobs {
    /// The list has every job whose key the permit with this number assigns elsewhere.
    pub(super) listed_for: Option<u64>,
    /// The list has every job that will ever run.
    pub(super) is_final: bool,
    /// Each with the time from which nobody waits for it.
    jobs: Vec<(Arc<str>, Weak<Presence>, Time)>,
}

impl LostJobs {
    pub(super) fn add(&mut self, key: &Arc<str>, presence: &Weak<Presence>, until: Time) {
        if self.jobs.len() == self.jobs.capacity() {
            self.jobs.retain(|(_, presence, _)| presence.strong_count() > 0);
        }
        self.jobs.push((Arc::clone(key), Weak::clone(presence), until));
    }
}

impl Holdings for Runner {
    fn holder(&self) -> &Holder {
        &self.holder
    }

    fn has_none(&self, is_owed: &dyn Fn(&Permit, &str) -> bool) -> bool {
        let (history, now) = (self.holder.read(), self.holder.shared.now());
        let LostJobs { listed_for, is_final, jobs } = &mut *lock(&self.lost);
        jobs.retain(|(_, presence, until)| presence.strong_count() > 0 && now < *until);
        (*is_final || *listed_for == Some(history.permit.number))
            && !jobs.iter().any(|(key, ..)| is_owed(&history.permit, key))
    }
}
