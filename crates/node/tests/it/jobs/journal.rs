//! Records when each job began and was dropped.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use headcount::ownership::Job;
use tokio::time::Instant;

use super::{Outcome, forever};

#[derive(Clone, Debug)]
pub(super) struct Run {
    pub(super) member: &'static str,
    pub(super) key: String,
    pub(super) value: Vec<u8>,
    pub(super) began: Instant,
    pub(super) ended: Option<Instant>,
    pub(super) has_committed: bool,
}

#[derive(Clone, Default)]
pub(super) struct Journal(Arc<Mutex<Vec<Run>>>);

/// A run, which ends when this is dropped.
pub(super) struct OpenRun {
    journal: Journal,
    /// How many runs have begun before.
    pub(super) number: usize,
}

impl Journal {
    pub(super) fn open(&self, member: &'static str, job: &Job) -> OpenRun {
        let key = job.key().to_owned();
        let mut runs = self.lock();
        let value = job.value().to_vec();
        runs.push(Run {
            member,
            key,
            value,
            began: Instant::now(),
            ended: None,
            has_committed: false,
        });
        OpenRun { journal: self.clone(), number: runs.len() - 1 }
    }

    /// A job that is recorded, and never returns.
    pub(super) fn endless_job(&self, job: &Job) -> impl Future<Output = Outcome> + use<> {
        let run = self.open("a", job);
        async move {
            let _run = run;
            forever().await
        }
    }

    /// All runs, in the order of their starts.
    pub(super) fn runs(&self) -> Vec<Run> {
        self.lock().clone()
    }

    pub(super) fn starts(&self) -> usize {
        self.lock().len()
    }

    /// The key and the member of each job that runs, sorted.
    pub(super) fn running(&self) -> Vec<(String, &'static str)> {
        let open = self.runs().into_iter().filter(|run| run.ended.is_none());
        let mut running = Vec::from_iter(open.map(|run| (run.key, run.member)));
        running.sort();
        running
    }

    pub(super) fn ended_since(&self, since: Instant) -> Vec<Run> {
        self.runs().into_iter().filter(|run| run.ended >= Some(since)).collect()
    }

    /// Each run that has ended since then, with the run of its key that began next.
    fn handovers(&self, since: Instant) -> Vec<(Run, Run)> {
        let mut runs = self.runs();
        runs.sort_by(|one, other| one.key.cmp(&other.key));
        let pairs = runs.windows(2).map(|pair| (pair[0].clone(), pair[1].clone()));
        pairs.filter(|(old, new)| old.key == new.key && old.ended >= Some(since)).collect()
    }

    /// How often a job was dropped, although its key did not move to another member.
    pub(super) fn restarts_in_place(&self, since: Instant) -> usize {
        self.handovers(since).iter().filter(|(old, new)| old.member == new.member).count()
    }

    /// The longest time for which a key had two jobs.
    pub(super) fn longest_overlap(&self, since: Instant) -> Duration {
        let overlap = |(old, new): (Run, Run)| Some(old.ended? - new.began);
        self.handovers(since).into_iter().filter_map(overlap).max().unwrap_or_default()
    }

    /// The longest time in which no job ran at all.
    pub(super) fn longest_time_without_jobs(&self, since: Instant) -> Duration {
        let mut busy_until = since;
        let mut longest = Duration::ZERO;
        for run in self.runs() {
            longest = longest.max(run.began - busy_until);
            busy_until = busy_until.max(run.ended.unwrap_or_else(Instant::now));
        }
        longest
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Run>> {
        self.0.lock().expect("a lock")
    }
}

impl OpenRun {
    pub(super) fn commit(&self) {
        self.journal.lock()[self.number].has_committed = true;
    }
}

impl Drop for OpenRun {
    fn drop(&mut self) {
        self.journal.lock()[self.number].ended = Some(Instant::now());
    }
}
