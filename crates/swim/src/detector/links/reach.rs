//! Reachability: members that this node cannot reach though others can, and what others report.
//!
//! ```text
//!   a bad link ── still bad after 15 T ──┬─> reported in this node's attributes ──> partially reachable, in every view
//!   the overdue silence of a subject ────┤
//!   or else of a reporter of this node ──┘
//!   isolated for the detection time ──> all members are unreachable from here, each until its own ack
//! ```
//! `../records/link_state.rs` says when a single link becomes unreachable, and when that ends.
//!
//! None of this is a status, and no member fails for it: a member that others reach is alive.
//!
//! The report is an attribute of the observer, because the member would have to refute a claim
//! although it is not at fault.
//!
//! # Rules
//! D is the detection time, and T the period.
//!
//! - A node that is isolated for D shows all members as unreachable.
//!   - Why: It can send them no work.
//!   - Test: `an_isolated_node_sends_no_work_to_others_after_the_detection_time`.
//! - A node reports members that have been unreachable for 15 T. Only their observers investigate.
//!   - Why: All views show a partial partition, with little traffic.
//!   - Test: `gray-link-partial`.
//!   - Note: `silence.rs` leaves the investigation to the observers.
//! - A node without another report reports one silent member that reports it, unless another node
//!   does.
//!   - Why: That member may have no observer on this side of the cut.
//!   - Test: `a_zone_avoids_a_lost_host_that_it_does_not_observe`.
//! - An observer measures its link to a silent member for which others vouch.
//!   - Why: The link may be bad only from here.
//!   - Test: `a_member_that_half_of_the_others_cannot_reach_stays_alive_and_is_reported`.

use std::collections::{BTreeMap, BTreeSet};

use headcount_state::{MAX_UNREACHABLE, MemberId, Time};

use super::Links;
use super::measurement::is_behind_full_queue;
use crate::detector::base::Base;
use crate::detector::conclusion::Conclusion;
use crate::detector::records::Records;
use crate::detector::records::link_state::LinkState;
use crate::detector::timing::RECHECKS_PER_PERIOD;
use crate::lifecycle::{LifeCycle, Size};
use crate::optional_time::OptionalTime;
use crate::shared::context::Context;

/// The most members whose reports are kept.
pub(super) const REPORTERS_MAX: usize = 1_024;

/// Periods before an unreachable member is reported. A link test may have failed it by then.
const REPORT_AFTER: u32 = 15;

/// Periods between two changes of this node's report.
const REPORT_EVERY: u32 = 10;

/// Whether this node is cut off from all members, and which members others cannot reach.
#[derive(Clone, Debug, Default)]
pub(super) struct Reach {
    /// This node has heard nobody for so long that all members are unreachable.
    reaches_nobody: bool,
    /// What each reporter says it cannot reach.
    reports: BTreeMap<MemberId, Vec<MemberId>>,
    /// The same by unreachable member.
    reporters: BTreeMap<MemberId, BTreeSet<MemberId>>,
    /// This node's own report stays as it is until then.
    next_report: Time,
}

impl Reach {
    pub(super) fn reaches_nobody(&self) -> bool {
        self.reaches_nobody
    }

    /// The members that report that they cannot reach this one.
    pub(super) fn reporters(&self, id: MemberId) -> impl Iterator<Item = MemberId> {
        self.reporters.get(&id).into_iter().flatten().copied()
    }

    /// The members that any member reports, in id order.
    pub(super) fn reported(&self) -> impl Iterator<Item = MemberId> {
        self.reporters.keys().copied()
    }

    pub(super) fn is_reported(&self, id: MemberId) -> bool {
        self.reporters.contains_key(&id)
    }

    /// Takes in the report of a member. Returns the members whose reporters changed.
    fn receive_report(&mut self, reporter: MemberId, about: &[MemberId]) -> Vec<MemberId> {
        let before = self.reports.get(&reporter).map_or(&[][..], Vec::as_slice);
        if before == about || (before.is_empty() && self.reports.len() >= REPORTERS_MAX) {
            return Vec::new();
        }

        let new = |id: &&MemberId| !before.contains(id);
        let mut changed: Vec<MemberId> = about.iter().filter(new).copied().collect();
        for id in &changed {
            self.reporters.entry(*id).or_default().insert(reporter);
        }

        let gone: Vec<MemberId> = before.iter().filter(|id| !about.contains(id)).copied().collect();
        for id in &gone {
            if let Some(reporters) = self.reporters.get_mut(id) {
                reporters.remove(&reporter);
                if reporters.is_empty() {
                    self.reporters.remove(id);
                }
            }
        }
        changed.extend(gone);

        if about.is_empty() {
            self.reports.remove(&reporter);
        } else {
            self.reports.insert(reporter, about.to_vec());
        }
        changed
    }
}

/// This node's report, sorted by id: the `silent` members, and then those whose links have been bad
/// for longest.
fn report(mut silent: Vec<MemberId>, mut bad_since: Vec<(Time, MemberId)>) -> Vec<MemberId> {
    bad_since.retain(|(_, id)| !silent.contains(id));
    bad_since.sort();
    silent.extend(bad_since.into_iter().map(|(_, id)| id));
    silent.truncate(MAX_UNREACHABLE);
    silent.sort_unstable();
    silent
}

impl LifeCycle for Reach {
    fn measure(&self, size: &mut Size) {
        size.bounded("reporters", self.reports.len(), REPORTERS_MAX);
    }
}

impl Links {
    /// Whether this node cannot reach a member: its link is bad, it has long been silent, or this
    /// node is isolated.
    pub(in crate::detector) fn is_unreachable(&self, records: &Records, id: MemberId) -> bool {
        self.reach.reaches_nobody || records.get(id).is_unreachable()
    }

    /// Applies a transition that may make a member reachable or unreachable, and tells the engine
    /// if it does.
    pub(super) fn change_link(
        &mut self,
        base: &mut Base<'_>,
        id: MemberId,
        transition: impl FnOnce(&mut LinkState),
    ) {
        let was_unreachable = self.is_unreachable(base.records, id);
        base.records.change_state(id, transition);
        match (was_unreachable, self.is_unreachable(base.records, id)) {
            (false, true) => base.conclude(Conclusion::Unreachable(id)),
            (true, false) => base.conclude(Conclusion::Reachable(id)),
            _ => {}
        }
    }

    /// Others vouch for a member that does not answer this node: measures its link.
    pub(in crate::detector) fn silent_but_vouched_for(
        &mut self,
        cx: &mut Context<'_>,
        base: &mut Base<'_>,
        id: MemberId,
    ) {
        let silent = base.records.link(id).is_silent();
        let lately = cx.now - base.timing.link_test_cooldown();
        if silent
            && !is_behind_full_queue(cx, base.own, id)
            && base.may_accuse(cx)
            && !base.records.state(id).measured().is_after(lately)
        {
            self.measure_own_link(cx, base, id);
        }
    }

    /// A member answered. If its link was bad, the link is measured again.
    pub(in crate::detector) fn remeasure_unreachable(
        &mut self,
        cx: &mut Context<'_>,
        base: &mut Base<'_>,
        id: MemberId,
    ) {
        if base.records.state(id).is_bad() {
            self.measure_own_link(cx, base, id);
        }
    }

    fn measure_own_link(&mut self, cx: &mut Context<'_>, base: &mut Base<'_>, id: MemberId) {
        if let Some(life) = cx.table.live_life(id) {
            self.measure(cx, base, id, life, None);
        }
    }

    /// Once per period: measures bad links again, and reports members that stay unreachable.
    pub(in crate::detector) fn follow_reach(&mut self, cx: &mut Context<'_>, base: &mut Base<'_>) {
        base.records.trim(cx.now);

        let reaches_nobody = cx.isolated && cx.now.since(cx.last_heard) >= cx.config.detection_time;
        if reaches_nobody && !self.reach.reaches_nobody {
            let peers = cx.table.live().map(|record| record.id());
            let peers = peers
                .filter(|id| *id != cx.table.own_id() && !self.is_unreachable(base.records, *id));
            let peers: Vec<MemberId> = peers.collect();
            base.conclusions.extend(peers.into_iter().map(Conclusion::Unreachable));
            self.reach.reaches_nobody = true;
        }

        if !base.may_accuse(cx) {
            return;
        }
        if cx.has_observers() {
            self.measure_again(cx, base);
        }
        self.update_report(cx, base);
    }

    /// This node hears a member again, which says nothing about the others.
    pub(in crate::detector) fn end_isolation(&mut self, cx: &mut Context<'_>, base: &mut Base<'_>) {
        if !std::mem::take(&mut self.reach.reaches_nobody) {
            return;
        }
        let own = cx.table.own_id();
        let peers = cx.table.live().map(|record| record.id()).filter(|id| *id != own);
        self.require_acks(cx, base, peers);
        if cx.has_observers() {
            self.recheck(cx, base, cx.now, RECHECKS_PER_PERIOD);
        }
    }

    /// Keeps each of these unreachable members so until its own ack. The detectors `swim` and
    /// `lifeguard` do not track links, and fail silent members instead.
    pub(super) fn require_acks(
        &self,
        cx: &Context<'_>,
        base: &mut Base<'_>,
        members: impl IntoIterator<Item = MemberId>,
    ) {
        for id in members {
            if cx.has_observers() {
                base.records.await_ack(cx.now, id);
            } else if !self.reach.reaches_nobody {
                base.conclude(Conclusion::Reachable(id));
            }
        }
    }

    /// Measures bad links again.
    fn measure_again(&mut self, cx: &mut Context<'_>, base: &mut Base<'_>) {
        let due = cx.now - base.timing.link_test_cooldown();
        // The fault may have ended during the last measurement, or that measurement was cut short.
        let wanted = base.records.select(|record| {
            record.state.is_bad()
                && (record.link.answers() || !record.state.measured().is_after(due))
        });
        for id in wanted {
            self.measure_own_link(cx, base, id);
        }
    }

    fn update_report(&mut self, cx: &Context<'_>, base: &mut Base<'_>) {
        if cx.now < self.reach.next_report || !cx.table.is_member() {
            return;
        }

        // Nobody has vouched for a silent subject, so the other members must hear of it without
        // delay.
        let subjects = base.subjects.iter().copied();
        let silent = subjects.filter(|id| base.records.get(*id).is_overdue()).collect();
        let lasting = cx.now - cx.config.period * REPORT_AFTER;
        let bad = base.records.iter().filter_map(|(id, it)| Some((it.state.bad_since()?, id)));
        let mut report = report(silent, bad.filter(|(since, _)| *since <= lasting).collect());
        if report.is_empty() {
            report.extend(self.silent_reporter(cx, base));
        }

        if report != cx.table.own_attributes().unreachable {
            self.reach.next_report = cx.now + cx.config.period * REPORT_EVERY;
            base.conclude(Conclusion::Report(report));
        }
    }

    /// A silent member that reports this node, and that no other node reports. It may have no
    /// observer on this side of the cut. All members ping a reported member, which can overload a
    /// slow link, so only a node without another report adds it.
    fn silent_reporter(&self, cx: &Context<'_>, base: &Base<'_>) -> Option<MemberId> {
        let own_report = &cx.table.own_attributes().unreachable;
        let is_wanted =
            |id| own_report.contains(&id) || !(self.reach.is_reported(id) || cx.has_congestion());
        let mut reporters = self.reach.reporters(cx.table.own_id());
        reporters.find(|id| is_wanted(*id) && base.records.get(*id).is_overdue())
    }

    /// The attributes of a member changed, or it is gone: its report may have changed.
    pub(in crate::detector) fn follow_report(
        &mut self,
        cx: &Context<'_>,
        base: &mut Base<'_>,
        reporter: MemberId,
    ) {
        let record = cx.table.get(reporter).filter(|record| record.is_live());
        let about = record.map_or(&[][..], |record| &record.attributes.unreachable);
        if about.is_empty() && self.reach.reports.is_empty() {
            return;
        }
        let changed = self.reach.receive_report(reporter, about);
        let own = cx.table.own_id();
        if changed.contains(&own) && about.contains(&own) {
            self.sweep.note_report(cx.now);
        }
        base.conclusions.extend(changed.into_iter().map(Conclusion::ReportersChanged));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(name: &str) -> MemberId {
        MemberId::of(name)
    }

    #[test]
    fn reporters_of_a_member_are_known_while_they_report_it() {
        let mut reach = Reach::default();
        let reporters = |reach: &Reach, name| reach.reporters(id(name)).collect::<BTreeSet<_>>();
        assert_eq!(reach.receive_report(id("a"), &[id("x"), id("y")]), [id("x"), id("y")]);
        assert_eq!(reach.receive_report(id("a"), &[id("x"), id("y")]), []);
        assert_eq!(reach.receive_report(id("b"), &[id("x")]), [id("x")]);
        assert_eq!(reporters(&reach, "x"), BTreeSet::from([id("a"), id("b")]));
        assert_eq!(reach.receive_report(id("a"), &[id("y"), id("z")]), [id("z"), id("x")]);
        assert_eq!(reporters(&reach, "x"), BTreeSet::from([id("b")]));
        assert_eq!(reach.receive_report(id("a"), &[]), [id("y"), id("z")]);
        assert_eq!(reach.receive_report(id("b"), &[]), [id("x")]);
        assert!(reach.reports.is_empty() && reach.reporters.is_empty());
        // Attributes name each member once. Whatever arrives, nothing stays behind.
        for about in [&[id("x"), id("x")][..], &[id("x")], &[]] {
            reach.receive_report(id("a"), about);
        }
        assert!(reach.reports.is_empty() && reach.reporters.is_empty());
    }

    #[test]
    fn members_that_are_unreachable_for_longest_are_reported() {
        let bad = |number: u64| (Time::from_millis(100 - number), id(&number.to_string()));
        let report = report(vec![id("silent")], (0..MAX_UNREACHABLE as u64).map(bad).collect());
        assert_eq!(report.len(), MAX_UNREACHABLE);
        assert!(report.contains(&id("silent")) && !report.contains(&id("0")));
        assert!(report.is_sorted());
    }
}
