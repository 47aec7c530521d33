//! Leases on top of a replicated log: how the Raft leader decides claims.
//!
//! The log records each grant and its token. Renewals are kept only in the Raft leader's memory. A
//! new Raft leader needs only an upper bound on the time of the last renewal, and counts all leases
//! from that time.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::Time;
use serde::{Deserialize, Serialize};

use crate::arbiter::{Answer, Candidate, Claim, Token};

/// A granted lease, as the replicated log records it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seat {
    /// The leader.
    pub holder: Candidate,
    /// The leader's fencing token.
    pub token: Token,
    /// How long the lease lasts after each renewal.
    pub lease: Duration,
}

/// What to do with a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Answer this.
    Answer(Answer),
    /// Write a grant to the log, on the condition that the group's token is still `replaces`. Then
    /// decide the claim again, because a concurrent claim may have won.
    Grant {
        /// The token of the last holder, whose lease is over.
        replaces: Option<Token>,
    },
}

/// The Raft leader's table of lease renewals. A server needs a new desk for each term in which it
/// leads.
///
/// Before each call, the server must confirm that it is still the Raft leader and has applied all
/// committed entries. It must never pass an older grant after a newer one.
#[derive(Clone, Debug)]
pub struct Desk {
    /// Leases from earlier Raft terms count as renewed at this time.
    last_renewal: Time,
    leases: BTreeMap<String, Lease>,
}

#[derive(Clone, Copy, Debug)]
struct Lease {
    token: Token,
    renewed: Time,
    /// The lease was seen as expired. A grant to another candidate may be in flight, so the holder
    /// must not renew.
    is_expired: bool,
}

impl Desk {
    /// The desk of a new Raft leader. No earlier Raft leader may have renewed a lease after
    /// `last_renewal`, by this server's clock. The current time is always safe.
    pub fn new(last_renewal: Time) -> Desk {
        Desk { last_renewal, leases: BTreeMap::new() }
    }

    /// Decides a claim. `seat` is the group's current grant in the log.
    pub fn decide(&mut self, now: Time, claim: &Claim, seat: Option<&Seat>) -> Decision {
        let Some(seat) = seat else {
            // With this placeholder, the next grant counts from when it is first seen, not from
            // `last_renewal`.
            let nobody = Lease { token: Token(0), renewed: now, is_expired: true };
            self.leases.insert(claim.group.clone(), nobody);
            return Decision::Grant { replaces: None };
        };
        let lease = self.lease(now, &claim.group, seat);
        let is_same = seat.holder == claim.candidate && claim.lease <= seat.lease;
        if is_same && !lease.is_expired {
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

    /// The time until a lease expires. Once this has returned zero, the holder cannot renew it.
    pub(crate) fn free_in(&mut self, now: Time, group: &str, seat: &Seat) -> Duration {
        let lease = self.lease(now, group, seat);
        let free_in = seat.lease.saturating_sub(now.since(lease.renewed));
        lease.is_expired |= free_in.is_zero();
        free_in
    }

    /// Restarts a lease, even if it has expired. Safe only while the log rules out other grants, as
    /// during a pause.
    pub(crate) fn renew(&mut self, now: Time, group: &str, seat: &Seat) {
        self.leases
            .insert(group.to_owned(), Lease { token: seat.token, renewed: now, is_expired: false });
    }

    fn lease(&mut self, now: Time, group: &str, seat: &Seat) -> &mut Lease {
        let granted = Lease { token: seat.token, renewed: now, is_expired: false };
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
    use std::assert_matches;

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
    fn another_candidate_must_wait_a_full_lease_after_the_last_renewal() {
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
    fn a_new_raft_leader_counts_the_lease_from_the_last_renewal() {
        let (mut desk, b, seat) = (Desk::new(at(0)), claim("b"), seat("a", 5));
        for ms in [500, 999] {
            let decision = desk.decide(at(ms), &b, Some(&seat));
            assert_matches!(decision, Decision::Answer(Answer::Taken { .. }));
        }
        assert_matches!(desk.decide(at(1_000), &b, Some(&seat)), Decision::Grant { .. });
    }

    #[test]
    fn nobody_renews_for_longer_than_was_granted() {
        let (mut desk, mut a, seat) = (Desk::new(at(0)), claim("a"), seat("a", 5));
        a.lease = LEASE * 2;
        let decision = desk.decide(at(0), &a, Some(&seat));
        assert_matches!(decision, Decision::Answer(Answer::Taken { .. }));
    }
}
