//! When this node's link to a member becomes unreachable, and when that ends.
//!
//! An unreachable member gets no work from this node, but stays alive. There are two independent
//! causes: an **overdue silence** and a **bad link**. The member is reachable only while neither
//! holds. D is the detection time. Only the detector `observers` keeps this state.
//!
//! # Silence
//! ```text
//!   none ── pinged ──> Waiting ── swept ──> Swept
//!    ^ ^                │   │                 │
//!    │ └─── vouched ────┘   └── almost 3 D ───┴──> Overdue: UNREACHABLE
//!    └───── acked, at any stage
//! ```
//! One ack of the member itself ends any silence. Another member's vouch ends only a `Waiting` one.
//! A silence is overdue at once (`await_ack`) after this node was isolated, after an unreachable
//! member has changed its address or the parameters have changed, and on a cut link that nothing
//! else would ping. `../links/silence.rs` sends the pings.
//!
//! # Quality
//! ```text
//!   Usable ── measurement_failed, and the link is to blame ──> Bad: UNREACHABLE
//!     ^                                                         │
//!     └───────── enough_acks, or measurement_passed ────────────┘
//! ```
//! A measurement (`../links/measurement.rs`) sends ten pings, and passes with five acks. A link is
//! measured in a link test, and if others vouch for a member that misses this node's pings. The
//! link is *to blame* if no ack arrived or this node's other links work, unless congestion explains
//! the loss.
//!
//! One ack does not make a bad link usable. It starts another measurement, as do 30 periods without
//! one. The link is usable from the fifth ack of that measurement. The exception is
//! [`LinkFault::HeavyLoss`] while the other links work: if more than one ping between the five acks
//! was lost, a second measurement must get five acks too.
//!
//! So a member can stay unreachable for over 2 D after its link has recovered: a bad link is tried
//! at most once per D, and then needs five acks.
//!
//! # Outside this type
//! The state is dropped if the member restarts or is no longer live, and if the cluster changes to
//! another detector. A node that has been isolated for D shows all members as unreachable,
//! whatever their links' states (`../links/reach.rs`).

use headcount_state::Time;

use crate::detector::timing::Timing;

/// Periods in which a silent member must have been due for another ping before it is unreachable.
const RECHECKS_BEFORE_UNREACHABLE: u8 = 3;

/// What this node has concluded about its link to one member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkState {
    silence: Option<Silence>,
    quality: Quality,
    /// When the latest measurement began. The pause before the next one counts from then.
    measured: Option<Time>,
    /// The last complete measurement lost most pings, whether or not the link was to blame.
    has_failed_measurement: bool,
}

/// Pings without an ack.
#[derive(Clone, Copy, Debug)]
struct Silence {
    stage: Stage,
    /// When the first of them was sent.
    since: Time,
    next_ping: Time,
    /// Periods in which the member was due for another ping. A process that was paused has not had
    /// them.
    periods_due: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// An ack or a vouch ends the silence.
    Waiting,
    /// A sweep is trying the link. Only an ack ends the silence, and it starts no investigation.
    Swept,
    /// The member is unreachable until its next ack.
    Overdue,
}

#[derive(Clone, Copy, Debug)]
enum Quality {
    /// `was_cut` remembers a cut until the next measurement ends.
    Usable { was_cut: bool },
    /// The member is unreachable until a measurement gets enough acks.
    Bad { since: Time, fault: LinkFault },
}

/// How a link has failed its measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkFault {
    /// No ack arrived.
    Cut,
    /// At most three acks arrived, so five acks in the next measurement may be luck.
    HeavyLoss,
    /// Any other loss.
    Loss,
}

impl LinkState {
    pub(crate) fn new() -> LinkState {
        let quality = Quality::Usable { was_cut: false };
        LinkState { silence: None, quality, measured: None, has_failed_measurement: false }
    }

    /// Whether the member gets no work from this node.
    pub(crate) fn is_unreachable(&self) -> bool {
        self.is_overdue() || self.is_bad()
    }
}

/// The silence. Transitions to and from `Overdue` must run in `Records::change_state`, which counts
/// such members.
impl LinkState {
    /// A silence begins, unless one is running.
    pub(crate) fn pinged(&mut self, now: Time, next_ping: Time) {
        let stage = Stage::Waiting;
        self.silence.get_or_insert(Silence { stage, since: now, next_ping, periods_due: 0 });
    }

    /// A sweep takes over the running silence.
    pub(crate) fn swept(&mut self) {
        if let Some(silence) = &mut self.silence
            && silence.stage == Stage::Waiting
        {
            silence.stage = Stage::Swept;
        }
    }

    /// Another member has an ack.
    pub(crate) fn vouched(&mut self) {
        self.silence.take_if(|silence| silence.stage == Stage::Waiting);
    }

    /// The member itself has answered.
    pub(crate) fn acked(&mut self) {
        self.silence = None;
    }

    /// Once per period. True if it is time for [`LinkState::become_overdue`].
    pub(crate) fn count_period(&mut self, now: Time, timing: &Timing) -> bool {
        let running = self.silence.as_mut().filter(|silence| silence.stage != Stage::Overdue);
        let Some(silence) = running else { return false };
        let silent_for = now.since(silence.since);
        let is_due = silent_for >= timing.detection_time;
        silence.periods_due = silence.periods_due.saturating_add(is_due.into());
        silence.periods_due > RECHECKS_BEFORE_UNREACHABLE && silent_for >= timing.unreachable()
    }

    pub(crate) fn become_overdue(&mut self) {
        if let Some(silence) = &mut self.silence {
            silence.stage = Stage::Overdue;
        }
    }

    /// The member is unreachable until its next ack, and is due for a ping.
    pub(crate) fn await_ack(&mut self, now: Time) {
        let stage = Stage::Overdue;
        self.silence = Some(Silence { stage, since: now, next_ping: now, periods_due: 0 });
    }

    pub(crate) fn schedule_ping(&mut self, at: Time) {
        if let Some(silence) = &mut self.silence {
            silence.next_ping = at;
        }
    }

    pub(crate) fn next_ping(&self) -> Option<Time> {
        self.silence.map(|silence| silence.next_ping)
    }

    pub(crate) fn silent_since(&self) -> Option<Time> {
        self.silence.map(|silence| silence.since)
    }

    pub(crate) fn has_silence(&self) -> bool {
        self.silence.is_some()
    }

    pub(crate) fn is_swept(&self) -> bool {
        self.silence.is_some_and(|silence| silence.stage == Stage::Swept)
    }

    pub(crate) fn is_overdue(&self) -> bool {
        self.silence.is_some_and(|silence| silence.stage == Stage::Overdue)
    }
}

/// The quality.
impl LinkState {
    pub(crate) fn measurement_began(&mut self, now: Time) {
        self.measured = Some(now);
    }

    /// The running measurement shows a usable link, whatever becomes of its other pings.
    pub(crate) fn enough_acks(&mut self) {
        if self.is_bad() {
            self.quality = Quality::Usable { was_cut: self.is_cut() };
        }
    }

    /// A measurement has ended with at least five acks. It `has_healed` if no ping was lost after
    /// the first ack, and `needs_proof` if the acks may be luck.
    pub(crate) fn measurement_passed(&mut self, has_healed: bool, needs_proof: bool) {
        self.has_failed_measurement = false;

        // A cut that has healed may soon return, so the next measurement needs no pause.
        let follows_cut =
            self.is_cut() || matches!(self.quality, Quality::Usable { was_cut: true });
        if follows_cut && has_healed {
            self.measured = None;
        }

        self.quality = match self.quality {
            Quality::Bad { since, fault: LinkFault::HeavyLoss } if needs_proof => {
                Quality::Bad { since, fault: LinkFault::Loss }
            }
            Quality::Bad { .. } | Quality::Usable { .. } => {
                Quality::Usable { was_cut: self.is_cut() }
            }
        };
    }

    /// A measurement has ended with fewer than five acks.
    pub(crate) fn measurement_failed(&mut self, now: Time, found: LinkFault, is_to_blame: bool) {
        use LinkFault::{Cut, Loss};

        self.has_failed_measurement = true;
        self.quality = match self.quality {
            Quality::Usable { .. } if is_to_blame => Quality::Bad { since: now, fault: found },
            Quality::Usable { .. } => Quality::Usable { was_cut: found == Cut },
            // Only the measurement that makes a link bad decides whether it counts as cut.
            Quality::Bad { fault: Cut, .. } => self.quality,
            Quality::Bad { since, .. } if found == Cut => Quality::Bad { since, fault: Loss },
            Quality::Bad { since, .. } => Quality::Bad { since, fault: found },
        };
    }

    pub(crate) fn bad_since(&self) -> Option<Time> {
        let Quality::Bad { since, .. } = self.quality else { return None };
        Some(since)
    }

    pub(crate) fn is_bad(&self) -> bool {
        matches!(self.quality, Quality::Bad { .. })
    }

    pub(crate) fn is_cut(&self) -> bool {
        matches!(self.quality, Quality::Bad { fault: LinkFault::Cut, .. })
    }

    pub(crate) fn has_heavy_loss(&self) -> bool {
        matches!(self.quality, Quality::Bad { fault: LinkFault::HeavyLoss, .. })
    }

    pub(crate) fn measured(&self) -> Option<Time> {
        self.measured
    }

    pub(crate) fn has_failed_measurement(&self) -> bool {
        self.has_failed_measurement
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const SEC: Duration = Duration::from_secs(1);
    const TIMING: Timing = Timing { period: SEC, detection_time: Duration::from_secs(5) };

    fn at(second: u32) -> Time {
        Time::ZERO + SEC * second
    }

    fn silent() -> LinkState {
        let mut state = LinkState::new();
        state.pinged(at(0), at(5));
        state
    }

    fn bad(fault: LinkFault) -> LinkState {
        let mut state = LinkState::new();
        state.measurement_began(at(0));
        state.measurement_failed(at(5), fault, true);
        state
    }

    #[test]
    fn a_silence_counts_from_its_first_ping_and_is_overdue_after_13_periods() {
        let mut state = silent();
        state.pinged(at(3), at(8));
        assert_eq!((1..20).find(|second| state.count_period(at(*second), &TIMING)), Some(13));
        assert!(!state.is_unreachable());

        state.become_overdue();
        assert!(state.is_unreachable());
        assert!(!state.count_period(at(14), &TIMING));
    }

    #[test]
    fn an_ack_ends_every_silence_and_a_vouch_only_a_waiting_one() {
        type Transition = fn(&mut LinkState);
        let stages: [(Transition, bool); 4] = [
            (|_| {}, false),
            (LinkState::swept, true),
            (LinkState::become_overdue, true),
            (|state| state.await_ack(at(1)), true),
        ];
        for (enter, outlasts_vouch) in stages {
            let mut state = silent();
            enter(&mut state);
            state.vouched();
            assert_eq!(state.has_silence(), outlasts_vouch);
            state.acked();
            assert!(!state.has_silence() && !state.is_unreachable());
        }
    }

    #[test]
    fn a_sweep_does_not_make_an_overdue_member_reachable() {
        let mut state = silent();
        state.become_overdue();
        state.swept();
        assert!(state.is_unreachable());
    }

    #[test]
    fn a_failed_measurement_marks_the_link_only_if_the_link_is_to_blame() {
        for is_to_blame in [false, true] {
            let mut state = LinkState::new();
            state.measurement_failed(at(5), LinkFault::Loss, is_to_blame);
            assert!(state.has_failed_measurement());
            assert_eq!(state.is_unreachable(), is_to_blame);
        }
    }

    #[test]
    fn a_member_is_unreachable_until_both_its_silence_and_its_bad_link_have_ended() {
        let ends = [LinkState::acked, LinkState::enough_acks];
        for first in 0..2 {
            let mut state = bad(LinkFault::Cut);
            state.await_ack(at(6));
            ends[first](&mut state);
            assert!(state.is_unreachable());
            ends[1 - first](&mut state);
            assert!(!state.is_unreachable());
        }
    }

    #[test]
    fn heavy_loss_ends_only_with_a_second_good_measurement_if_proof_is_needed() {
        let mut state = bad(LinkFault::HeavyLoss);
        state.measurement_passed(false, true);
        assert_eq!(state.bad_since(), Some(at(5)));
        state.measurement_passed(false, true);
        assert!(!state.is_unreachable());

        let mut state = bad(LinkFault::HeavyLoss);
        state.measurement_passed(false, false);
        assert!(!state.is_unreachable());
    }

    #[test]
    fn only_the_measurement_that_marks_a_link_decides_whether_it_is_cut() {
        use LinkFault::{Cut, HeavyLoss};
        for (first, second, is_cut) in [(Cut, HeavyLoss, true), (HeavyLoss, Cut, false)] {
            let mut state = bad(first);
            state.measurement_failed(at(35), second, true);
            assert_eq!((state.is_cut(), state.bad_since()), (is_cut, Some(at(5))));
        }
    }

    #[test]
    fn the_next_measurement_needs_no_pause_after_a_cut_has_healed() {
        use LinkFault::{Cut, Loss};
        for (fault, has_healed, pauses) in
            [(Cut, true, false), (Cut, false, true), (Loss, true, true)]
        {
            let mut state = bad(fault);
            state.enough_acks();
            state.measurement_passed(has_healed, false);
            assert_eq!(state.measured().is_some(), pauses);
        }
    }
}
