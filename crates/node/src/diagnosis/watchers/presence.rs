//! Reports and logs the problem of a node that has no contact with its expected peers.

use std::net::SocketAddr;

use headcount_swim::Members;

use crate::diagnosis::{Problem, ProblemReporter, alone};
use crate::presence::Snapshot;

#[derive(Debug)]
pub(crate) struct PresenceReport {
    reporter: ProblemReporter,
    /// A session leaves the log to its agent.
    is_quiet: bool,
    is_agent: bool,
}

impl PresenceReport {
    pub(crate) fn new(reporter: ProblemReporter, is_quiet: bool, is_agent: bool) -> PresenceReport {
        PresenceReport { reporter, is_quiet, is_agent }
    }

    pub(crate) fn update(&self, presence: &Snapshot, members: &Members, address: SocketAddr) {
        let problem = alone::of(presence, members);
        if self.is_quiet {
            return self.reporter.set_without_log(problem);
        }
        // Only the log names the node. A client adds the flags with which it has reached the node.
        let for_log = |problem: &Problem| match &problem.remedy {
            Some(remedy) if !self.is_agent => {
                let with_node = |text: String, command: &str| {
                    let command = format!("`headcount {command} ");
                    text.replace(&command, &format!("{command}--node {address} "))
                };
                problem
                    .clone()
                    .with_remedy(["evict", "forget"].into_iter().fold(remedy.clone(), with_node))
            }
            _ => problem.clone(),
        };
        self.reporter.set_logging(problem, for_log);
    }
}
