//! Measures this node's own link to a member: ten pings, half a period apart.
//!
//! With five acks the link is good: this node votes for the member, and shows it as reachable. With
//! fewer acks:
//!
//! - This node votes against the member if the link is clearly worse than its other links.
//!   Otherwise it cannot tell whose fault the loss is, and abstains.
//! - This node marks the member as unreachable if its other links work, or if no ack of any kind
//!   has arrived. Wherever the fault is, no work gets through a dead link. Loss that congestion
//!   explains causes no mark.
//!
//! *Clearly worse* means a loss that is 40 percentage points above the loss on the other links. A
//! node votes against a member only once its first unanswered ping is one detection time old,
//! because a stalled member answers late (`stalls-twice`).
//!
//! After heavy loss, five acks may be luck. The mark then ends only if at most one ping between
//! them was lost, or after a second good measurement. A link that was cut needs no such proof,
//! because it may heal onto a lossy network. That includes a lossy link whose first measurement got
//! no ack. Nor is proof needed while the other links are lossy too.
//!
//! Where no datagram passes, an answer over TCP counts as an ack, and the pings before the first
//! such answer do not count as lost (`unreachable-after-stalls-without-udp`).
//!
//! # Rules
//! - A link without any ack is marked whatever the node's other links lose. Links that are known to
//!   be bad do not count against the node.
//!   - Why: Several bad links would hide each other.
//!   - Test: `ring`, `dead_links_hide_neither_each_other_nor_a_lossy_link`,
//!     `two_lossy_members_of_five_are_marked_and_do_not_protect_each_other`.
//! - A congested node that loses a fifth of its pings neither measures links for itself nor marks
//!   them.
//!   - Why: The pings and reports would keep the queue full.
//!   - Test: `link-between-large-sites`.
//! - After heavy loss, a mark ends only with five acks almost in a row, or with two good
//!   measurements.
//!   - Why: Five acks may be luck.
//!   - Test: `lossy_members_get_little_work_and_harm_no_healthy_member` of the simulator.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::{Life, MemberId, Time};
use headcount_wire::Finding;

use super::Links;
use crate::detector::base::Base;
use crate::detector::own_history::OwnHistory;
use crate::detector::query_sender::{QuerySender, opinion, send_repeated};
use crate::detector::records::link_state::{LinkFault, LinkState};
use crate::detector::timing::OWN_LOSS_MAX;
use crate::lifecycle::{LifeCycle, MemberChange, Size};
use crate::optional_time::OptionalTime;
use crate::shared::context::Context;
use crate::shared::pings::{LinkPing, Observation};
use crate::timers::{Timer, Timers};

/// The most links that one node measures at once.
const MEASUREMENTS_MAX: usize = 32;

/// Pings that measure a link.
pub(in crate::detector) const PINGS: u32 = 10;

/// A measurement with at most this many acks shows [`LinkFault::HeavyLoss`].
const HEAVY_LOSS_ACKS_MAX: u32 = 3;

/// A bad link loses this much more than the other links of the node.
const LOSS_BEYOND: f64 = 0.4;

/// Fewer of the latest pings do not show that this node has any good link. An observer of eight
/// members pings each of them four times in 32 periods.
const GOOD_LINK_PINGS_MIN: usize = 3;

/// A measurement of this node's own link to a member.
#[derive(Clone, Debug)]
struct Measurement {
    life: Life,
    sent: u32,
    acked: u32,
    /// When the first answered ping was sent.
    first_acked: Option<Time>,
    /// When the pings without an ack were sent, the oldest first.
    unanswered: Vec<Time>,
    /// Acks that came late through a tunnel. A stream gets through a lossy link in the end, so they
    /// count only if no datagram passes at all. `None` once one has.
    acked_late: Option<u32>,
    /// How many of the unanswered pings are included in `acked_late`, because they preceded the
    /// tunnel.
    before_tunnel: usize,
    /// Members that wait for the result.
    senders: Vec<QuerySender>,
    due: Time,
}

/// The result of a measurement.
#[derive(Clone, Copy, Debug)]
pub(in crate::detector) struct Measured {
    pub(in crate::detector) life: Life,
    /// This node's vote.
    pub(in crate::detector) finding: Finding,
    /// If the link is bad, it should be measured again at once.
    pub(in crate::detector) may_have_healed: bool,
}

/// What a measurement that is due needs next.
enum Step {
    Ping,
    Wait,
    Finish { acks: u32 },
}

impl Measurement {
    fn new(life: Life, now: Time) -> Measurement {
        Measurement {
            life,
            sent: 0,
            acked: 0,
            first_acked: None,
            unanswered: Vec::new(),
            acked_late: Some(0),
            before_tunnel: 0,
            senders: Vec::new(),
            due: now,
        }
    }

    /// Takes the step that is due. `live` is the member's current life.
    fn advance(
        &mut self,
        now: Time,
        live: Option<Life>,
        period: Duration,
        detection_time: Duration,
    ) -> Step {
        if live == Some(self.life) && self.sent < PINGS {
            self.sent += 1;
            self.unanswered.push(now);
            // The last ping gets time for its ack.
            let half = period / 2;
            self.due = now + if self.sent == PINGS { half * 2 } else { half };
            return Step::Ping;
        }

        let acks = self.acked + self.acked_late.unwrap_or(0);
        let excused = self.acked_late.map_or(0, |_| self.before_tunnel);
        // A member that has stalled since the first unanswered ping will answer them all.
        if let Some(first) = self.unanswered.get(excused)
            && acks * 2 < PINGS
            && now < *first + detection_time
        {
            self.due = *first + detection_time;
            return Step::Wait;
        }
        Step::Finish { acks }
    }

    /// Counts the ack of the ping that was `sent` then. True if, with this ack, half of the pings
    /// are answered for certain.
    fn count_ack(&mut self, sent: Time, by_tunnel: bool, is_late: bool) -> bool {
        // The ping may belong to an earlier measurement.
        let Some(place) = self.unanswered.iter().position(|at| *at == sent) else { return false };
        self.unanswered.remove(place);

        if by_tunnel && is_late {
            self.acked_late = self.acked_late.map(|count| count + 1);
            return false;
        }
        // The earlier pings were sent before this node knew that the link needs a tunnel, so they
        // count like late acks.
        if by_tunnel && self.acked == 0 {
            self.before_tunnel = place;
            self.acked_late = self.acked_late.map(|count| count + place as u32);
        }

        self.acked += 1;
        self.acked_late = self.acked_late.filter(|_| by_tunnel);
        self.first_acked.get_or_insert(sent);
        self.acked * 2 >= PINGS
    }

    /// The unanswered pings between the first answered ping and this time.
    fn lost_since_first_ack(&self, before: Time) -> usize {
        let Some(first) = self.first_acked else { return 0 };
        self.unanswered.iter().filter(|at| (first..before).contains(at)).count()
    }

    /// What a failed measurement shows. `last_ack` is the latest answered ping of any purpose.
    fn fault(&self, acks: u32, last_ack: Option<Time>) -> LinkFault {
        match acks {
            0 if self.unanswered.first().is_some_and(|sent| last_ack.is_none_or_before(*sent)) => {
                LinkFault::Cut
            }
            0..=HEAVY_LOSS_ACKS_MAX => LinkFault::HeavyLoss,
            _ => LinkFault::Loss,
        }
    }
}

/// The links that this node measures, by subject.
#[derive(Clone, Debug, Default)]
pub(super) struct Measurements {
    open: BTreeMap<MemberId, Measurement>,
}

impl Measurements {
    pub(super) fn is_open(&self, subject: MemberId) -> bool {
        self.open.contains_key(&subject)
    }

    pub(super) fn clear(&mut self) {
        self.open.clear();
    }
}

impl LifeCycle for Measurements {
    fn forget(&mut self, id: MemberId) {
        self.open.remove(&id);
    }

    fn member_changed(&mut self, change: &MemberChange) {
        if change.is_new_process() {
            self.forget(change.id);
        }
    }

    fn set_timers(&self, timers: &mut Timers) {
        timers.set(Timer::Measurement, self.open.values().map(|measurement| measurement.due).min());
    }

    fn measure(&self, size: &mut Size) {
        size.bounded("measurements", self.open.len(), MEASUREMENTS_MAX);
    }
}

/// The vote of a node that got this many acks, and loses this share of its pings to other members.
fn finding(acks: u32, own_loss: f64) -> Finding {
    let loss = 1.0 - f64::from(acks) / f64::from(PINGS);
    if acks * 2 >= PINGS {
        Finding::Vouch
    } else if loss >= own_loss + LOSS_BEYOND {
        Finding::Confirm
    } else {
        Finding::Abstain
    }
}

impl Links {
    /// Measures this node's link to a member, for itself or for the sender of a query.
    pub(in crate::detector) fn measure(
        &mut self,
        cx: &mut Context<'_>,
        base: &mut Base<'_>,
        subject: MemberId,
        life: Life,
        sender: Option<QuerySender>,
    ) {
        let running = self.measurements.open.contains_key(&subject);
        if !running && self.measurements.open.len() >= MEASUREMENTS_MAX {
            cx.stats.queries_dropped += u64::from(sender.is_some());
            return;
        }

        if !running {
            base.records.entry(subject).state.measurement_began(cx.now);
        }
        let measurement =
            self.measurements.open.entry(subject).or_insert_with(|| Measurement::new(life, cx.now));
        if let Some(sender) = sender {
            sender.join(&mut measurement.senders, cx.stats);
        }
    }

    /// A ping of a measurement was answered. With half of them, the link is good whatever becomes
    /// of the others.
    pub(in crate::detector) fn measurement_acked(
        &mut self,
        base: &mut Base<'_>,
        subject: MemberId,
        sent: Time,
        by_tunnel: bool,
        is_late: bool,
    ) {
        let Some(measurement) = self.measurements.open.get_mut(&subject) else { return };
        if !measurement.count_ack(sent, by_tunnel, is_late) {
            return;
        }

        let lost_since = measurement.lost_since_first_ack(sent);
        if lost_since <= 1 || !self.needs_proof(base, subject) {
            self.change_link(base, subject, LinkState::enough_acks);
        }
    }

    /// The members whose measurements are due, in id order.
    pub(in crate::detector) fn due_measurements(&self, now: Time) -> Vec<MemberId> {
        let due = self.measurements.open.iter().filter(|(_, measurement)| measurement.due <= now);
        due.map(|(subject, _)| *subject).collect()
    }

    /// Sends the next ping of a measurement, or finishes the measurement.
    pub(in crate::detector) fn continue_measurement(
        &mut self,
        cx: &mut Context<'_>,
        base: &mut Base<'_>,
        subject: MemberId,
    ) -> Option<Measured> {
        let live = cx.table.live_life(subject);
        let measurement = self.measurements.open.get_mut(&subject)?;
        match measurement.advance(cx.now, live, cx.config.period, base.timing.detection_time) {
            Step::Ping => base.ping_subject(cx, subject, Observation::Links(LinkPing::Measurement)),
            Step::Wait => {}
            Step::Finish { acks } => {
                let measurement = self.measurements.open.remove(&subject)?;
                return Some(self.finish_measurement(cx, base, subject, &measurement, acks));
            }
        }
        None
    }

    fn finish_measurement(
        &mut self,
        cx: &mut Context<'_>,
        base: &mut Base<'_>,
        subject: MemberId,
        measurement: &Measurement,
        acks: u32,
    ) -> Measured {
        let is_valid = measurement.sent == PINGS && base.may_accuse(cx);
        let own_loss = base.own.loss_to_others(subject);
        let finding = if is_valid { finding(acks, own_loss) } else { Finding::Abstain };

        let last_ack = base.records.link(subject).acked;
        let last_ack_age = last_ack.map_or(Duration::MAX, |acked| cx.now.since(acked));
        for sender in &measurement.senders {
            let needs_repeats =
                base.records.state(sender.id).has_failed_measurement() || own_loss > 0.5;
            let vote = opinion(sender, finding, last_ack_age, false);
            send_repeated(cx, vote, needs_repeats && sender.may_gossip);
        }
        let life = measurement.life;
        if !is_valid {
            return Measured { life, finding, may_have_healed: false };
        }

        let last_lost = measurement.unanswered.last().copied();
        let follows_all_losses = |acked: Time| last_lost.is_none_or_before(acked);
        if finding == Finding::Vouch {
            let has_healed = measurement.first_acked.is_some_and(follows_all_losses);
            let needs_proof = self.needs_proof(base, subject);
            self.change_link(base, subject, |state| {
                state.measurement_passed(has_healed, needs_proof)
            });
        } else {
            let fault = measurement.fault(acks, last_ack);
            let is_to_blame = (fault == LinkFault::Cut || self.reaches_others_well(base, subject))
                && !is_behind_full_queue(cx, base.own, subject);
            self.change_link(base, subject, |state| {
                state.measurement_failed(cx.now, fault, is_to_blame)
            });
        }

        // The fault may be over, also if a single ping was lost since. Without a new measurement,
        // the member would stay unreachable until its next regular ping.
        let has_one_loss =
            acks > 1 && measurement.lost_since_first_ack(cx.now) == 1 && !cx.is_congested(subject);
        let may_have_healed = has_one_loss || last_ack.is_some_and(follows_all_losses);
        Measured { life, finding, may_have_healed }
    }

    /// Whether five acks may be luck. If the other links are lossy too, no link could give a better
    /// proof.
    fn needs_proof(&self, base: &Base<'_>, subject: MemberId) -> bool {
        base.records.state(subject).has_heavy_loss() && self.reaches_others_well(base, subject)
    }

    /// Whether this node's links work, apart from those that are known to be bad. Otherwise several
    /// bad links would hide each other.
    fn reaches_others_well(&self, base: &Base<'_>, subject: MemberId) -> bool {
        let counts = |id: MemberId| {
            id != subject
                && !base.records.state(id).has_failed_measurement()
                && !self.is_unreachable(base.records, id)
        };
        let loss = base.own.loss_to(counts, GOOD_LINK_PINGS_MIN);
        loss.unwrap_or_else(|| base.own.loss_to_others(subject)) < OWN_LOSS_MAX
    }
}

/// Whether congestion explains the lost pings to this member and to others. Measuring and reporting
/// all these links would keep the queue full.
pub(in crate::detector) fn is_behind_full_queue(
    cx: &Context<'_>,
    own: &OwnHistory,
    id: MemberId,
) -> bool {
    cx.is_congested(id) && own.loss_to_others(id) >= OWN_LOSS_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_five_acks_are_a_vouch_and_a_lossy_node_abstains() {
        use Finding::{Abstain, Confirm, Vouch};
        for (acks, own_loss, expected) in [
            (5, 0.0, Vouch),
            (5, 1.0, Vouch),
            (4, 0.15, Confirm),
            (4, 0.25, Abstain),
            (0, 0.55, Confirm),
            (0, 0.65, Abstain),
        ] {
            assert_eq!(finding(acks, own_loss), expected, "{acks} acks, own loss {own_loss}");
        }
    }
}
