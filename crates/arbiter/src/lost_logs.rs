//! Notices that a majority of the voters has lost its Raft logs, which the voters cannot repair.
//!
//! The remedy deletes data, so silence or an empty log is no evidence: a first start has both. A
//! voter gets a new id with each new directory. So it has lost its log if it answers with an id
//! that the remaining logs do not list as a voter.

use std::collections::BTreeSet;
use std::sync::{PoisonError, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::watch;

use crate::message::{Reply, Request};
use crate::network::{Network, Peers};
use crate::shared::SharedState;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// What a voter says about its log.
struct LogState {
    name: String,
    id: u64,
    is_empty: bool,
    /// The ids of the voters in this log.
    admitted: BTreeSet<u64>,
}

/// Updates [`SharedState::lost_logs`] until the voter is dropped. This is a task of its own, so
/// that waiting for silent voters delays no election.
///
/// While the voter takes part in a Raft cluster, the task sleeps until `absences` reports otherwise.
pub(crate) async fn watch<N: Network>(
    weak: Weak<SharedState<N>>,
    mut absences: watch::Receiver<()>,
) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let Some(voter) = weak.upgrade() else { return };
        let takes_part = voter.takes_part(voter.hears_leader().await.unwrap_or_default());
        let peers = voter.peers.clone();
        let names = voter.voters.names.clone();
        let own_name = voter.name.clone();
        // A stopped voter must close its file without waiting for the answers.
        drop(voter);

        let mut logs = if takes_part { Vec::new() } else { ask(&peers, &names, &own_name).await };

        let Some(voter) = weak.upgrade() else { return };
        let admitted = voter.admitted_ids();
        let is_empty = admitted.is_empty();
        logs.push(LogState { name: own_name, id: voter.id, is_empty, admitted });
        *voter.lost_logs.lock().unwrap_or_else(PoisonError::into_inner) =
            lost_majority(&logs, names.len());
        drop(voter);

        if takes_part && absences.changed().await.is_err() {
            return;
        }
    }
}

/// The logs of the other voters that answer.
async fn ask<N: Network>(peers: &Peers<N>, names: &[String], own_name: &str) -> Vec<LogState> {
    let hello = Request::Hello { voters: names.to_vec() };
    let calls = names.iter().filter(|name| *name != own_name).map(async |name| {
        match peers.call_untracked(name, &hello, ANSWER_TIMEOUT).await {
            Ok(Reply::Hello { id, is_new, admitted, .. }) => {
                Some(LogState { name: name.clone(), id, is_empty: is_new, admitted })
            }
            _ => None,
        }
    });
    join_all(calls).await.into_iter().flatten().collect()
}

/// The names of the voters that have lost their logs, if they are a majority of `voter_count`.
fn lost_majority(logs: &[LogState], voter_count: usize) -> Option<String> {
    let admitted: BTreeSet<u64> = logs.iter().flat_map(|log| &log.admitted).copied().collect();
    if admitted.is_empty() {
        return None;
    }

    // A voter that has received entries may have been admitted in a log that is not known here.
    let knows_all_logs = logs.len() == voter_count
        && logs.iter().all(|log| log.is_empty || !log.admitted.is_empty());
    let is_lost = |log: &&LogState| !admitted.contains(&log.id) && (log.is_empty || knows_all_logs);
    let mut lost: Vec<&str> = logs.iter().filter(is_lost).map(|log| log.name.as_str()).collect();
    lost.sort_unstable();
    (lost.len() > voter_count / 2).then(|| lost.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(name: &str, id: u64, admitted: &[u64]) -> LogState {
        let admitted: BTreeSet<u64> = admitted.iter().copied().collect();
        LogState { name: name.to_owned(), id, is_empty: admitted.is_empty(), admitted }
    }

    #[test]
    fn a_first_start_has_lost_nothing() {
        for first in [&[][..], &[1, 2, 3]] {
            let logs = [log("a", 1, first), log("b", 2, &[]), log("c", 3, &[])];
            assert_eq!(lost_majority(&logs, 3), None);
        }
    }

    #[test]
    fn a_learner_counts_only_if_no_log_can_have_admitted_it() {
        let without_voters = LogState { is_empty: false, ..log("a", 1, &[]) };
        for (first, expected) in [
            (Some(log("a", 1, &[1, 2, 3])), Some("b, c")),
            (Some(log("a", 1, &[1, 20, 3])), None),
            (Some(without_voters), None),
            (None, None),
        ] {
            let others = [log("b", 20, &[1, 2, 3]), log("c", 30, &[])];
            let logs: Vec<LogState> = first.into_iter().chain(others).collect();
            assert_eq!(lost_majority(&logs, 3).as_deref(), expected);
        }
    }
}
