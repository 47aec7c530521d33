//! Rejoin back-off: a node whose link is lossy does not refute its failure until the link is good.
//!
//! ```text
//!   failed for its link, and its own pings get lost too ──> waits until half of them are answered for 10 to 50 s
//!   failed, and no member reaches it (inbound.rs) ────────> waits until a ping arrives
//!   failed for any other reason ──────────────────────────> refutes at once; damping.rs counts the outage
//! ```
//! While it waits it pings the members in turn, at least twice a period, and neither observes nor
//! accuses.
//!
//! A lossy member that rejoined at once would fail again. Its link counts as lossy if it loses more
//! than a fifth of its own pings. The link must then be good for 10 s, or for up to 50 s after
//! repeated outages. The node waits at most 30 minutes, or ten minutes if no member reaches it.
//! `Event::BackingOff` and an agent's `/readyz` report the wait.
//!
//! # Rules
//! - A member that failed for its link waits until the link is good, and longer after each outage.
//!   It pings all members in turn.
//!   - Why: It would fail again, and it gets no gossip.
//!   - Test: `gray-link-out`, `flip-flop-2-of-100`, `death-during-back-off-without-tcp`.
//! - It waits only if it loses a fifth of its own pings.
//!   - Why: The verdict may be false.
//!   - Test: `a_broken_node_cannot_make_live_members_fail`.

use std::collections::VecDeque;
use std::time::Duration;

use headcount_state::{MemberId, Reason, Status, Time, Update};

use super::Rejoin;
use super::inbound::ask_for_pings;
use crate::detector::base::Base;
use crate::detector::conclusion::Conclusion;
use crate::detector::timing::OWN_LOSS_MAX;
use crate::lifecycle::LifeCycle;
use crate::shared::context::Context;
use crate::shared::pings::Observation;
use crate::timers::{Timer, Timers};

/// How long a lossy link must be good again. Each recent outage adds as much, because such a link
/// may come and go.
const GOOD_FOR: Duration = Duration::from_secs(10);

/// The longest wait of a node whose link stays bad.
const BAD_LINK_WAIT_MAX: Duration = Duration::from_secs(30 * 60);

/// The longest wait of a node that no member reaches.
const UNREACHED_WAIT_MAX: Duration = Duration::from_secs(10 * 60);

/// A link is good while at most half of this many latest pings were lost.
const PINGS: usize = 16;

/// A waiting node sends at least this many pings in a detection time. So it tries each of 100
/// members soon enough for the guarantee of completeness.
const PINGS_PER_DETECTION_TIME: u32 = 12;

/// The wait of this node.
#[derive(Clone, Debug)]
pub(super) struct Backoff {
    reason: Reason,
    /// How long the link must be good.
    good_for: Duration,
    /// When the wait ends even if the link stays bad.
    latest: Time,
    outcomes: VecDeque<bool>,
    good_since: Option<Time>,
    next_ping: Time,
    last_pinged: Option<MemberId>,
}

impl Backoff {
    pub(super) fn new(now: Time, reason: Reason, good_for: Duration) -> Backoff {
        let latest =
            now + if reason == Reason::Link { BAD_LINK_WAIT_MAX } else { UNREACHED_WAIT_MAX };
        let outcomes = VecDeque::new();
        Backoff {
            reason,
            good_for,
            latest,
            outcomes,
            good_since: None,
            next_ping: now,
            last_pinged: None,
        }
    }

    pub(super) fn reason(&self) -> Reason {
        self.reason
    }

    /// When the wait ends if the link stays as it is.
    pub(super) fn ends(&self) -> Time {
        self.good_since.map_or(self.latest, |since| (since + self.good_for).min(self.latest))
    }

    /// A ping that measures this node's own link was answered, or was not.
    pub(super) fn record(&mut self, now: Time, is_acked: bool) {
        self.outcomes.truncate(PINGS - 1);
        self.outcomes.push_front(is_acked);
        let lost = self.outcomes.iter().filter(|is_acked| !**is_acked).count();
        let is_good = lost * 2 <= self.outcomes.len() && self.outcomes.len() >= PINGS / 2;
        self.good_since = self.good_since.or(Some(now)).filter(|_| is_good);
    }

    /// Returns the member to ping now, and schedules the next ping.
    fn next_turn(&mut self, cx: &Context<'_>) -> Option<MemberId> {
        let interval = cx.config.detection_time / PINGS_PER_DETECTION_TIME;
        self.next_ping = cx.now + interval.min(cx.config.period / 2);

        // Members take turns. This node gets no gossip, so without TCP only its own pings can find
        // a dead host.
        let last = self.last_pinged.unwrap_or(cx.table.own_id());
        let next = cx.table.live_after(last).chain([last]).find(|id| cx.table.is_peer(*id));
        self.last_pinged = next;
        next
    }
}

impl LifeCycle for Option<Backoff> {
    fn set_timers(&self, timers: &mut Timers) {
        timers.set(Timer::Backoff, self.as_ref().map(|backoff| backoff.next_ping));
    }
}

impl Rejoin {
    /// This node hears a claim about its own name. Returns true if it must not refute the claim for
    /// now.
    pub(in crate::detector) fn withholds_refutation(
        &mut self,
        cx: &mut Context<'_>,
        base: &mut Base<'_>,
        update: &Update,
    ) -> bool {
        let claim = update.claim;
        let accuses = matches!(claim.status(), Status::Suspect | Status::Failed);
        let own = cx.table.get(claim.id).filter(|own| own.claim.life() == claim.life());
        let Some(own) = own.filter(|_| accuses && cx.has_observers() && cx.table.is_member())
        else {
            return false;
        };

        if self.accepts_accusation(base, update) {
            return true;
        }
        if claim.status() == Status::Suspect {
            return false;
        }

        let is_own_link_bad =
            update.evidence.is_some_and(|evidence| evidence.reason == Reason::Link)
                && base.own.loss_to_others(claim.id) > OWN_LOSS_MAX;
        if !is_own_link_bad {
            self.count_verdict(cx, base, update);
            return false;
        }

        // This node may have refuted a suspicion since, which would bring it back. So it declares
        // itself failed.
        let newer = if own.claim.version > claim.version { own.claim } else { claim };
        let claim = Update { claim: newer.with_status(Status::Failed), ..update.clone() };
        let wait = GOOD_FOR * (1 + self.damping.recent_outages(cx.now) as u32);
        base.conclude(Conclusion::BackOff { claim, reason: Reason::Link, wait });
        true
    }

    /// The next ping of a node that waits, or the end of its wait.
    pub(in crate::detector) fn backoff_due(&mut self, cx: &mut Context<'_>, base: &mut Base<'_>) {
        let Some(backoff) = &mut self.backoff else { return };
        let is_unreached = self.inbound.is_unreached() && cx.now < backoff.latest;
        if cx.now >= backoff.ends() && !is_unreached {
            self.count_outage(cx, base);
            return base.conclude(Conclusion::Rejoin);
        }

        let next = backoff.next_turn(cx);
        if is_unreached {
            ask_for_pings(cx, base.timing, 1);
        }
        if let Some(id) = next {
            base.ping_subject(cx, id, Observation::Rejoin);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_begins_again_if_the_link_turns_bad_and_lasts_at_most_thirty_minutes() {
        let at = |secs: u64| Time::from_millis(secs * 1_000);
        let mut backoff = Backoff::new(at(0), Reason::Link, GOOD_FOR);
        let mut ends_after = |pings_at_secs: std::ops::Range<u64>, is_acked| {
            pings_at_secs.for_each(|secs| backoff.record(at(secs), is_acked));
            backoff.ends()
        };
        assert_eq!(ends_after(0..8, true), at(17));
        assert_eq!(ends_after(8..16, false), at(17), "half of the pings were answered");
        assert_eq!(ends_after(16..17, false), at(1_800));
        assert_eq!(ends_after(1_788..1_796, true), at(1_800));
    }
}
