//! What an arbiter keeps for a group beside its seat: values, a pause, and how far the copies of its data are.
//!
//! Candidates send a [`Report`] again and again, and act on the [`Advice`]. Operators and scripts give an [`Order`].
//! The [`Clerk`] decides about both, and about claims, without I/O.
//!
//! # Why no acknowledged write is lost
//!
//! Of n hosts, the leader and [`Rule::sync`] others have each acknowledged write. So any n - sync hosts include one.
//!
//! 1. The log says that the seat is vacant. The last leader can never renew it.
//! 2. A host learns that, stops receiving from the last leader, and only then tells its position: it is *sealed*.
//! 3. The next leader is at least as far as n - sync sealed hosts. The other hosts are too few to acknowledge more.
//! 4. It begins a timeline that nobody has had, so that its writes rank above all that an earlier leader left behind.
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

/// An arbiter that keeps a [`Ledger`] for each group. All requests may be repeated, and may take effect late.
pub trait Keeper: Send + Sync + 'static {
    /// Tells how a candidate is, and asks what it should do. Send one at a time.
    fn report(
        &self,
        group: &str,
        report: &Report,
    ) -> impl Future<Output = Result<Advice, ArbiterError>> + Send;

    /// Carries out an order, and returns what holds after it.
    fn order(
        &self,
        group: &str,
        order: &Order,
    ) -> impl Future<Output = Result<Status, ArbiterError>> + Send;
}

/// What the log of the servers has for a group, beside its seat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ledger {
    /// Grows with each change. A group with 0 has nothing in the log that the first release cannot read.
    version: u64,
    values: BTreeMap<String, String>,
    pause: Pause,
    /// Grows with each order that begins or ends a pause.
    pause_id: u64,
    /// That of the last leader, since that decides which hosts have its writes.
    rule: Option<Rule>,
    last_leader: Option<String>,
    /// Grows with each grant, and so names the vacancy after it.
    round: u64,
    /// The highest that a leader has had or was told to begin.
    timeline: u64,
    /// Where the last leader was, for [`Rule::max_lag`].
    mark: Position,
    /// No host but the first leader has ever told a position. Others cannot copy the data unless it leads.
    is_only_copy: bool,
    /// The first seat is granted, but its holder may not have heard that. If it lapses, the group is still new.
    is_founding: bool,
    /// Holds until the next grant.
    accepts_loss: bool,
    /// The ids of the latest orders, oldest first: see [`Clerk::order_once`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    orders: Vec<u64>,
}

impl Ledger {
    /// Whether the log has it.
    pub fn is_kept(&self) -> bool {
        self.version > 0
    }

    /// Whether the first leader is still to be found. Until then, nobody touches the group's services.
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
    /// The holder may still lead without a lease. The seat stays with it until it confirms the end.
    Ending,
}

/// The seat and the ledger of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Account {
    /// `None` while it is vacant.
    pub seat: Option<Seat>,
    /// All else.
    pub ledger: Ledger,
}

impl Account {
    /// What the log has for a group.
    pub fn new(seat: Option<Seat>, ledger: Ledger) -> Account {
        Account { seat, ledger }
    }

    /// The token of the seat.
    pub fn token(&self) -> Option<Token> {
        self.seat.as_ref().map(|seat| seat.token)
    }

    /// Whether a [`Step`] that leads to this ledger, decided while the seat had this token, still applies.
    pub fn admits(&self, token: Option<Token>, next: &Ledger) -> bool {
        let is_next = next.version.checked_sub(1) == Some(self.ledger.version);
        self.token() == token && (is_next || !next.is_kept() && !self.ledger.is_kept())
    }
}
