//! The watch: which members a node pings, when, and how long it waits.
//!
//! ```text
//!   each period ── ping the subject of this period ──> ack  ──> the member is alive
//!        │                                             late ──> lost_ping.rs
//!        ├─ new subject ── one stream, to learn whether its port answers
//!        ├─ nobody vouches for a member ── search the ring for further silent ones
//!        └─ nothing heard ── ping the members that were in contact last, and search the ring
//! ```
//! Each member is pinged once a period, by one of its observers, at a point of the period that its
//! id fixes. So a crash is noticed after half a period on average.
//!
//! # Rules
//! T is the period.
//!
//! - A stream is opened once to each subject.
//!   - Why: Only a port that was open can prove a crash.
//!   - Test: `blast-radius-mass-kill`.
//! - If nobody vouches, the next members on the ring are pinged for 2 T; after a refusal in a small
//!   cluster, at once.
//!   - Why: Their observers may be dead too.
//!   - Test: `survivors-2-of-100`, `refusals-of-nine-ports`.
//!   - Note: `lost_ping.rs` starts the search.
//! - If all subjects are silent, or over three quarters unreachable, that search covers 64 members
//!   a period.
//!   - Why: Most members may be dead, or invented.
//!   - Test: `survivors-2-of-100`, `ack-that-ends-a-silence`.
//! - After 1.1 T without any message, two members are pinged.
//!   - Why: A node whose subjects are all silent may still accuse.
//!   - Test: `invented_members_do_not_hide_a_death` of the node crate, in most runs.
//! - A quarter of the streams is reserved for recently heard members.
//!   - Why: Streams to dead hosts must not use them all.
//!   - Test: `ack-that-ends-a-silence`.
//!   - Note: `Context::stream_limit` keeps the reserve.
//!
//! # Limits
//! A search of 64 members a period is 32 times a node's idle rate of datagrams. Frequent short
//! stalls cause more messages than with SWIM.

use std::time::Duration;

use headcount_fanout::subject_of_period;
use headcount_state::{MemberId, Time};

use super::clock::PeriodClock;
use crate::config::{Config, OBSERVERS};
use crate::detector::FailureDetector;
use crate::detector::condition::Condition;
use crate::shared::context::Context;
use crate::shared::pings::{Observation, Ping, Purpose};
use crate::shared::streams::PROBES_MAX;
use crate::timers::Timer;

/// Streams that are opened to new subjects in one period, to learn whether their ports accept them.
const STREAM_CHECKS_PER_PERIOD: usize = 2;

/// Members that a wide search pings in one period. So a few survivors of 100 find each other before
/// they are suppressed.
const WIDE_SEARCH: usize = 64;

/// Which members this node observes, and when.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    pub(crate) clock: PeriodClock,
    /// The members that this node observes in the view with this id, nearest first.
    pub(crate) subjects: Vec<MemberId>,
    subjects_of_view: Option<u64>,
    /// The period for which the timer is set.
    next_period: Option<i64>,
    /// Until then this node searches the ring.
    pub(crate) alarm_until: Time,
    /// The hash of the table with which all subjects answered over a stream.
    pub(crate) streams_checked: Option<u64>,
    /// The earliest time for the next contact probes.
    next_contact_probe: Time,
}

impl Watch {
    pub(crate) fn new(config: &Config, now: Time) -> Watch {
        Watch {
            clock: PeriodClock::new(config.period, now),
            subjects: Vec::new(),
            subjects_of_view: None,
            next_period: None,
            alarm_until: Time::ZERO,
            streams_checked: None,
            next_contact_probe: now,
        }
    }

    /// The period that begins: the one for which the timer was set, although the clock may have
    /// been corrected a little since.
    fn period(&self, now: Time) -> i64 {
        let running = self.clock.period(now);
        self.next_period.filter(|next| running.abs_diff(*next) <= 1).unwrap_or(running)
    }

    /// The member to ping in this period. Nodes agree on the period only modulo [`OBSERVERS`], so
    /// the turn must not depend on more. Otherwise the turns of a small cluster would coincide, and
    /// leave periods without a ping.
    fn subject(&self, period: i64) -> Option<MemberId> {
        subject_of_period(&self.subjects, period.rem_euclid(OBSERVERS as i64))
    }
}

/// At which point of a period a member is pinged, from 0 to 1. Ids are hashes.
fn offset(id: MemberId) -> f64 {
    f64::from(id.as_u64() as u32) / (f64::from(u32::MAX) + 1.0)
}

impl FailureDetector {
    /// Finds the subjects of this node anew when the view has changed.
    fn update_subjects(&mut self, cx: &Context<'_>) {
        let view = cx.table.summary().view_id;
        if self.watch.subjects_of_view != Some(view) {
            self.watch.subjects.clear();
            self.watch.subjects.extend(cx.ring().subjects(cx.table.own_id()));
            self.watch.subjects_of_view = Some(view);
        }
    }

    /// A period begins: pings its subject.
    pub(crate) fn observe(&mut self, cx: &mut Context<'_>) {
        self.watch.clock.slew(cx.now);
        self.update_subjects(cx);
        let period = self.watch.period(cx.now);

        if cx.table.is_member() {
            if let Some(subject) = self.watch.subject(period) {
                self.base().ping_subject(cx, subject, Observation::Watch);
            }
            self.check_streams(cx);
            self.search(cx);
            self.rejoin.check_inbound(cx, &self.timing);
        }
        self.follow_silences(cx, period);

        let next = self.watch.subject(period + 1).map_or(0.5, offset);
        let due = self.watch.clock.when(cx.now, period + 1, next);
        self.watch.next_period = Some(period + 1);
        cx.timers.set(Timer::Period, Some(due));
    }

    pub(crate) fn ping_by_stream(&mut self, cx: &mut Context<'_>, id: MemberId, purpose: Purpose) {
        if cx.streams.probes() >= cx.stream_limit(id, PROBES_MAX) || !cx.pay_for_stream(id) {
            return;
        }
        let timeout = self.answer_time(cx, id);
        let patience = self.timing.detection_time;
        let Some(ping) = cx.prepare_ping(id, purpose, timeout, patience) else {
            return;
        };
        let Some(nonce) = cx.register_ping(Ping { by_stream: true, ..ping }) else { return };
        cx.stats.probes += 1;
        if !cx.streams.open_probe(nonce, ping.target(), ping.address) {
            cx.pings.take(nonce);
        }
    }

    /// Pings a silent member by stream. One that never answered gets few streams, because a
    /// stranger may have invented it to direct them at somebody.
    pub(super) fn try_port(&mut self, cx: &mut Context<'_>, id: MemberId, purpose: Observation) {
        let link = &mut self.records.entry(id).link;
        if link.acked.is_some() || link.may_check_stream(cx.now, self.timing.period) {
            self.ping_by_stream(cx, id, Purpose::Observation(purpose));
        }
    }

    /// How long an ack of `id` may take.
    pub(crate) fn answer_time(&self, cx: &Context<'_>, id: MemberId) -> Duration {
        self.records.answer_time(cx, &self.timing, id)
    }

    /// The same, but at most what this node's links usually need. A verdict takes several rounds of
    /// questions, which must not each wait as long as the member used to stall. A later ack still
    /// ends the investigation.
    pub(super) fn usual_answer_time(&self, cx: &Context<'_>, id: MemberId) -> Duration {
        let usual = self.timing.ceiling().max(self.records.mean_round_trip() * 2);
        self.answer_time(cx, id).min(usual)
    }

    /// How long an ack may take if the member's port refuses streams.
    pub(crate) fn short_answer_time(&self, id: MemberId) -> Duration {
        self.records.link(id).short_timeout(&self.timing)
    }

    /// Opens streams to subjects that have not answered over one yet. In a small cluster to all
    /// other members: if most processes die they become subjects at once, and then it is too late.
    fn check_streams(&mut self, cx: &mut Context<'_>) {
        let state = Some(cx.table.summary().sync);
        if self.watch.streams_checked == state {
            return;
        }

        let mut opened = 0;
        let mut all = true;
        let small = cx.table.live_len() <= 2 * OBSERVERS + 1;
        let count = if small { 2 * OBSERVERS } else { OBSERVERS };
        for id in cx.table.live_after(cx.table.own_id()).take(count) {
            let link = &mut self.records.entry(id).link;
            if link.port.is_open() {
                continue;
            }
            all = false;
            if link.may_check_stream(cx.now, self.timing.period) {
                self.ping_by_stream(cx, id, Purpose::Observation(Observation::StreamCheck));
                opened += 1;
            }
            if opened == STREAM_CHECKS_PER_PERIOD {
                break;
            }
        }
        self.watch.streams_checked = state.filter(|_| all);
    }

    /// Pings the next members on the ring that are not being dealt with, because their observers
    /// may be gone too. If all subjects are silent or over three quarters unreachable, most members
    /// may be dead, cut off or invented by a stranger. Then the search is wider, and includes every
    /// member that has answered before.
    pub(super) fn search(&mut self, cx: &mut Context<'_>) {
        let is_suppressed = self.condition(cx) == Condition::Suppressed;
        let subjects = &self.watch.subjects;
        let overdue = subjects.iter().filter(|id| self.records.get(**id).is_overdue()).count();
        let is_wide = overdue * 4 > subjects.len() * 3
            || subjects.iter().all(|id| self.records.get(*id).is_missed());
        let is_due = match is_suppressed {
            true => cx.now.since(cx.last_heard) < self.timing.detection_time * 2,
            false => is_wide,
        };
        if !is_due && self.watch.alarm_until < cx.now {
            return;
        }

        let is_unanswered = self.is_unanswered(cx);
        let lately = cx.now - self.timing.patience();
        let is_new = |id: &MemberId| {
            let record = self.records.get(*id);
            // Such a node opens no investigation for a missed ping. A member that it hears may yet
            // answer.
            let is_futile = is_suppressed
                || (is_unanswered && cx.heartbeats.get(*id).is_none_or(|it| it.at < lately));
            let is_dealt_with = record.has_inquiry() || (is_futile && record.is_missed());
            !is_dealt_with && !self.suspicions.contains(*id)
        };

        let mut members = self.records.select(|record| is_wide && record.link.acked.is_some());
        members.retain(is_new);
        let ring = cx.table.live_after(cx.table.own_id());
        members.extend(ring.filter(is_new).take(if is_wide { WIDE_SEARCH } else { OBSERVERS }));
        self.base().ping_also(cx, members);
    }

    /// Whether a live member may be dead, as far as this node knows.
    pub(crate) fn is_unconfirmed(&self, id: MemberId) -> bool {
        let record = self.records.get(id);
        let is_unvouched = record.investigation().is_some_and(|open| open.is_unvouched);
        is_unvouched || record.is_overdue() || self.suspicions.contains(id)
    }

    /// Sets the timer for [`FailureDetector::send_contact_probes`]. The answer must come before
    /// this node is suppressed. Otherwise a node that reaches few members would drop its
    /// investigations again and again.
    pub(crate) fn set_contact_probe_timer(&self, cx: &mut Context<'_>) {
        let watches = cx.has_observers() && cx.table.is_member();
        let due = (cx.last_heard + self.timing.silence()).max(self.watch.next_contact_probe);
        cx.timers
            .set(Timer::ContactProbe, (watches && !cx.peers.is_empty()).then_some(due.max(cx.now)));
    }

    /// This node has heard nobody for a while: pings the member that it was in contact with last,
    /// and another one.
    pub(crate) fn send_contact_probes(&mut self, cx: &mut Context<'_>) {
        self.watch.next_contact_probe = cx.now + self.timing.period;
        let may_answer = |id: MemberId| !self.records.link(id).is_silent();
        let heard = cx.heartbeats.latest(1).into_iter().find(|id| may_answer(*id));
        let last = heard.or_else(|| self.records.answered_last(may_answer));
        let last = last.or_else(|| cx.peers.next_probe(cx.rng));
        for id in last.into_iter().chain(cx.peers.next_probe(cx.rng)) {
            if !cx.pings.awaits(id) {
                self.base().ping_subject(cx, id, Observation::ContactProbe);
            }
        }
    }
}
