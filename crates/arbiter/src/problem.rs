//! What is wrong with the voters.

use std::mem::discriminant;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// What is wrong with the voters.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum VoterProblem {
    /// This voter cannot reach a majority.
    #[error(
        "no majority of the voters answers, so nobody can become leader ({0}); start them, and check the network \
         between them"
    )]
    NoMajority(String),
    /// The network or the disks are too slow for this lease.
    #[error(
        "the voters are far from each other or have slow disks, so a lease of {lease:?} may end when one of them fails; \
         use leases of {least:?} or more, or other voters"
    )]
    ShortLease {
        /// The group with the shortest lease.
        group: String,
        /// Its lease.
        lease: Duration,
        /// The shortest lease that outlasts the failure of a voter.
        least: Duration,
    },
    /// This voter leads a majority, and does not reach the others.
    #[error(
        "not all voters answer, so fewer of them may fail ({0}); start them as voters with the same list, and check \
         the network between them"
    )]
    Silent(String),
    /// This voter has ended, usually because it cannot write to its disk.
    #[error("this voter has stopped ({0}); check its disk, and restart it")]
    Stopped(String),
    /// This voter has no Raft log yet, and these voters do not answer. A new log needs all of them.
    #[error(
        "this voter has no Raft log yet, and the first start needs all voters, not only a majority ({0}); start all of \
         them with the same list, and check the network between them"
    )]
    NoLog(String),
}

/// The problem that a voter has at present.
#[derive(Debug, Default)]
pub(crate) struct CurrentProblem(Mutex<Option<VoterProblem>>);

impl CurrentProblem {
    pub(crate) fn get(&self) -> Option<VoterProblem> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Logs the problem if it is of another kind than the last.
    pub(crate) fn set(&self, problem: Option<VoterProblem>) {
        let mut current = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(new) = &problem
            && current.as_ref().map(discriminant) != Some(discriminant(new))
        {
            tracing::event!(tracing::Level::WARN, problem = %"voters", "{new}");
        }
        *current = problem;
    }
}
