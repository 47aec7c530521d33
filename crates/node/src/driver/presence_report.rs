//! Tells the log and the problems where this node stands.

use crate::presence::Snapshot;
use crate::problem::{Problem, ProblemKind, ProblemReporter};

#[derive(Debug)]
pub(super) struct PresenceReport {
    reporter: ProblemReporter,
}

impl PresenceReport {
    pub(super) fn new(reporter: ProblemReporter) -> PresenceReport {
        PresenceReport { reporter }
    }

    pub(super) fn update(&self, presence: &Snapshot) {
        let message = "no peer of the last run answers, and there are no other seeds, so this node is a cluster of \
                       one until they do";
        let remedy = "start them, or stop this node and delete its state file if they are gone";
        let problem = || Problem::public(ProblemKind::OldPeersSilent, message, remedy);
        self.reporter.set(presence.misses_saved_peers().then(problem));
    }
}
