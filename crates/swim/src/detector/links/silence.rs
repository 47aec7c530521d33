//! Marks a member as unreachable once it has been silent for too long, even without a verdict, so
//! that this node stops routing work to it.
//!
//! ```text
//!   a ping ── an ack, or another member vouches ──> nothing to do
//!     └─ neither for the detection time ──> pinged every period
//!          └─ neither for almost three detection times ──> unreachable, until its own ack
//!
//!   a peer reports a member, or a suspicion does not end ──> this node pings that member now and then
//! ```
//! A verdict needs a witness, and the rules in `../observers/lost_ping.rs` wait for one however
//! long it takes. The rule here needs no peer and is no verdict: it changes no member table.
//!
//! Most nodes do not normally ping a given member, and must first hear of its silence. That is why
//! the guarantee of completeness allows 12 detection times.
//!
//! # Rules
//! D is the detection time.
//!
//! - A member with neither an ack nor a vouch for 3 D is unreachable.
//!   - Why: A witness may never come.
//!   - Test: `a_node_that_no_member_can_inform_stops_sending_work_to_a_dead_host`.
//! - A silent member is pinged each period after D, and each D once it is unreachable.
//!   - Why: It may answer again.
//!   - Test: random scenarios.
//! - An ack on a stream counts however late it is.
//!   - Why: A connection outlasts a cut.
//!   - Test: `ack-on-a-slow-connection`.
//!   - Note: The engine reports such an ack even if it has given up the ping.
//! - Each ack of an unreachable member causes pings to two more.
//!   - Why: A heal is noticed in a few round trips.
//!   - Test: `cut-1-99`.
//! - Reported members and lasting suspects are pinged every 2 D, or every 4 D while they answer.
//!   - Why: A report alone changes nothing.
//!   - Test: `a_report_of_a_peer_only_makes_a_node_ping_the_member_itself`.
//! - After a long silent member has answered, the other such members are pinged in each of two
//!   periods.
//!   - Why: The network may have healed onto a lossy link.
//!   - Test: `a_ping_that_is_lost_after_a_heal_does_not_cost_a_detection_time` of the simulator.

use headcount_state::{MemberId, Standing, Time};

use super::Links;
use crate::detector::base::Base;
use crate::detector::records::link_state::LinkState;
use crate::detector::timing::RECHECKS_PER_PERIOD;
use crate::optional_time::OptionalTime;
use crate::shared::context::Context;
use crate::shared::pings::{LinkPing, Observation};

/// Pings per period in the last detection time of a silence, while congestion control withholds the
/// investigation's pings, queries and streams. A silence is evidence only if pings are sent.
const DECIDING_RECHECKS: u32 = 3;

/// Further silent members that are pinged when an unreachable one answers. So a heal is found in a
/// few round trips.
const RECHECKS_AFTER_ACK: usize = 2;

/// The most such pings in one period. After an outage of the whole network, all members send them
/// at once.
const RECHECKS_MAX: usize = 256;

/// For this many periods after a long silent member has answered, the other such members are due in
/// every period.
const HASTY_PERIODS: u32 = 2;

/// A reported member is pinged by at most about this many members in two detection times.
const REPORTED_PINGED_BY: usize = 128;

/// The search for further members that answer again after a heal.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Healing {
    /// Pings that the acks of unreachable members have caused in this period.
    rechecks: usize,
    /// When a long silent member last answered.
    healed: Option<Time>,
}

impl Links {
    /// The member itself has answered a ping, whatever its purpose.
    pub(in crate::detector) fn member_answered(
        &mut self,
        cx: &mut Context<'_>,
        base: &mut Base<'_>,
        id: MemberId,
    ) {
        self.remeasure_unreachable(cx, base, id);
        let Some(record) = base.records.known_mut(id) else { return };
        if !record.is_overdue() {
            return record.state.acked();
        }

        self.change_link(base, id, LinkState::acked);
        self.healing.healed = Some(cx.now);
        // The network may have healed for other members too. Those not pinged in this period are
        // next.
        if self.healing.rechecks < RECHECKS_MAX {
            self.healing.rechecks += RECHECKS_AFTER_ACK;
            let due = cx.now + base.timing.detection_time - base.timing.period;
            self.recheck(cx, base, due, RECHECKS_AFTER_ACK);
        }
    }

    /// Once per period. `suspects` are the suspected members, and since when they are.
    pub(in crate::detector) fn follow_silences(
        &mut self,
        cx: &mut Context<'_>,
        base: &mut Base<'_>,
        period: i64,
        suspects: &[(MemberId, Time)],
    ) {
        self.healing.rechecks = 0;
        // An isolated node shows all members as unreachable already, and `../observers/watch.rs`
        // sends contact probes.
        let pings = matches!(cx.table.standing(), Standing::Member | Standing::BackingOff);
        if self.reach.reaches_nobody() || !pings {
            return;
        }
        self.mark_overdue(cx, base);
        self.follow_cut_links(base, cx.now);
        self.hasten_after_heal(cx, base);
        self.recheck(cx, base, cx.now, RECHECKS_PER_PERIOD);
        self.ping_reported(cx, base, period, suspects);
        self.sweep_links(cx, base);
    }

    /// A vouch may have ended the silence of a member behind a cut. Unless this node observes that
    /// member, no ping would then find the heal.
    fn follow_cut_links(&mut self, base: &mut Base<'_>, now: Time) {
        let forgotten = base.records.select(|record| {
            let state = &record.state;
            state.is_cut()
                && !state.has_silence()
                && state.measured().is_some_and(|began| record.link.acked.is_none_or_before(began))
        });
        for id in forgotten
            .into_iter()
            .filter(|id| !base.subjects.contains(id) && !self.measurements.is_open(*id))
        {
            base.records.await_ack(now, id);
        }
    }

    /// Makes all long silent members due just after a heal. Otherwise each lost ping would cost a
    /// detection time.
    fn hasten_after_heal(&mut self, cx: &Context<'_>, base: &mut Base<'_>) {
        if self.healing.healed.is_none_or_before(cx.now - base.timing.period * HASTY_PERIODS)
            || self.spares_network(cx, base.timing)
        {
            return;
        }
        for (_, record) in base.records.iter_mut() {
            if record.is_overdue() && record.state.next_ping().is_after(cx.now) {
                record.state.schedule_ping(cx.now);
            }
        }
    }

    fn mark_overdue(&mut self, cx: &Context<'_>, base: &mut Base<'_>) {
        let mut overdue = Vec::new();
        for (id, record) in base.records.iter_mut() {
            if !record.state.count_period(cx.now, base.timing) {
                continue;
            }
            // A sweep finds many members at once. If their pings stayed together, a heal would be
            // found late.
            if record.state.is_swept() {
                let periods =
                    base.timing.detection_time.div_duration_f64(base.timing.period) as u32;
                let delay = base.timing.period * (overdue.len() as u32 % periods.max(1));
                record.state.schedule_ping(cx.now + delay);
            }
            overdue.push(id);
        }

        for id in overdue {
            self.change_link(base, id, LinkState::become_overdue);
        }
    }

    /// Pings up to `count` silent members that are due by this time, the most overdue first.
    pub(super) fn recheck(
        &mut self,
        cx: &mut Context<'_>,
        base: &mut Base<'_>,
        due: Time,
        count: usize,
    ) {
        let silent = base.records.iter().filter_map(|(id, it)| Some((it.state.next_ping()?, id)));
        let mut silent: Vec<(Time, MemberId)> = silent.filter(|(at, _)| *at <= due).collect();
        silent.sort();

        for (_, id) in silent.into_iter().take(count) {
            let record = base.records.entry(id);
            let is_overdue = record.is_overdue();
            // Any wait shorter than a period makes the member due at the next periodic check. With
            // a full period, timer jitter could make it miss that check.
            let wait = if is_overdue { base.timing.detection_time } else { base.timing.floor() };
            record.state.schedule_ping(cx.now + wait);

            let end_of_wait =
                record.state.silent_since().map(|since| since + base.timing.unreachable());
            let is_deciding = !is_overdue
                && due <= cx.now
                && end_of_wait.is_none_or_before(cx.now + base.timing.detection_time);
            let is_swept = record.state.is_swept();
            // The observers of a reported member investigate it already. If all members did, a
            // member that half of them reach would be tested without end.
            let is_left_to_others =
                (is_swept || self.reach.is_reported(id)) && !base.subjects.contains(&id);

            if is_deciding && cx.pay_for_deciding_rechecks(id, DECIDING_RECHECKS) {
                for _ in 0..DECIDING_RECHECKS {
                    base.ping_subject(cx, id, Observation::Links(LinkPing::DecidingRecheck));
                }
            } else if !is_overdue && !is_left_to_others && cx.table.is_member() {
                base.ping_also(cx, vec![id]);
            } else if !cx.pings.awaits(id) {
                base.ping_subject(cx, id, Observation::Links(LinkPing::Recheck));
            }
        }
    }

    /// Pings the members that peers report as unreachable, and suspects without a verdict. Each
    /// node has its own period for that, and a longer interval in a large cluster. A member that
    /// answers is pinged every second time.
    fn ping_reported(
        &mut self,
        cx: &mut Context<'_>,
        base: &mut Base<'_>,
        period: i64,
        suspects: &[(MemberId, Time)],
    ) {
        let own = cx.table.own_id();
        let lasting = base.timing.detection_time * 2;
        let interval = lasting.div_duration_f64(base.timing.period) as u64
            * cx.table.live_len().div_ceil(REPORTED_PINGED_BY).max(1) as u64;
        let is_turn = |id: &MemberId| {
            let offset = own.as_u64() ^ id.as_u64();
            offset.wrapping_add_signed(period).is_multiple_of(interval)
        };

        let lasting_suspects = suspects.iter().filter(|(_, since)| *since + lasting <= cx.now);
        let unconfirmed = self.reach.reported().chain(lasting_suspects.map(|(id, _)| *id));
        let is_new = |id: &MemberId| {
            cx.table.is_peer(*id)
                && !base.records.state(*id).has_silence()
                && base.records.link(*id).acked.is_none_or(|at| at + lasting * 3 / 2 <= cx.now)
                && !self.is_unreachable(base.records, *id)
        };

        let due = unconfirmed.filter(is_turn).filter(is_new).take(RECHECKS_PER_PERIOD);
        for id in due.collect::<Vec<MemberId>>() {
            base.ping_subject(cx, id, Observation::Links(LinkPing::Recheck));
        }
    }
}
