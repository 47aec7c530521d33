//! Whether a voter has caught up with the Raft log since its start. Until then, a rolling restart
//! must stop no other voter.

use crate::network::Network;
use crate::problem::VoterProblem;
use crate::shared::SharedState;

impl<N: Network> SharedState<N> {
    /// What this voter still waits for. `AppendEntries` tells it the Raft leader's commit index.
    pub(crate) fn catching_up(&self) -> Option<String> {
        let metrics = self.running().raft.metrics().borrow().clone();
        if self.is_raft_leader() && metrics.millis_since_quorum_ack.is_some() {
            return None;
        }
        let Some(goal) = self.first_commit_index.get() else {
            // A rolling restart may be adding the voters, whose log begins only when the last of
            // them has started.
            let awaits_first_log = matches!(self.problem.get(), Some(VoterProblem::NoLog(_)));
            return (!awaits_first_log)
                .then(|| "its voter has not heard from a Raft leader".to_owned());
        };
        let applied = metrics.last_applied.map(|entry| entry.index);
        if applied.is_none_or(|applied| applied < *goal) {
            let applied = applied.unwrap_or_default();
            return Some(format!("its voter has the Raft log up to entry {applied} of {goal}"));
        }
        // A voter that has lost its disk gets the log first. It counts once the change of the
        // membership has ended.
        let configurations = metrics.membership_config.membership().get_joint_config();
        let is_admitted = configurations.iter().all(|voters| voters.contains(&self.id));
        (!is_admitted).then(|| "the other voters have not admitted its voter yet".to_owned())
    }
}
