//! The Raft state machine: the lease holder and the ledger of each group.

use std::collections::{BTreeMap, btree_map};
use std::time::Duration;

use headcount_lead::ledger::{Account, Ledger};
use headcount_lead::{Candidate, GrantedSeat, Token};
use openraft::{CommittedLeaderId, Entry, EntryPayload, LogId, StoredMembership};
use serde::{Deserialize, Serialize};

use crate::runtime::Runtime;

openraft::declare_raft_types!(
    /// A voter's node id is chosen at random when its log is created, and `Node` is its name. So a
    /// voter that has lost its log is a new node to Raft.
    pub(crate) Types: D = Command, R = Option<Token>, Node = String, SnapshotData = State,
        AsyncRuntime = Runtime
);

/// A Raft term and its leader.
pub(crate) type LeaderId = CommittedLeaderId<u64>;

/// An entry of the log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    /// Grants a lease. Does nothing if the Raft term, the group's token or its ledger has changed
    /// since the decision: the Raft leader may have stalled before it appended this entry.
    Grant {
        group: String,
        holder: Candidate,
        lease: Duration,
        replaces: Option<Token>,
        decided_by: LeaderId,
        /// The time of the decision, by the Raft leader's clock.
        unix_ms: u64,
        /// `None` if the group has no stored ledger.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ledger: Option<Ledger>,
    },
    /// Removes a seat, if it still has this token.
    Release { group: String, token: Token },
    /// Replaces a group's ledger and seat, on the same conditions as `Grant`.
    Keep { group: String, account: Account, replaces: Option<Token>, decided_by: LeaderId },
}

/// The state after all entries up to `applied`. It is also the snapshot.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) applied: Option<LogId<u64>>,
    pub(crate) membership: StoredMembership<u64, String>,
    pub(crate) seats: BTreeMap<String, GrantedSeat>,
    /// The last holder of each group whose lease was released, until the next grant.
    pub(crate) given_back: BTreeMap<String, Candidate>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) ledgers: BTreeMap<String, Ledger>,
    last_token: LastToken,
}

/// Stored snapshots have both forms. The second form makes a voter that knows no ledgers refuse the
/// snapshot, instead of granting seats that they forbid.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum LastToken {
    Plain(u64),
    WithLedgers { token: u64 },
}

impl Default for LastToken {
    fn default() -> LastToken {
        LastToken::Plain(0)
    }
}

impl LastToken {
    fn number(&mut self) -> &mut u64 {
        let (LastToken::Plain(token) | LastToken::WithLedgers { token }) = self;
        token
    }
}

impl State {
    pub(crate) fn account(&self, group: &str) -> Account {
        Account::new(
            self.seats.get(group).cloned(),
            self.ledgers.get(group).cloned().unwrap_or_default(),
        )
    }

    /// Applies the next entry. Returns the token if it grants a seat.
    pub(crate) fn apply(&mut self, entry: Entry<Types>) -> Option<Token> {
        self.applied = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => None,
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership);
                None
            }
            EntryPayload::Normal(command) => self.run(entry.log_id.leader_id, command),
        }
    }

    fn run(&mut self, leader: LeaderId, command: Command) -> Option<Token> {
        match command {
            Command::Grant { group, holder, lease, replaces, decided_by, unix_ms, ledger } => {
                let next = ledger.clone().unwrap_or_default();
                if !self.account(&group).admits(replaces, &next) || leader != decided_by {
                    return None;
                }
                // Tokens start from the clock, so that they grow even if all voters have lost their
                // logs.
                let last = self.last_token.number();
                *last = last.saturating_add(1).max(unix_ms);
                let token = Token(*last);
                self.ledgers.extend(ledger.map(|ledger| (group.clone(), ledger)));
                self.given_back.remove(&group);
                self.seats.insert(group, GrantedSeat { holder, token, lease });
                Some(token)
            }
            Command::Keep { group, account, replaces, decided_by } => {
                if self.account(&group).admits(replaces, &account.ledger) && leader == decided_by {
                    match account.seat {
                        Some(seat) => self.seats.insert(group.clone(), seat),
                        None => self.seats.remove(&group),
                    };
                    self.ledgers.insert(group, account.ledger);
                    self.last_token = LastToken::WithLedgers { token: *self.last_token.number() };
                }
                None
            }
            Command::Release { group, token } => {
                if let btree_map::Entry::Occupied(seat) = self.seats.entry(group)
                    && seat.get().token == token
                {
                    let (group, seat) = seat.remove_entry();
                    self.given_back.insert(group, seat.holder);
                }
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_000;

    fn leader(term: u64) -> LeaderId {
        LeaderId::new(term, 1)
    }

    fn grant(name: &str, replaces: Option<Token>, decided_by: LeaderId, unix_ms: u64) -> Command {
        let holder = Candidate { name: name.to_owned(), term: 1 };
        let (group, lease) = ("g".to_owned(), Duration::from_secs(1));
        Command::Grant { group, holder, lease, replaces, decided_by, unix_ms, ledger: None }
    }

    #[test]
    fn a_grant_applies_only_if_the_lease_and_the_raft_leader_are_unchanged() {
        let mut state = State::default();
        let first = state.run(leader(1), grant("a", None, leader(1), NOW));
        assert_eq!(first, Some(Token(NOW)));
        assert_eq!(state.run(leader(1), grant("b", None, leader(1), NOW)), None, "a was faster");
        assert_eq!(state.run(leader(2), grant("b", first, leader(1), NOW)), None, "decided before");
        assert_eq!(state.seats["g"].holder.name, "a");
        let second = state.run(leader(2), grant("b", first, leader(2), NOW - 500));
        assert_eq!(second, Some(Token(NOW + 1)), "tokens grow, also if a clock goes back");
        state.run(leader(2), Command::Release { group: "g".to_owned(), token: Token(NOW) });
        assert_eq!(state.seats["g"].holder.name, "b", "the token is an old one");
    }
}
