//! Reports and logs the problem of a node that has no contact with its expected peers.

use headcount_swim::Members;

use crate::presence::Snapshot;
use crate::problem::{ProblemReporter, alone};

#[derive(Debug)]
pub(super) struct PresenceReport {
    reporter: ProblemReporter,
    /// A session leaves the log to its agent.
    is_quiet: bool,
}

impl PresenceReport {
    pub(super) fn new(reporter: ProblemReporter, is_quiet: bool) -> PresenceReport {
        PresenceReport { reporter, is_quiet }
    }

    pub(super) fn update(&self, presence: &Snapshot, members: &Members) {
        let problem = alone::of(presence, members);
        if self.is_quiet {
            self.reporter.set_without_log(problem)
        } else {
            self.reporter.set(problem)
        }
    }
}
