//! Early warning: detects a member that is degrading, before it fails.
//!
//! ```text
//!   observer: trend of its link (latency, loss, phi) ── grade, in each ping ──> member
//!   member:   median of its observers' grades ─┬─> its strain, in each ack
//!             late timers, local health, load ─┘
//! ```
//! All scores go from 0 (no problem) to 1. They are advisory; no member is removed because of them.
//! Only changes count, so a link that was always slow raises no warning.
//! `docs/measurements/health.md` has measured results.
//!
//! The warning has these limits:
//!
//! - A link that stays slow counts as normal after about a hundred pings.
//! - A sudden crash gives no warning, and a steady delay of little more than a tenth of the period
//!   may give none.
//! - A member can report any score it likes.
//! - The detectors `swim` and `lifeguard` ping each link too rarely to see a trend, so with them
//!   only the member's own symptoms count.
//!
//! Only the nodes that ping a member or get its table rounds learn its score. `headcount sim run`
//! counts their `Degrading` events as `early_warnings`.

use std::time::Duration;

use headcount_state::{MemberId, Time};

/// The early-warning score at or above which a member is reported as degrading. A degrading member
/// may fail soon. The score ranges from 0 (best) to 100 (worst).
pub const DEGRADING: u8 = 50;

/// Rises linearly from 0 at `from` to 1 at `to`.
fn ramp(value: f32, from: f32, to: f32) -> f32 {
    ((value - from) / (to - from)).clamp(0.0, 1.0)
}

/// Combines independent signs. The result grows with their number and strength.
fn combine(signs: impl IntoIterator<Item = f32>) -> f32 {
    1.0 - signs.into_iter().map(|sign| 1.0 - sign).product::<f32>()
}

/// Updates an exponentially weighted mean, in which the new value has the weight `share`.
fn update_mean(mean: &mut f32, value: f32, share: f32) {
    *mean += (value - *mean) * share;
}

/// Weight of a new ping in the recent means, which cover two or three pings.
const RECENT_WEIGHT: f32 = 0.4;

/// Weight of a new ping in the usual means, which cover about a hundred pings.
const USUAL_WEIGHT: f32 = 0.02;

/// Fewer answers than this do not show what is usual.
const ANSWERS_MIN: u16 = 6;

/// Deviation of the recent latency, in multiples of its usual variation: no strain up to the first
/// value, full strain from the second on.
const LATENCY: (f32, f32) = (1.0, 4.0);

/// The usual variation of the latency includes this many mean deviations.
const VARIATION_DEVIATIONS: f32 = 4.0;

/// The usual variation also includes this fraction of the usual latency.
const VARIATION_OF_LATENCY: f32 = 0.5;

/// Recent loss beyond the usual loss: no strain up to the first value, full strain from the second
/// on.
const LOSS: (f32, f32) = (0.2, 0.65);

/// Phi: no strain up to the first value, full strain from the second on.
const PHI: (f32, f32) = (3.0, 12.0);

/// Compares a link's recent quality with its usual one. Takes constant time per ping and 24 bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Trend {
    usual_us: f32,
    spread_us: f32,
    recent_us: f32,
    usual_loss: f32,
    recent_loss: f32,
    answers: u16,
}

impl Trend {
    /// Records the round trip of an answered ping, whether the answer was in time or late.
    pub fn answered(&mut self, took: Duration) {
        let took = took.as_micros() as f32;
        if self.answers == 0 {
            (self.usual_us, self.recent_us, self.spread_us) = (took, took, took / 2.0);
        }
        self.answers = self.answers.saturating_add(1);
        let usual = USUAL_WEIGHT.max(1.0 / f32::from(self.answers));
        update_mean(&mut self.recent_us, took, RECENT_WEIGHT);
        update_mean(&mut self.spread_us, (took - self.usual_us).abs(), usual);
        update_mean(&mut self.usual_us, took, usual);
    }

    /// Records whether a ping was answered in time.
    pub fn in_time(&mut self, in_time: bool) {
        let lost = f32::from(u8::from(!in_time));
        let usual = USUAL_WEIGHT.max(1.0 / f32::from(self.answers.max(ANSWERS_MIN)));
        update_mean(&mut self.recent_loss, lost, RECENT_WEIGHT);
        update_mean(&mut self.usual_loss, lost, usual);
    }

    /// The strain of the link, 0 to 1. `phi` is the phi accrual score of the peer's silence. A rise
    /// in latency below `latency_tolerance` is ignored.
    pub fn strain(&self, phi: f32, latency_tolerance: Duration) -> f32 {
        if self.answers < ANSWERS_MIN {
            return 0.0;
        }
        let variation =
            VARIATION_DEVIATIONS * self.spread_us + VARIATION_OF_LATENCY * self.usual_us;
        let off =
            (self.recent_us - self.usual_us) / (variation + latency_tolerance.as_micros() as f32);
        combine([
            ramp(off, LATENCY.0, LATENCY.1),
            ramp(self.recent_loss - self.usual_loss, LOSS.0, LOSS.1),
            ramp(phi, PHI.0, PHI.1),
        ])
    }
}

/// At most this many observers' grades are kept.
const GRADES_MAX: usize = 16;

/// The recent grades that observers gave to their links to this node.
#[derive(Clone, Debug, Default)]
pub struct Grades {
    grades: Vec<(MemberId, Time, u8)>,
    /// Number of grades above 0, usually none.
    strained: usize,
}

impl Grades {
    /// Records the grade that `observer` gives its link to this node, in percent.
    pub fn record(&mut self, now: Time, observer: MemberId, grade: u8) {
        let before = self.grades.iter().position(|(from, _, _)| *from == observer);
        let full = (self.grades.len() == GRADES_MAX).then_some(0);
        if let Some(position) = before.or(full) {
            let (_, _, removed) = self.grades.remove(position);
            self.strained -= usize::from(removed > 0);
        }
        self.grades.push((observer, now, grade));
        self.strained += usize::from(grade > 0);
    }

    /// The median of the grades since `since`, 0 to 1. For an even number it is the lower one of
    /// the middle two, so that one observer of two is not enough.
    pub fn median(&self, since: Time) -> f32 {
        if self.strained == 0 {
            return 0.0;
        }
        let lately = self.grades.iter().filter(|(_, at, _)| *at >= since);
        let mut lately: Vec<u8> = lately.map(|(_, _, grade)| *grade).collect();
        lately.sort_unstable();
        let middle = lately.len().saturating_sub(1) / 2;
        lately.get(middle).map_or(0.0, |grade| f32::from(*grade) / 100.0)
    }
}

/// Lateness of a timer as a fraction of the period: no strain up to the first value, full strain
/// from the second on.
const LATENESS: (f32, f32) = (0.1, 0.8);

/// Strain added by a fully late timer. Any process pauses once in a while, so one late timer is no
/// warning.
const LATE_TIMER_STRAIN: f32 = 0.3;

/// The strain of late timers halves in this many periods.
const LATE_HALF_LIFE_PERIODS: f32 = 20.0;

/// Local health score as a fraction of its maximum: no strain up to the first value, full strain
/// from the second on.
const LOCAL_HEALTH: (f32, f32) = (0.2, 0.8);

/// Load in percent: no strain up to the first value, full strain from the second on.
const LOAD: (f32, f32) = (80.0, 100.0);

/// Largest strain caused by load, so that load alone raises no warning.
const LOAD_STRAIN_MAX: f32 = 0.4;

/// The strain that a node measures on itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct OwnStrain {
    /// Strain from late timers as of `at`, 0 to 1.
    late: f32,
    at: Time,
}

impl OwnStrain {
    /// Records a timer that was due at `due` and fired at `now`.
    pub fn fired(&mut self, due: Time, now: Time, period: Duration) {
        let late =
            ramp(now.since(due).as_secs_f32() / period.as_secs_f32(), LATENESS.0, LATENESS.1);
        if late > 0.0 {
            self.late = (self.late_strain(now, period) + late * LATE_TIMER_STRAIN).min(1.0);
            self.at = now;
        }
    }

    /// The strain of this node, 0 to 1. Combines late timers, `local_health` (0 to 1), `load`
    /// (percent) and `observers`, the median of the observers' grades (0 to 1).
    pub fn strain(
        &self,
        now: Time,
        period: Duration,
        local_health: f32,
        load: Option<u8>,
        observers: f32,
    ) -> f32 {
        let load = ramp(load.map_or(0.0, f32::from), LOAD.0, LOAD.1) * LOAD_STRAIN_MAX;
        combine([
            self.late_strain(now, period),
            ramp(local_health, LOCAL_HEALTH.0, LOCAL_HEALTH.1),
            load,
            observers,
        ])
    }

    /// The strain from late timers alone, 0 to 1.
    pub fn late_strain(&self, now: Time, period: Duration) -> f32 {
        if self.late == 0.0 {
            return 0.0;
        }
        let periods = now.since(self.at).as_secs_f32() / period.as_secs_f32();
        self.late * (-periods / LATE_HALF_LIFE_PERIODS).exp2()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = Duration::from_secs(1);
    const TOLERANCE: Duration = Duration::from_millis(10);

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn at(s: u64) -> Time {
        Time::from_micros(s * 1_000_000)
    }

    fn steady(took: Duration) -> Trend {
        let mut trend = Trend::default();
        for _ in 0..50 {
            trend.in_time(true);
            trend.answered(took);
        }
        trend
    }

    #[test]
    fn a_link_is_strained_when_it_becomes_slow_not_when_it_always_was() {
        assert_eq!(steady(ms(400)).strain(0.0, TOLERANCE), 0.0);
        let mut trend = steady(ms(1));
        for _ in 0..3 {
            trend.answered(ms(100));
        }
        assert!(trend.strain(0.0, TOLERANCE) > 0.2, "{trend:?}");
        for _ in 0..200 {
            trend.answered(ms(100));
        }
        assert_eq!(trend.strain(0.0, TOLERANCE), 0.0, "it is usual now");
    }

    #[test]
    fn small_delays_and_one_lost_ping_are_no_warning() {
        let mut trend = steady(ms(1));
        (0..9).for_each(|_| trend.answered(ms(8)));
        assert_eq!(trend.strain(0.0, TOLERANCE), 0.0);
        let mut trend = steady(ms(1));
        trend.in_time(false);
        assert!(trend.strain(0.0, TOLERANCE) < 0.5, "{trend:?}");
        assert_eq!(Trend::default().strain(100.0, TOLERANCE), 0.0, "nothing is known of it");
    }

    #[test]
    fn only_loss_beyond_the_usual_counts() {
        let mut trend = steady(ms(1));
        (0..3).for_each(|_| trend.in_time(false));
        assert!(trend.strain(0.0, TOLERANCE) > 0.9, "{trend:?}");
        let mut lossy = Trend::default();
        for turn in 0..400 {
            lossy.in_time(turn % 2 == 0);
            lossy.answered(ms(1));
        }
        assert!(lossy.strain(0.0, TOLERANCE) < 0.3, "{lossy:?}");
    }

    #[test]
    fn signs_are_combined() {
        assert_eq!(combine([0.0, 0.0]), 0.0);
        assert_eq!(combine([0.5, 0.5]), 0.75);
        assert_eq!(combine([1.0, 0.2]), 1.0);
        let quiet = steady(ms(1)).strain(7.5, TOLERANCE);
        assert!((quiet - 0.5).abs() < 1e-6, "{quiet}");
    }

    #[test]
    fn one_observer_of_two_is_not_enough_for_a_warning() {
        let id = |number: u64| MemberId::of(&number.to_string());
        let mut grades = Grades::default();
        assert_eq!(grades.median(Time::ZERO), 0.0);
        grades.record(at(1), id(1), 90);
        grades.record(at(1), id(2), 0);
        assert_eq!(grades.median(Time::ZERO), 0.0);
        grades.record(at(2), id(3), 40);
        assert_eq!(grades.median(Time::ZERO), 0.4);
        grades.record(at(3), id(1), 0);
        assert_eq!(grades.median(Time::ZERO), 0.0, "only the latest of each counts");
        assert_eq!(grades.median(at(2)), 0.0, "0 and 40 are left");
        assert_eq!(grades.median(at(9)), 0.0);
        for number in 0..100 {
            grades.record(at(4), id(number), 100);
        }
        assert_eq!((grades.grades.len(), grades.median(at(4))), (GRADES_MAX, 1.0));
        for number in 0..100 {
            grades.record(at(5), id(number), 0);
        }
        assert_eq!((grades.strained, grades.median(at(4))), (0, 0.0));
    }

    #[test]
    fn strain_from_late_timers_adds_up_and_decays() {
        let mut own = OwnStrain::default();
        let strain = |own: &OwnStrain, s| own.strain(at(s), PERIOD, 0.0, None, 0.0);
        own.fired(at(1), at(1) + ms(50), PERIOD);
        assert_eq!(strain(&own, 2), 0.0);
        own.fired(at(3), at(4), PERIOD);
        own.fired(at(4), at(4), PERIOD);
        let near = |found: f32, expected: f32| assert!((found - expected).abs() < 1e-3, "{found}");
        near(strain(&own, 4), 0.3);
        near(strain(&own, 24), 0.15);
        own.fired(at(23), at(24), PERIOD);
        near(strain(&own, 24), 0.45);
        (0..9).for_each(|_| own.fired(at(23), at(24), PERIOD));
        near(strain(&own, 24), 1.0);
        near(strain(&own, 224), 0.0);
    }

    #[test]
    fn load_alone_is_no_warning_but_adds_to_other_signs() {
        let own = OwnStrain::default();
        let strain = |load, observers| own.strain(at(1), PERIOD, 0.0, load, observers);
        assert_eq!(strain(Some(80), 0.0), 0.0);
        assert!((strain(Some(100), 0.0) - LOAD_STRAIN_MAX).abs() < 1e-6);
        assert_eq!(strain(None, 0.5), 0.5);
        assert!((strain(Some(100), 0.5) - 0.7).abs() < 1e-6);
        assert_eq!(own.strain(at(1), PERIOD, 1.0, None, 0.0), 1.0);
    }
}
