//! Whether other members reach this node at the address that it advertises.
//!
//! ```text
//!   hears others, but none pings it ──> asks members for a ping, twice
//!   none comes, and it is accused   ──> not reached: does not refute, and waits until a ping comes
//! ```
//! The cause is a wrong address, address translation or a firewall. Each refutation would bring the
//! member back for some seconds, again and again.
//!
//! # Rules
//! - A node that no ping reaches does not refute.
//!   - Why: It would fail again.
//!   - Test: `a_node_with_a_wrong_address_fails_once_and_returns_when_the_address_works`.

use headcount_state::{Reason, Status, Time, Update};
use headcount_wire::{Body, Target};
use rand::RngExt;

use super::Rejoin;
use crate::detector::base::Base;
use crate::detector::conclusion::Conclusion;
use crate::detector::timing::Timing;
use crate::shared::context::Context;
use crate::shared::outbox::Outgoing;

/// A node that no member pings asks this many of them for a ping.
const ASKED_AT_ONCE: usize = 4;

/// If none comes after it has asked this many times, one period apart, no member reaches it.
const ASKED_TIMES: u32 = 2;

/// The pings of other members to this node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Inbound {
    /// Since when this node has heard others without a long break.
    hears_since: Time,
    /// When a member last pinged it.
    reached: Option<Time>,
    /// How many times it has asked for pings since.
    asked: u32,
    /// It was accused after that.
    unreached: bool,
}

impl Inbound {
    pub(super) fn new(now: Time) -> Inbound {
        Inbound { hears_since: now, reached: None, asked: 0, unreached: false }
    }

    /// Whether no member reaches this node, though it hears them.
    pub(super) fn is_unreached(&self) -> bool {
        self.unreached
    }

    /// Whether this node has asked members for pings in vain.
    pub(super) fn misses_pings(&self) -> bool {
        self.asked > ASKED_TIMES
    }

    /// Another member pinged this process at the address that the cluster knows.
    pub(super) fn reached(&mut self, now: Time) {
        self.reached = Some(now);
        self.asked = 0;
        self.unreached = false;
    }

    /// This node hears others again.
    pub(super) fn hears_again(&mut self, now: Time) {
        self.hears_since = now;
    }

    /// Once per period. True if this node must ask for pings.
    fn count_period(&mut self, now: Time, last_heard: Time, timing: &Timing) -> bool {
        let Inbound { hears_since, reached, asked, .. } = *self;
        let patience = match reached {
            Some(_) => timing.detection_time,
            None => timing.period,
        };
        let since = reached.map_or(hears_since, |reached| reached.max(hears_since));
        let hears = now.since(last_heard) <= timing.suppression();
        if !hears || now.since(since) < patience {
            self.asked = 0;
            return false;
        }
        self.asked = asked.saturating_add(1);
        true
    }
}

impl Rejoin {
    /// Once per period: asks for pings if none came although this node hears others.
    pub(in crate::detector) fn check_inbound(&mut self, cx: &mut Context<'_>, timing: &Timing) {
        if self.inbound.count_period(cx.now, cx.last_heard, timing) {
            ask_for_pings(cx, timing, ASKED_AT_ONCE);
        }
    }

    /// This node is accused. Returns true if the accusation is right because nobody reaches it.
    pub(super) fn accepts_accusation(&mut self, base: &mut Base<'_>, update: &Update) -> bool {
        if !self.inbound.unreached {
            if !self.inbound.misses_pings() {
                return false;
            }
            self.inbound.unreached = true;
            base.conclude(Conclusion::NotReached);
        }
        if update.claim.status() == Status::Failed {
            base.conclude(Conclusion::BackOff {
                claim: update.clone(),
                reason: Reason::Silent,
                wait: base.timing.period,
            });
        }
        true
    }
}

/// Asks random members to ping this node: first those that it heard lately. Others may be cut off
/// from it, and their silence would say nothing about its address.
pub(super) fn ask_for_pings(cx: &mut Context<'_>, timing: &Timing, members: usize) {
    let mut asked = Vec::new();
    cx.peers.sample(cx.rng, usize::MAX, &[], &mut asked);
    let lately = cx.now - timing.suppression();
    asked.sort_by_key(|id| cx.heartbeats.get(*id).is_none_or(|heard| heard.at < lately));
    asked.truncate(members);
    let target = Target::of(cx.table.own_id(), cx.table.own_life());
    for id in asked {
        let Some(address) = cx.table.peer_address(id) else { continue };
        let body = Body::PingReq { nonce: cx.rng.random(), target, want_nack: false };
        cx.send(Outgoing::new(address, Some(id), body));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::detector::records::Records;
    use crate::shared::fixture::{START, after, shared_state};

    #[test]
    fn a_node_that_no_ping_reaches_tries_again_after_ten_minutes() {
        let mut shared = shared_state(3);
        let timing = Timing::of(&shared.config);
        let mut records = Records::new(&shared.config);
        let mut rejoin = Rejoin::new(START);
        rejoin.inbound.unreached = true;
        rejoin.begin_backoff(START, Reason::Silent, timing.period);
        for (ms, expected) in [(599_999, &[][..]), (600_000, &[Conclusion::Rejoin])] {
            let mut base = Base {
                timing: &timing,
                records: &mut records,
                own: &Default::default(),
                subjects: &[],
                conclusions: &mut Vec::new(),
            };
            rejoin.backoff_due(&mut shared.at(after(ms)), &mut base);
            assert_eq!(base.conclusions, expected);
        }
    }
}
