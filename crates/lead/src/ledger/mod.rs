//! What an arbiter keeps for a group besides its lease: values, maintenance mode (*pause*) and
//! replication positions.
//!
//! Candidates send a [`Report`] periodically, and act on the [`Advice`]. Operators and scripts send
//! an [`Order`]. The [`Clerk`] decides reports, orders and claims, without I/O.
//!
//! # Why no acknowledged write is lost
//!
//! Every acknowledged write is on the leader and on [`Rule::sync`] other hosts. So among any n -
//! sync of the n hosts, at least one has the write.
//!
//! 1. The log records that the seat is vacant. From then on, the last leader cannot renew its
//!    lease.
//! 2. A host learns of the vacancy, stops replicating, and only then reports its position: the host
//!    is *sealed*.
//! 3. The next leader is at least as up to date as n - sync sealed hosts. The remaining hosts are
//!    too few to acknowledge another write.
//! 4. The new leader starts an unused timeline, so that its writes rank above all that an earlier
//!    leader left behind.
//!
//! This is the election restriction of Raft (section 5.4.1), with timelines for terms.

mod clerk;
mod hosts;
mod messages;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::arbiter::{ArbiterError, Token};
use crate::desk::Seat;
pub use clerk::{Clerk, Step};
pub use messages::{Advice, Lag, Member, Obstacle, Order, Outlook, Position, Report, Rule, Status};

/// An arbiter that keeps a [`Ledger`] for each group. All requests may be repeated, and may take
/// effect late.
pub trait Keeper: Send + Sync + 'static {
    /// Reports a candidate's state, and returns what the candidate should do. Send one report at a
    /// time.
    fn report(
        &self,
        group: &str,
        report: &Report,
    ) -> impl Future<Output = Result<Advice, ArbiterError>> + Send;

    /// Carries out an order, and returns the resulting status.
    fn order(
        &self,
        group: &str,
        order: &Order,
    ) -> impl Future<Output = Result<Status, ArbiterError>> + Send;
}

/// The replicated state of a group, apart from its lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ledger {
    /// Increases with each change. At 0 the ledger is not stored, so a group that only has a lease
    /// takes less room.
    version: u64,
    values: BTreeMap<String, String>,
    pause: Pause,
    /// Grows with each order that begins or ends a pause.
    pause_id: u64,
    /// The holder has not reported since the pause began that its service is promoted. It may have
    /// demoted the service without releasing its lease. Release 0.3.0 ignores and drops this mark.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_pause_unconfirmed: bool,
    /// The replication settings of the current or last leader, which determine the hosts that have
    /// its writes.
    rule: Option<Rule>,
    last_leader: Option<String>,
    /// Increases with each grant, and so identifies the vacancy that follows the grant.
    round: u64,
    /// The highest timeline that a leader has reported or was told to start.
    timeline: u64,
    /// The leader's last recorded position, for [`Rule::lag_limit`].
    mark: Position,
    /// Only the first leader has ever reported a position. An election then needs no quorum of
    /// hosts, because the other hosts cannot copy the data until that host leads.
    is_only_copy: bool,
    /// The first lease is granted, but its holder has not confirmed it. If the lease expires, the
    /// group is still new.
    is_founding: bool,
    /// Set by [`Order::AcceptLoss`], and cleared by the next grant.
    accepts_loss: bool,
    /// The ids of the latest orders, oldest first: see [`Clerk::order_once`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    orders: Vec<u64>,
}

impl Ledger {
    /// Whether this ledger is stored in the log.
    pub fn is_kept(&self) -> bool {
        self.version > 0
    }

    /// Whether the group still waits for its first leader. Until then, no hook changes the group's
    /// services.
    fn is_new(&self) -> bool {
        self.rule.is_some()
            && (self.last_leader.is_none() || self.is_founding)
            && !self.accepts_loss
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Pause {
    #[default]
    Off,
    On,
    /// The holder may still be leading without renewals, so its lease cannot expire until it
    /// confirms the resume.
    Ending,
}

/// The seat and the ledger of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Account {
    /// `None` while the seat is vacant.
    pub seat: Option<Seat>,
    /// The rest of the group's state.
    pub ledger: Ledger,
}

impl Account {
    /// Combines a group's seat and ledger, as read from the log.
    pub fn new(seat: Option<Seat>, ledger: Ledger) -> Account {
        Account { seat, ledger }
    }

    /// The token of the seat.
    pub fn token(&self) -> Option<Token> {
        self.seat.as_ref().map(|seat| seat.token)
    }

    /// The compare-and-swap condition of a [`Step`]: the seat still has `token`, and `next` is the
    /// next version of the ledger, or neither ledger is stored.
    pub fn admits(&self, token: Option<Token>, next: &Ledger) -> bool {
        let is_next = next.version.checked_sub(1) == Some(self.ledger.version);
        self.token() == token && (is_next || !next.is_kept() && !self.ledger.is_kept())
    }
}
