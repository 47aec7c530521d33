//! Flap damping: a member that fails repeatedly is alive whenever it can be reached, but takes no
//! work for a while.
//!
//! ```text
//!   declared failed, and no member answered this node then ──> an outage
//!   the fourth outage within ten minutes ──> publishes `Starting` with its refutation
//!   three minutes without an outage, under half of its pool serves, or `undrain` ──> publishes the application's state again
//! ```
//! A *pool* is the live members with the same tags and zone. Every selection by tags or zone
//! consists of whole pools, so damping empties none.
//!
//! The member itself decides, so that equal tables give equal key assignments, also on older
//! releases. A node that stayed in contact with any member, or lost members itself, was on one side
//! of a partition or was accused wrongly. Neither counts.
//!
//! So a member that is alone in its pool is never damped. Neither are the members of a cluster of
//! two, because each loses the other. Damping that has ended early stays off until the next outage,
//! and `doctor` reports `flapping`.
//!
//! A damped member keeps its vote and its leases. `headcount members` marks it, and `doctor` shows
//! the time that is left.
//!
//! # Rules
//! - From its fourth outage in ten minutes, a member publishes `starting`, unless under half of its
//!   pool would then serve.
//!   - Why: Each flap moves work and keys.
//!   - Test: `flap-damping`, `flap-damping-most`, `flap-damping-last`.

use std::collections::VecDeque;

use headcount_state::{Serving, Time, Update, Version};

use super::Rejoin;
use crate::config::{DAMPED_FOR, OUTAGE_WINDOW, OUTAGES_ALLOWED};
use crate::detector::base::Base;
use crate::detector::conclusion::Conclusion;
use crate::detector::own_history::OwnHistory;
use crate::detector::timing::Timing;
use crate::shared::context::Context;

/// The outages of this node.
#[derive(Clone, Debug, Default)]
pub(super) struct Damping {
    /// When the latest ones were counted, the latest first.
    outages: VecDeque<Time>,
    /// The latest verdict that counted as an outage.
    verdict: Option<Version>,
    until: Option<Time>,
    /// When the latest damping ends, or would have ended if the pool could spare this node.
    flaps_until: Time,
}

impl Damping {
    /// Until when this node takes no work.
    pub(super) fn until(&self) -> Option<Time> {
        self.until
    }

    pub(super) fn flaps_until(&self) -> Time {
        self.flaps_until
    }

    /// The outages within the window, up to the number that starts damping.
    pub(super) fn recent_outages(&self, now: Time) -> usize {
        self.outages.iter().filter(|at| now.since(**at) <= OUTAGE_WINDOW).count()
    }

    fn count(&mut self, now: Time) {
        self.outages.truncate(OUTAGES_ALLOWED);
        self.outages.push_front(now);
        if self.until.is_some() || self.recent_outages(now) > OUTAGES_ALLOWED {
            self.flaps_until = now + DAMPED_FOR;
            self.until = Some(self.flaps_until);
        }
    }

    /// Returns whether a verdict on this node shows an outage that has not been counted.
    fn note_verdict(
        &mut self,
        now: Time,
        verdict: &Update,
        own: &OwnHistory,
        timing: &Timing,
    ) -> bool {
        let Some((begun, ended)) = own.gap(now, timing) else { return false };
        // The member was suspected for at least this long before the verdict.
        let suspected = now - verdict.age - timing.refutable();
        // Behind a full queue no ack arrives in time, but refutations still get through. So one gap
        // can hold many outages, each with a verdict on a newer version.
        let has_returned = self.verdict.is_some_and(|it| it < verdict.claim.version);
        let since = if has_returned { suspected } else { begun };
        let is_counted = self.outages.front().is_some_and(|at| *at > since);

        let is_new_outage =
            (begun..=ended).contains(&suspected) && !is_counted && !own.has_failure_since(begun);
        if is_new_outage {
            self.verdict = Some(verdict.claim.version);
        }
        is_new_outage
    }
}

impl Rejoin {
    /// This node hears that it was declared failed. Many members may report one outage.
    pub(super) fn count_verdict(
        &mut self,
        cx: &Context<'_>,
        base: &mut Base<'_>,
        verdict: &Update,
    ) {
        if self.damping.note_verdict(cx.now, verdict, base.own, base.timing) {
            self.count_outage(cx, base);
        }
    }

    pub(super) fn count_outage(&mut self, cx: &Context<'_>, base: &mut Base<'_>) {
        self.damping.count(cx.now);
        self.follow_damping(cx, base);
    }

    pub(in crate::detector) fn end_damping(&mut self, base: &mut Base<'_>) {
        self.damping.until = None;
        base.conclude(Conclusion::PublishServing);
    }

    /// Once per period, and after each outage.
    pub(in crate::detector) fn follow_damping(&mut self, cx: &Context<'_>, base: &mut Base<'_>) {
        let Some(until) = self.damping.until else { return };
        if until <= cx.now || is_needed_by_pool(cx) {
            self.damping.until = None;
        }
        base.conclude(Conclusion::PublishServing);
    }
}

/// Whether under half of this node's pool would serve without it.
fn is_needed_by_pool(cx: &Context<'_>) -> bool {
    let own = cx.table.own_attributes();
    let others = cx.table.live().filter(|it| it.id() != cx.own.id).map(|it| it.attributes);
    let pool = others.filter(|it| it.tags == own.tags && it.zone == own.zone);
    let (size, serving) = pool.fold((1, 0), |(size, serving), it| {
        (size + 1, serving + usize::from(it.serving == Serving::Serving))
    });
    serving * 2 < size
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use headcount_state::{Attributes, Status, Trust};

    use super::*;
    use crate::shared::fixture::{START, attributes, claim, set_status, shared_state};

    #[test]
    fn damping_begins_at_the_fourth_outage_within_ten_minutes() {
        let at = |secs: u64| Time::from_millis(secs * 1_000);
        let damped_until = |outages: &[u64]| {
            let mut damping = Damping::default();
            outages.iter().for_each(|secs| damping.count(at(*secs)));
            damping.until()
        };
        assert_eq!(damped_until(&[0, 10, 20]), None);
        assert_eq!(damped_until(&[0, 10, 20, 601, 611, 621]), None);
        assert_eq!(damped_until(&[0, 10, 20, 600]), Some(at(780)));
        assert_eq!(damped_until(&[0, 10, 20, 600, 700]), Some(at(880)));
    }

    #[test]
    fn a_pool_has_only_the_live_members_of_the_own_zone() {
        let serves = ("", Serving::Serving, Status::Alive);
        let starts = ("", Serving::Starting, Status::Alive);
        for (peers, is_needed) in [
            (&[serves][..], false),
            (&[serves, starts], true),
            (&[("other", Serving::Serving, Status::Alive)], true),
            (&[serves, ("other", Serving::Starting, Status::Alive)], false),
            (&[("", Serving::Serving, Status::Failed)], true),
        ] {
            let mut shared = shared_state(1);
            for (place, &(zone, serving, status)) in (1..).zip(peers) {
                let peer = Attributes { zone: zone.to_owned(), serving, ..attributes(place, 1) };
                let alive = Update::claim(claim(place, Status::Alive));
                let alive = Update { attributes: Some(Arc::new(peer)), ..alive };
                shared.table.merge(START, &alive, Trust::Accept);
                set_status(&mut shared, place, status);
            }
            assert_eq!(is_needed_by_pool(&shared.at(START)), is_needed, "{peers:?}");
        }
    }
}
