//! Rejoin back-off: a node that was declared failed again and again waits before it rejoins.
//!
//! ```text
//!   failed, silent, once in 10 min         rejoins at once
//!   otherwise, 1.5 periods later           random members are asked: do two thirds answer?
//!     they do                              one member was wrong: rejoins at once, does not count
//!     they do not: they hold it as failed  waits, as follows
//!   failed, link                           until the link was good for 10 s
//!   failed n times in 10 min, n >= 2       until the link was good for 30 s * 4^(n-2), at most 10 min
//!   the link stays bad                     silent: at most 10 min; link: at most 30 min
//!   lost together with others, or by them  does not count: that was a partition
//!   failed, refused                        does not count: that was a firewall
//!   a tenth of all members is out already  rejoins at once: it helps nobody if many stay away
//! ```
//! A verdict counts although its suspicion was refuted already, since the refutation may have reached
//! nobody. The node then says itself that it has failed, so that the refutation does not bring it back.
//! While it waits it pings a random member twice a period, and neither observes nor accuses.

use std::collections::VecDeque;
use std::time::Duration;

use headcount_state::{ChangeKind, MemberId, Reason, Status, Time, Update, Version};
use headcount_wire::{Body, Target};
use rand::RngExt;

use super::timing::{
    BACKOFF_AFTER_LINK, BACKOFF_AFTER_SECOND, BACKOFF_FACTOR, BACKOFF_LINK_MAX, BACKOFF_MAX,
    BACKOFF_PINGS, BACKOFF_SHARE, PARTITION_MIN, PARTITION_TIMES, SUPPORT_ASKED,
};
use crate::config::BACKOFF_WINDOW;
use crate::detector::{Conclusion, FailureDetector};
use crate::ground::context::Context;
use crate::ground::outbox::Outgoing;
use crate::ground::pings::Purpose;
use crate::lifecycle::{LifeCycle, MemberChange};
use crate::timers::{Timer, Timers};

/// The most lost members that are remembered.
const LOST_MAX: usize = 64;

/// This node's own failures, and the wait after the last one.
#[derive(Clone, Debug, Default)]
pub(crate) struct RejoinBackoff {
    failures: VecDeque<Time>,
    /// Members that this node lost lately.
    lost: VecDeque<(Time, MemberId)>,
    accusation: Option<Accusation>,
    wait: Option<Wait>,
    /// The latest failure that was counted. Many members may report it.
    counted: Option<Version>,
}

/// This node was declared failed, and finds out how many members believe that.
#[derive(Clone, Debug)]
struct Accusation {
    claim: Update,
    /// This node refuted the suspicion before: it is back if anybody hears that.
    refuted: bool,
    reason: Reason,
    wait: Duration,
    nonce: u32,
    /// Members that were asked and have not answered; `None` until some are asked.
    asked: Option<Vec<MemberId>>,
    answered: usize,
    due: Time,
}

/// The back-off itself.
#[derive(Clone, Debug)]
struct Wait {
    reason: Reason,
    since: Time,
    /// How long the links must be good.
    good_for: Duration,
    longest: Duration,
    outcomes: VecDeque<bool>,
    good_since: Option<Time>,
    due: Time,
}

impl Wait {
    /// When it ends if the links stay as they are.
    fn ends(&self) -> Time {
        let latest = self.latest();
        self.good_since.map_or(latest, |since| (since + self.good_for).min(latest))
    }

    fn latest(&self) -> Time {
        self.since + self.longest
    }

    fn record(&mut self, now: Time, acked: bool) {
        if self.outcomes.len() == BACKOFF_PINGS {
            self.outcomes.pop_front();
        }
        self.outcomes.push_back(acked);
        let lost = self.outcomes.iter().filter(|acked| !**acked).count();
        if lost * 2 > self.outcomes.len() || self.outcomes.len() < BACKOFF_PINGS / 2 {
            self.good_since = None;
        } else if self.good_since.is_none() {
            self.good_since = Some(now);
        }
    }
}

impl RejoinBackoff {
    /// Whether this node was declared failed and has not rejoined. It accuses nobody meanwhile.
    pub(crate) fn is_waiting(&self) -> bool {
        self.wait.is_some() || self.accusation.is_some()
    }

    /// Why this node waits, and until when if its links stay as they are.
    pub(crate) fn reason(&self) -> Option<(Reason, Time)> {
        let wait = self.wait.as_ref()?;
        Some((wait.reason, wait.ends()))
    }

    /// Starts the wait.
    pub(crate) fn begin(&mut self, now: Time, reason: Reason, good_for: Duration) {
        let longest = if reason == Reason::Link { BACKOFF_LINK_MAX } else { BACKOFF_MAX };
        self.wait = Some(Wait {
            reason,
            since: now,
            good_for,
            longest: longest.max(good_for),
            outcomes: VecDeque::new(),
            good_since: None,
            due: now,
        });
    }

    /// Ends whatever this node waited for.
    pub(crate) fn end(&mut self) {
        self.wait = None;
        self.accusation = None;
    }

    /// A ping that measures this node's own links was answered, or was not.
    pub(crate) fn record(&mut self, now: Time, acked: bool) {
        if let Some(wait) = &mut self.wait {
            wait.record(now, acked);
        }
    }

    /// Counts a failure of this node. Returns how long its links must be good before it rejoins.
    fn wait_after(&mut self, now: Time, reason: Reason) -> Duration {
        while self.failures.front().is_some_and(|at| now.since(*at) > BACKOFF_WINDOW) {
            self.failures.pop_front();
        }
        self.failures.push_back(now);
        match (self.failures.len() as u32 - 1, reason) {
            (0, Reason::Link) => BACKOFF_AFTER_LINK,
            (0, _) => Duration::ZERO,
            (repeated, _) => {
                let factor = BACKOFF_FACTOR.saturating_pow(repeated - 1);
                BACKOFF_AFTER_SECOND.saturating_mul(factor).min(BACKOFF_MAX)
            }
        }
    }

    /// The number of members besides this one that failed since then.
    pub(crate) fn lost_besides(&self, member: MemberId, since: Time) -> usize {
        self.lost.iter().filter(|(at, id)| *at > since && *id != member).count()
    }

    /// Whether this node asked about its own failure with this nonce.
    pub(crate) fn asked_with(&self, nonce: u32) -> bool {
        self.accusation.as_ref().is_some_and(|accusation| accusation.nonce == nonce)
    }

    /// A member answered that question, so it does not believe the failure.
    pub(crate) fn count_support(&mut self, now: Time, from: MemberId) {
        let Some(accusation) = &mut self.accusation else { return };
        if let Some(asked) = &mut accusation.asked
            && let Some(place) = asked.iter().position(|id| *id == from)
        {
            asked.swap_remove(place);
            accusation.answered += 1;
            if asked.is_empty() {
                accusation.due = now;
            }
        }
    }

    /// Whether this node lost many others around the time of a claim, or its accuser: then it was cut
    /// off, and did not fail.
    fn was_partition(&self, cx: &Context<'_>, update: &Update, detection_time: Duration) -> bool {
        let around = cx.now - update.age - detection_time * PARTITION_TIMES;
        let many = PARTITION_MIN.max(cx.table.live_len() / 10).min(LOST_MAX);
        let lost = self.lost.iter().filter(|(at, _)| *at > around);
        let (mut count, mut accuser) = (0, false);
        for (_, member) in lost {
            count += 1;
            accuser |= Some(*member) == update.accuser;
        }
        count >= many || accuser
    }
}

impl LifeCycle for RejoinBackoff {
    fn member_changed(&mut self, change: &MemberChange) {
        if change.kind == ChangeKind::Failed {
            if self.lost.len() == LOST_MAX {
                self.lost.pop_front();
            }
            self.lost.push_back((change.now, change.id));
        }
    }

    fn set_timers(&self, timers: &mut Timers) {
        let accusation = self.accusation.as_ref().map(|accusation| accusation.due);
        let due = accusation.or(self.wait.as_ref().map(|wait| wait.due));
        timers.set(Timer::Backoff, due);
    }
}

impl FailureDetector {
    /// This node hears a claim about itself. Returns true if it must not refute the claim for now.
    pub(crate) fn withholds_refutation(&mut self, cx: &mut Context<'_>, update: &Update) -> bool {
        let claim = update.claim;
        let own = claim.id == cx.table.own_id() && claim.life() == cx.table.own_life();
        let accuses = matches!(claim.status(), Status::Suspect | Status::Failed);
        if own && accuses && self.backoff.accusation.is_some() {
            // Refuting a suspicion would bring this node back.
            return true;
        }
        let judged = own && accuses && cx.has_observers() && cx.table.is_member();
        if judged && self.accepts_accusation(update) {
            return true;
        }
        let failed = own && claim.status() == Status::Failed;
        if !failed || !cx.has_observers() || !cx.table.is_member() {
            return false;
        }
        let Some(held) = cx.table.get(claim.id).map(|record| record.claim) else { return false };
        let refuted = held.version > claim.version;
        let just = held.version.incarnation().checked_sub(1) == Some(claim.version.incarnation());
        let counted = self.backoff.counted >= Some(claim.version);
        let detection_time = self.timing.detection_time;
        if (refuted && !just) || counted || self.backoff.was_partition(cx, update, detection_time) {
            return false;
        }
        let reason = update.evidence.map_or(Reason::Silent, |evidence| evidence.reason);
        if reason == Reason::Refused {
            // This process runs, so a firewall or a proxy refused. That says nothing about its links.
            return false;
        }
        let wait = self.backoff.wait_after(cx.now, reason);
        self.backoff.counted = Some(claim.version);
        if wait.is_zero() {
            return false;
        }
        self.drop_observations(cx);
        let claim = if refuted { held.with_status(Status::Failed) } else { claim };
        self.backoff.accusation = Some(Accusation {
            claim: Update { claim, ..update.clone() },
            refuted,
            reason,
            wait,
            nonce: cx.rng.random(),
            asked: None,
            answered: 0,
            // By then the claim has spread, if members believe it.
            due: cx.now + cx.config.period * 3 / 2,
        });
        true
    }

    /// Asks random members about this node. One that holds it as failed does not answer.
    fn ask_for_support(&mut self, cx: &mut Context<'_>, mut accusation: Accusation) {
        let mut asked = Vec::with_capacity(SUPPORT_ASKED);
        cx.peers.sample(cx.rng, SUPPORT_ASKED, &[], &mut asked);
        for id in &asked {
            let Some(address) = cx.table.peer_address(*id) else { continue };
            let query = Body::Query {
                nonce: accusation.nonce,
                subject: Target::of(cx.table.own_id(), cx.table.own_life()),
                since: Duration::ZERO,
                refused: false,
                link_test: false,
            };
            cx.send(Outgoing::new(address, Some(*id), query));
        }
        accusation.asked = Some(asked);
        accusation.due = cx.now + cx.config.period / 2;
        self.backoff.accusation = Some(accusation);
    }

    /// Two thirds of the members that were asked answered, or fewer. Without anybody to ask, nobody
    /// believes the claim.
    fn decide_accusation(&mut self, cx: &Context<'_>, accusation: Accusation, silent: usize) {
        let Accusation { claim, refuted, reason, wait, answered, .. } = accusation;
        let disbelieved = answered * 3 >= (answered + silent) * 2;
        if disbelieved {
            // The accuser alone does not hear this node.
            self.backoff.failures.pop_back();
        }
        if !disbelieved && !many_are_out(cx) {
            self.conclude(Conclusion::BackOff { claim, reason, wait });
        } else if !refuted {
            self.conclude(Conclusion::Claim(claim));
        }
    }

    /// The next ping of a node that waits, or the end of its wait.
    pub(crate) fn backoff_due(&mut self, cx: &mut Context<'_>) {
        if let Some(accusation) = self.backoff.accusation.take_if(|it| it.due <= cx.now) {
            match accusation.asked.as_ref().map(Vec::len) {
                None => self.ask_for_support(cx, accusation),
                Some(silent) => self.decide_accusation(cx, accusation, silent),
            }
        }
        let Some(wait) = self.backoff.wait.as_mut().filter(|wait| wait.due <= cx.now) else {
            return;
        };
        let unreached = self.inbound.is_unreached() && cx.now < wait.latest();
        if cx.now >= wait.ends() && !unreached {
            return self.conclude(Conclusion::Rejoin);
        }
        wait.due = cx.now + cx.config.period / 2;
        if unreached {
            self.ask_for_pings(cx, 1);
        }
        if let Some(id) = cx.peers.exchange_partner(cx.rng) {
            self.ping_subject(cx, id, Purpose::Backoff);
        }
    }
}

/// Whether more than a tenth of the members would be out with this one.
fn many_are_out(cx: &Context<'_>) -> bool {
    let out = cx.lost.since(cx.now - BACKOFF_WINDOW).len();
    out > 0 && (out + 1) * BACKOFF_SHARE > cx.table.live_len() + out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_fails_again_and_again_waits_longer_each_time() {
        let mut backoff = RejoinBackoff::default();
        let at = |secs: u64| Time::from_millis(secs * 1_000);
        let mut wait = |secs, reason| backoff.wait_after(at(secs), reason).as_secs();
        assert_eq!(wait(0, Reason::Silent), 0);
        assert_eq!(wait(10, Reason::Silent), 30);
        assert_eq!(wait(60, Reason::Silent), 120);
        assert_eq!(wait(300, Reason::Link), 480);
        assert_eq!(wait(500, Reason::Silent), 600);
        assert_eq!(wait(1_200, Reason::Link), 10, "after a good while it starts anew");
    }
}
