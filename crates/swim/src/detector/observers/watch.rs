//! The watch: which members a node pings, when, and how long it waits.
//!
//! ```text
//!   each period ── ping the subject of this period ──> ack  ──> the member is alive
//!        │                                             late ──> lost_ping.rs
//!        ├─ new subject ── one stream, to learn whether its port answers
//!        ├─ nobody vouches for a member ── ping all subjects, and those of members in doubt
//!        └─ nothing heard ── ping the member that answered last, and a random one
//! ```
//! Each member is pinged once a period, by one of its observers, at a point of the period that its id
//! fixes. So a crash is noticed after half a period on average.

use std::time::Duration;

use headcount_fanout::subject_of_period;
use headcount_state::{MemberId, Time};

use super::clock::PeriodClock;
use super::timing::{GREETINGS, REACH};
use crate::config::{Config, OBSERVERS};
use crate::detector::FailureDetector;
use crate::ground::context::Context;
use crate::ground::pings::{Ping, Purpose};
use crate::timers::Timer;

/// Which members this node observes, and when.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    pub(crate) clock: PeriodClock,
    /// The members that this node observes in the view with this id, nearest first.
    pub(crate) subjects: Vec<MemberId>,
    subjects_of_view: Option<u64>,
    /// The period for which the timer is set.
    next_period: Option<i64>,
    /// Until then all subjects are pinged every period.
    pub(crate) alarm_until: Time,
    /// The hash of the table, and the count of firewalls, with which all subjects answered over a stream.
    greeted: Option<(u64, u32)>,
    /// The earliest time for the next pings for a sign of life.
    next_sign: Time,
}

impl Watch {
    pub(crate) fn new(config: &Config, now: Time) -> Watch {
        Watch {
            clock: PeriodClock::new(config.period, now),
            subjects: Vec::new(),
            subjects_of_view: None,
            next_period: None,
            alarm_until: Time::ZERO,
            greeted: None,
            next_sign: now,
        }
    }

    /// The period that begins: the one for which the timer was set, although the clock may have been
    /// corrected a little since.
    fn period(&self, now: Time) -> i64 {
        let running = self.clock.period(now);
        self.next_period.filter(|next| running.abs_diff(*next) <= 1).unwrap_or(running)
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
        if cx.table.is_member() && !self.backoff.is_waiting() {
            if let Some(subject) = subject_of_period(&self.watch.subjects, period) {
                self.ping_subject(cx, subject, Purpose::Watch);
            }
            self.greet_subjects(cx);
            self.ping_all_in_alarm(cx);
            self.look_past_unanswered(cx);
            self.check_inbound(cx);
        }
        self.follow_silences(cx, period);
        let next = subject_of_period(&self.watch.subjects, period + 1).map_or(0.5, offset);
        let due = self.watch.clock.when(cx.now, period + 1, next);
        self.watch.next_period = Some(period + 1);
        cx.timers.set(Timer::Period, Some(due));
    }

    /// Pings a member with the timeout of its link.
    pub(crate) fn ping_subject(&mut self, cx: &mut Context<'_>, id: MemberId, purpose: Purpose) {
        let timeout = match purpose {
            // These measure this node's own links, so local health must not stretch them.
            Purpose::Backoff | Purpose::Sign => self.link_timeout(cx, id),
            _ if self.links.get(id).refuses() => self.hasty_time(id),
            _ => self.answer_time(cx, id),
        };
        self.ping_within(cx, id, purpose, timeout);
    }

    /// Pings a member whose port refuses streams, by this node or by another.
    pub(crate) fn ping_hastily(&mut self, cx: &mut Context<'_>, id: MemberId, purpose: Purpose) {
        let timeout = self.hasty_time(id);
        self.ping_within(cx, id, purpose, timeout);
    }

    fn ping_within(
        &mut self,
        cx: &mut Context<'_>,
        id: MemberId,
        purpose: Purpose,
        timeout: Duration,
    ) {
        let sent = cx.ping(id, purpose, timeout, self.timing.patience());
        cx.stats.probes += u64::from(sent);
        self.expect_answer(cx, id);
    }

    /// A member is pinged. From here on, `silence.rs` bounds the wait for its answer.
    pub(crate) fn expect_answer(&mut self, cx: &Context<'_>, id: MemberId) {
        if cx.has_observers() && cx.table.is_peer(id) {
            self.silences.pinged(cx.now, id, cx.now + self.timing.detection_time);
        }
    }

    pub(crate) fn ping_by_stream(&mut self, cx: &mut Context<'_>, id: MemberId, purpose: Purpose) {
        let (timeout, patience) = (self.answer_time(cx, id), self.timing.patience());
        let Some(ping) = cx.prepare_ping(id, purpose, timeout, patience) else { return };
        let Some(nonce) = cx.register_ping(Ping { by_stream: true, ..ping }) else { return };
        cx.stats.probes += 1;
        if !cx.streams.open_probe(nonce, ping.target(), ping.address) {
            cx.pings.take(nonce);
        }
    }

    /// Pings a silent member by stream. One that never answered gets few streams, because a stranger may
    /// have invented it to direct them at somebody.
    pub(super) fn try_port(&mut self, cx: &mut Context<'_>, id: MemberId, purpose: Purpose) {
        let period = self.timing.period;
        if self.links.get(id).acked.is_some() || self.links.may_greet(cx.now, id, period) {
            self.ping_by_stream(cx, id, purpose);
        }
    }

    /// How long an ack of `id` may take.
    pub(crate) fn answer_time(&self, cx: &Context<'_>, id: MemberId) -> Duration {
        self.stretched(self.link_timeout(cx, id))
    }

    fn link_timeout(&self, cx: &Context<'_>, id: MemberId) -> Duration {
        match cx.needs_stream(id) {
            true => self.links.get(id).longest_timeout(&self.timing),
            false => self.links.get(id).timeout(&self.timing),
        }
    }

    /// The same if its port refuses streams.
    pub(crate) fn hasty_time(&self, id: MemberId) -> Duration {
        self.stretched(self.links.get(id).hasty_timeout(&self.timing))
    }

    pub(super) fn stretched(&self, timeout: Duration) -> Duration {
        let longest = self.timing.period.max(timeout);
        self.local_health.stretch(timeout).min(longest)
    }

    /// Opens streams to subjects that have not answered over one yet. In a small cluster to all other
    /// members: if most processes die they become subjects at once, and then it is too late.
    fn greet_subjects(&mut self, cx: &mut Context<'_>) {
        let state = Some((cx.table.summary().sync, self.links.firewalls()));
        if self.watch.greeted == state {
            return;
        }
        let (mut greeted, mut all) = (0, true);
        let small = cx.table.live_len() <= 2 * OBSERVERS + 1;
        let count = if small { 2 * OBSERVERS } else { OBSERVERS };
        for id in cx.table.live_after(cx.table.own_id()).take(count) {
            let Some(record) = cx.table.get(id) else { continue };
            let (process, address) = (record.claim.life().instance, record.attributes.address);
            if self.links.get(id).port.is_open((process, address)) {
                continue;
            }
            all = false;
            if self.links.may_greet(cx.now, id, self.timing.period) {
                self.ping_by_stream(cx, id, Purpose::Greet);
                greeted += 1;
            }
            if greeted == GREETINGS {
                break;
            }
        }
        self.watch.greeted = state.filter(|_| all);
    }

    fn ping_all_in_alarm(&mut self, cx: &mut Context<'_>) {
        if self.watch.alarm_until >= cx.now {
            let doubted = |id: MemberId| self.is_doubted(id);
            let subjects = cx.ring().subjects_with_spares(cx.table.own_id(), REACH, doubted);
            self.ping_also(cx, subjects);
        }
    }

    /// Pings members besides the subject of the period, unless an answer is awaited already.
    pub(super) fn ping_also(&mut self, cx: &mut Context<'_>, members: Vec<MemberId>) {
        for id in members {
            if !self.investigations.contains(id) && !cx.pings.awaits(id) {
                self.ping_subject(cx, id, Purpose::Watch);
            }
        }
    }

    /// Whether a live member may be dead, as far as this node knows.
    pub(crate) fn is_doubted(&self, id: MemberId) -> bool {
        self.investigations.is_silent(id)
            || self.suspicions.contains(id)
            || self.unanswered.contains(id)
    }

    /// Sets the timer for [`FailureDetector::ping_for_sign_of_life`]. The answer must come before this node takes
    /// itself for deaf. Otherwise a node that reaches few members would drop its investigations again and again.
    pub(crate) fn set_sign_timer(&self, cx: &mut Context<'_>) {
        let watches = cx.has_observers() && cx.table.is_member() && !self.backoff.is_waiting();
        let due = (cx.last_heard + self.timing.silence()).max(self.watch.next_sign);
        cx.timers.set(Timer::Sign, (watches && !cx.peers.is_empty()).then_some(due.max(cx.now)));
    }

    /// This node has heard nobody for a while: pings two members.
    pub(crate) fn ping_for_sign_of_life(&mut self, cx: &mut Context<'_>) {
        self.watch.next_sign = cx.now + self.timing.period;
        let answered = self.links.answered_last(|id| !self.investigations.is_silent(id));
        let latest = answered.map_or_else(|| cx.heartbeats.latest(1), |id| vec![id]);
        let random = cx.peers.pick(cx.rng, &latest);
        for id in latest.into_iter().chain(random) {
            if !cx.pings.awaits(id) {
                self.ping_subject(cx, id, Purpose::Sign);
            }
        }
    }

    /// Pings the next member of a shuffled round over all of them.
    pub(crate) fn ping_any(&mut self, cx: &mut Context<'_>) {
        if let Some(id) = cx.peers.next_probe(cx.rng) {
            self.ping_subject(cx, id, Purpose::Watch);
        }
    }
}
