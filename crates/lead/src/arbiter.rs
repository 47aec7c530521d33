//! The interface of the lease service (*arbiter*), which grants a group's leadership to one
//! candidate at a time.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A member that competes for leadership.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Candidate {
    /// The member.
    pub name: String,
    /// A random id of this candidacy, unrelated to Raft terms. The candidate changes it after it
    /// loses or releases a lease, so that it never leads twice with the same token.
    pub term: u64,
}

/// A request to acquire or renew the lease of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The group.
    pub group: String,
    /// The candidate.
    pub candidate: Candidate,
    /// The duration of the lease. The candidate counts it from before it sent the claim, the
    /// arbiter from the grant.
    pub lease: Duration,
}

/// A fencing token. Each new leader of a group has a larger one. A resource that remembers the
/// largest it has seen can refuse requests of earlier leaders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Token(pub u64);

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The answer to a [`Claim`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The candidate holds the lease. Renewals return the same token.
    Granted(Token),
    /// The candidate still holds the lease, but is asked to release it. Arbiters never return this
    /// themselves.
    Resign,
    /// The lease is not available, usually because another candidate holds it.
    Taken {
        /// The present leader.
        holder: Candidate,
        /// Its token.
        token: Token,
        /// The lease ends after this time, unless the holder renews it.
        free_in: Duration,
    },
}

/// Why a request to an arbiter failed. The lease may have been granted nevertheless.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ArbiterError {
    /// No majority of its servers answers.
    #[error("no majority of the voters answers, so nobody can become leader: {0}")]
    NoMajority(String),
    /// It cannot be reached.
    #[error("the arbiter cannot be reached: {0}")]
    Unreachable(String),
    /// It refused the request.
    #[error("the arbiter refused: {0}")]
    Refused(String),
}

/// Shows the message, because `?` in `main` prints this form.
impl fmt::Debug for ArbiterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A lease service. It grants a group's lease only after the previous lease has expired or been
/// released.
///
/// All requests may be repeated, and may take effect late.
pub trait Arbiter: Send + Sync + 'static {
    /// Acquires or renews a lease. A renewal returns the same token.
    fn claim(&self, claim: &Claim) -> impl Future<Output = Result<Answer, ArbiterError>> + Send;

    /// Releases a lease before it expires. Only its holder may call this. Does nothing if the token
    /// is out of date.
    fn release(
        &self,
        group: &str,
        token: Token,
    ) -> impl Future<Output = Result<(), ArbiterError>> + Send;
}
