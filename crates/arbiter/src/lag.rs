//! Finds the followers that answer, but do not get the Raft leader's log.

use std::collections::BTreeMap;

use crate::network::Network;
use crate::shared::SharedState;

/// A follower lags if it lacks an entry that was committed at the previous check. It is behind
/// after this many such checks in a row, which are at least two heartbeats apart.
const BEHIND_CHECKS: u32 = 50;

/// For each follower that lags: the last committed entry at its previous check, and the number of
/// checks.
#[derive(Debug, Default)]
pub(crate) struct Lag(BTreeMap<String, (Option<u64>, u32)>);

impl Lag {
    /// Returns the followers that are behind. A check does not count for a silent follower.
    pub(crate) fn check<N: Network>(&mut self, voter: &SharedState<N>) -> Vec<String> {
        if !voter.is_raft_leader() {
            self.0.clear();
        }
        let committed = voter.running().raft.metrics().borrow().last_applied.map(|it| it.index);
        for follower in voter.answering_followers() {
            let (goal, checks) = self.0.remove(&follower.name).unwrap_or((committed, 0));
            if follower.matched < goal {
                self.0.insert(follower.name, (committed, checks.saturating_add(1)));
            }
        }
        let behind = self.0.iter().filter(|(_, (_, checks))| *checks >= BEHIND_CHECKS);
        behind.map(|(name, _)| name.clone()).collect()
    }
}
