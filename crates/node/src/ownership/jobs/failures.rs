//! The jobs that keep failing, as a problem of the node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::diagnosis::{Problem, ProblemKind, ProblemReporter};
use crate::published::JobCounts;

/// A job is failing after this many failures in a row.
const FAILURES_MIN: u32 = 3;

/// The problem names this many keys, each with at most [`KEY_CHARS_MAX`] characters.
const NAMED_KEYS_MAX: usize = 3;
const KEY_CHARS_MAX: usize = 64;

pub(super) struct Failures {
    streaks: Mutex<Streaks>,
    reporter: ProblemReporter,
    counts: Arc<JobCounts>,
}

#[derive(Default)]
struct Streaks {
    /// The failures in a row of the keys that are not failing yet.
    short: BTreeMap<Arc<str>, u32>,
    failing: BTreeSet<Arc<str>>,
}

impl Failures {
    pub(super) fn new(reporter: ProblemReporter, counts: Arc<JobCounts>) -> Failures {
        Failures { streaks: Mutex::default(), reporter, counts }
    }

    pub(super) fn is_failing(&self, key: &str) -> bool {
        self.lock().failing.contains(key)
    }

    pub(super) fn add(&self, key: &Arc<str>) {
        let mut streaks = self.lock();
        if streaks.failing.contains(key) {
            return;
        }
        let failures = streaks.short.remove(key).unwrap_or_default() + 1;
        if failures < FAILURES_MIN {
            streaks.short.insert(Arc::clone(key), failures);
        } else {
            streaks.failing.insert(Arc::clone(key));
            self.counts.failing.fetch_add(1, Ordering::Relaxed);
            self.reporter.set(problem(&streaks.failing));
        }
    }

    /// The job has recovered, or has lost its key.
    pub(super) fn clear(&self, key: &str) {
        let mut streaks = self.lock();
        streaks.short.remove(key);
        if streaks.failing.remove(key) {
            self.counts.failing.fetch_sub(1, Ordering::Relaxed);
            self.reporter.set(problem(&streaks.failing));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Streaks> {
        self.streaks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Inspectors get this text, so it has no error of the application, which may hold a secret.
fn problem(failing: &BTreeSet<Arc<str>>) -> Option<Problem> {
    let subject = match failing.len() {
        0 => return None,
        1 => "1 job keeps".to_owned(),
        count => format!("{count} jobs keep"),
    };
    let quoted =
        |key: &Arc<str>| format!("{:?}", String::from_iter(key.chars().take(KEY_CHARS_MAX)));
    let keys = Vec::from_iter(failing.iter().take(NAMED_KEYS_MAX).map(quoted)).join(", ");
    let more = if failing.len() > NAMED_KEYS_MAX { " and more" } else { "" };
    let message = format!("{subject} failing: {keys}{more}");
    Some(ProblemKind::JobsFailing.public(message, "this node's log has the errors"))
}
