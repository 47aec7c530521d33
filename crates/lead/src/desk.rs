//! How the first of several servers decides about claims, if their log has no leases of its own.
//!
//! The log says who was granted a seat with which token. The times of renewals are only in the memory of the server
//! that leads the others. The next one only needs to know when the last renewal can have been, and counts all leases
//! from then on.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::Time;
use serde::{Deserialize, Serialize};

use crate::arbiter::{Answer, Candidate, Claim, Token};

/// A granted seat, as the log of the servers has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seat {
    /// The leader.
    pub holder: Candidate,
    /// With which token.
    pub token: Token,
    /// For how long after each renewal.
    pub lease: Duration,
}

/// What to do with a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Answer this.
    Answer(Answer),
    /// Grant the seat in the log, if the group still has this seat there. Then decide about the claim again:
    /// somebody else may have been faster.
    Grant {
        /// The token of the last holder, whose lease is over.
        replaces: Option<Token>,
    },
}

/// When the seats were renewed. A server needs a new desk each time it begins to lead, also if it has led before.
///
/// Before each call, the server makes sure that it still leads the others, and that it knows all of the log.
#[derive(Clone, Debug)]
pub struct Desk {
    /// Leases that an earlier server granted are counted from then on.
    last_renewal: Time,
    leases: BTreeMap<String, Lease>,
}

#[derive(Clone, Copy, Debug)]
struct Lease {
    token: Token,
    renewed: Time,
    /// Somebody else is being granted the seat. Its holder must not renew it any more.
    is_over: bool,
}

impl Desk {
    /// The desk of a server that begins to lead the others. No earlier one may have renewed a lease after
    /// `last_renewal`, by this server's clock. In doubt, take the present.
    pub fn new(last_renewal: Time) -> Desk {
        Desk { last_renewal, leases: BTreeMap::new() }
    }

    /// Decides about a claim for a group that has this seat in the log.
    pub fn decide(&mut self, now: Time, claim: &Claim, seat: Option<&Seat>) -> Decision {
        let Some(seat) = seat else {
            // The lease of whoever gets the seat begins later.
            let nobody = Lease { token: Token(0), renewed: now, is_over: true };
            self.leases.insert(claim.group.clone(), nobody);
            return Decision::Grant { replaces: None };
        };
        let lease = self.lease(now, &claim.group, seat);
        let is_same = seat.holder == claim.candidate && claim.lease <= seat.lease;
        if is_same && !lease.is_over {
            lease.renewed = now;
            return Decision::Answer(Answer::Granted(seat.token));
        }
        let free_in = self.free_in(now, &claim.group, seat);
        if free_in.is_zero() {
            return Decision::Grant { replaces: Some(seat.token) };
        }
        let Seat { holder, token, .. } = seat.clone();
        Decision::Answer(Answer::Taken { holder, token, free_in })
    }

    /// The time left of a lease. Once this has returned zero, the holder cannot renew it.
    pub(crate) fn free_in(&mut self, now: Time, group: &str, seat: &Seat) -> Duration {
        let lease = self.lease(now, group, seat);
        let free_in = seat.lease.saturating_sub(now.since(lease.renewed));
        lease.is_over |= free_in.is_zero();
        free_in
    }

    /// Begins a lease anew, even if it was over. Only for a seat that the log keeps from all others.
    pub(crate) fn renew(&mut self, now: Time, group: &str, seat: &Seat) {
        self.leases
            .insert(group.to_owned(), Lease { token: seat.token, renewed: now, is_over: false });
    }

    fn lease(&mut self, now: Time, group: &str, seat: &Seat) -> &mut Lease {
        let granted = Lease { token: seat.token, renewed: now, is_over: false };
        let earlier = Lease { renewed: self.last_renewal, ..granted };
        let lease = self.leases.entry(group.to_owned()).or_insert(earlier);
        if lease.token != seat.token {
            *lease = granted;
        }
        lease
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(1);

    fn claim(name: &str) -> Claim {
        let candidate = Candidate { name: name.to_owned(), term: 1 };
        Claim { group: "g".to_owned(), candidate, lease: LEASE }
    }

    fn seat(name: &str, token: u64) -> Seat {
        Seat { holder: claim(name).candidate, token: Token(token), lease: LEASE }
    }

    fn at(ms: u64) -> Time {
        Time::from_millis(100_000 + ms)
    }

    #[test]
    fn a_seat_passes_on_a_full_lease_after_the_last_renewal() {
        let (mut desk, a, b) = (Desk::new(at(0)), claim("a"), claim("b"));
        assert_eq!(desk.decide(at(0), &a, None), Decision::Grant { replaces: None });
        let seat = seat("a", 5);
        let renewed = Decision::Answer(Answer::Granted(Token(5)));
        assert_eq!(desk.decide(at(10), &a, Some(&seat)), renewed);
        assert_eq!(desk.decide(at(500), &a, Some(&seat)), renewed);
        let Decision::Answer(Answer::Taken { free_in, .. }) =
            desk.decide(at(1_499), &b, Some(&seat))
        else {
            panic!("b must wait");
        };
        assert_eq!(free_in, Duration::from_millis(1));
        let replaces = Some(Token(5));
        assert_eq!(desk.decide(at(1_500), &b, Some(&seat)), Decision::Grant { replaces });
        assert_ne!(desk.decide(at(1_501), &a, Some(&seat)), renewed, "b may have the seat already");
    }

    #[test]
    fn a_new_first_server_counts_the_lease_from_the_last_renewal() {
        let (mut desk, b, seat) = (Desk::new(at(0)), claim("b"), seat("a", 5));
        for ms in [500, 999] {
            let decision = desk.decide(at(ms), &b, Some(&seat));
            assert!(matches!(decision, Decision::Answer(Answer::Taken { .. })), "{decision:?}");
        }
        assert!(matches!(desk.decide(at(1_000), &b, Some(&seat)), Decision::Grant { .. }));
    }

    #[test]
    fn nobody_renews_for_longer_than_was_granted() {
        let (mut desk, mut a, seat) = (Desk::new(at(0)), claim("a"), seat("a", 5));
        a.lease = LEASE * 2;
        let decision = desk.decide(at(0), &a, Some(&seat));
        assert!(matches!(decision, Decision::Answer(Answer::Taken { .. })), "{decision:?}");
    }
}
