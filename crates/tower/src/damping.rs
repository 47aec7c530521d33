//! Flap damping, as routers apply it to routes (RFC 2439). A member gets a penalty each time it
//! goes away, and the penalty decays with time. Above a threshold, the member is not inserted until
//! the penalty has decayed.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount::member::MemberId;
use tokio::time::Instant;

/// At most this many penalties are kept. Beyond that the smallest are dropped.
const PENALTIES_MAX: usize = 4_096;

/// Penalties up to this value are dropped first.
const NEGLIGIBLE: f64 = 1.0 / 16.0;

const DAY: Duration = Duration::from_secs(86_400);

/// Settings for damping members that come and go.
///
/// A member's penalty grows by one each time it goes away, and halves every `half_life`. When it
/// reaches `suppress`, the member is held back until it has decayed to `reuse`.
///
/// With the defaults, two flaps in a row have no effect. A third within 20 s delays the member by
/// about 85 s. Each further flap delays it longer, up to `longest`. A flap counts from when the
/// node saw it, even if the balancer is polled much later. If the balancer is idle for more events
/// than the node buffers (`event_buffer`, 1,024 by default), it counts at most one flap per member
/// for that time.
///
/// Damping does not apply to the last remaining member, or to a member that was only unreachable
/// from this node. Nor does it apply to a process that has restarted after fast crash detection
/// proved its predecessor dead.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Damping {
    half_life: Duration,
    suppress: f64,
    reuse: f64,
    longest: Duration,
}

impl Default for Damping {
    /// Half-life 60 s, `suppress` 2.5, `reuse` 1, longest delay 5 minutes.
    fn default() -> Damping {
        Damping {
            half_life: Duration::from_secs(60),
            suppress: 2.5,
            reuse: 1.0,
            longest: Duration::from_secs(300),
        }
    }
}

impl Damping {
    /// Disables damping.
    pub fn off() -> Damping {
        Damping { suppress: f64::INFINITY, ..Damping::default() }
    }

    /// Sets the time in which a penalty halves: 1 s to 1 day, default 60 s.
    #[must_use]
    pub fn half_life(self, half_life: Duration) -> Damping {
        Damping { half_life: half_life.clamp(Duration::from_secs(1), DAY), ..self }
    }

    /// Sets the penalty from which a member is held back (default 2.5), and the penalty at which it
    /// may return (default 1). `reuse` is at least 0.1 and at most `suppress`.
    #[must_use]
    pub fn thresholds(self, suppress: f64, reuse: f64) -> Damping {
        let suppress = suppress.max(0.1);
        Damping { suppress, reuse: reuse.max(0.1).min(suppress), ..self }
    }

    /// Sets the longest delay of a member that stays up: at most 1 day, default 5 minutes.
    #[must_use]
    pub fn longest(self, longest: Duration) -> Damping {
        Damping { longest: longest.min(DAY), ..self }
    }

    /// The largest penalty, which decays to `reuse` within the longest delay.
    fn ceiling(&self) -> f64 {
        let halvings = self.longest.as_secs_f64() / self.half_life.as_secs_f64();
        (self.reuse * halvings.min(64.0).exp2()).max(self.suppress.min(f64::MAX))
    }
}

/// The members' penalties.
#[derive(Debug)]
pub(crate) struct Penalties {
    damping: Damping,
    by_member: BTreeMap<MemberId, Penalty>,
}

#[derive(Clone, Copy, Debug)]
struct Penalty {
    value: f64,
    at: Instant,
    suppressed: bool,
}

impl Penalties {
    pub(crate) fn new(damping: Damping) -> Penalties {
        Penalties { damping, by_member: BTreeMap::new() }
    }

    /// Adds one to the member's penalty, because it went away at the time `at`.
    pub(crate) fn add(&mut self, member: MemberId, at: Instant) {
        let value = (self.value(member, at) + 1.0).min(self.damping.ceiling());
        // The flag alone is stale if the suppression ended while the balancer was idle.
        let was_suppressed = self.suppressed_until(member, at).is_some();
        let suppressed = was_suppressed || value >= self.damping.suppress;
        self.by_member.insert(member, Penalty { value, at, suppressed });
        if self.by_member.len() > PENALTIES_MAX {
            self.drop_smallest(at);
        }
    }

    /// When the member may be inserted; `None` means now.
    pub(crate) fn suppressed_until(&mut self, member: MemberId, now: Instant) -> Option<Instant> {
        let penalty = self.by_member.get_mut(&member).filter(|penalty| penalty.suppressed)?;
        let halvings = (penalty.value / self.damping.reuse).log2().max(0.0);
        let wait = self.damping.half_life.mul_f64(halvings).min(self.damping.longest);
        let until = penalty.at + wait;
        penalty.suppressed = until > now;
        penalty.suppressed.then_some(until)
    }

    /// The member's current penalty.
    pub(crate) fn value(&self, member: MemberId, now: Instant) -> f64 {
        let Some(Penalty { value, at, .. }) = self.by_member.get(&member) else { return 0.0 };
        let age = now.saturating_duration_since(*at).as_secs_f64();
        value * (-age / self.damping.half_life.as_secs_f64()).exp2()
    }

    /// Drops negligible penalties, and at least a sixteenth of all.
    fn drop_smallest(&mut self, now: Instant) {
        let members: Vec<MemberId> = self.by_member.keys().copied().collect();
        let mut values: Vec<(f64, MemberId)> =
            members.into_iter().map(|member| (self.value(member, now), member)).collect();
        values.sort_unstable_by(|a, b| a.0.total_cmp(&b.0));
        for (place, (value, member)) in values.into_iter().enumerate() {
            if value > NEGLIGIBLE && place >= PENALTIES_MAX / 16 {
                break;
            }
            self.by_member.remove(&member);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member() -> MemberId {
        MemberId::of("a")
    }

    fn after(start: Instant, seconds: u64) -> Instant {
        start + Duration::from_secs(seconds)
    }

    #[test]
    fn two_flaps_have_no_effect_and_each_further_one_delays_longer() {
        let start = Instant::now();
        let mut penalties = Penalties::new(Damping::default());
        let mut rows = Vec::new();
        for flap in 0..5 {
            let now = after(start, flap * 10);
            penalties.add(member(), now);
            let until = penalties.suppressed_until(member(), now);
            let wait = until.map_or(0.0, |until| (until - now).as_secs_f64());
            rows.push(format!("{:.2} {wait:.0}", penalties.value(member(), now)));
        }
        assert_eq!(rows, ["1.00 0", "1.89 0", "2.68 85", "3.39 106", "4.02 120"]);
    }

    #[test]
    fn a_member_that_returned_keeps_its_remaining_penalty() {
        let start = Instant::now();
        let mut penalties = Penalties::new(Damping::default());
        for flap in 0..3 {
            penalties.add(member(), after(start, flap));
        }
        let until = penalties.suppressed_until(member(), after(start, 2)).expect("it waits");
        assert!(penalties.suppressed_until(member(), until - Duration::from_millis(1)).is_some());
        assert_eq!(penalties.suppressed_until(member(), until), None);
        assert!((penalties.value(member(), until) - 1.0).abs() < 0.01);
        penalties.add(member(), until);
        assert_eq!(penalties.suppressed_until(member(), until), None, "two is below the threshold");
        penalties.add(member(), until);
        assert!(penalties.suppressed_until(member(), until).is_some(), "three is not");
    }

    #[test]
    fn a_flap_during_suppression_extends_it() {
        let start = Instant::now();
        let mut penalties = Penalties::new(Damping::default());
        for _ in 0..3 {
            penalties.add(member(), start);
        }
        let later = after(start, 80);
        assert!(penalties.suppressed_until(member(), later).is_some());
        penalties.add(member(), later);
        assert!(
            penalties.value(member(), later) < 2.5,
            "below the threshold for a new suppression"
        );
        assert!(penalties.suppressed_until(member(), later).is_some());
    }

    #[test]
    fn the_delay_is_bounded() {
        let start = Instant::now();
        let mut penalties = Penalties::new(Damping::default());
        for _ in 0..1_000 {
            penalties.add(member(), start);
        }
        assert!(penalties.value(member(), start) <= 32.0);
        let until = penalties.suppressed_until(member(), start).expect("it waits");
        assert_eq!(until - start, Duration::from_secs(300));
    }

    #[test]
    fn settings_out_of_range_are_clamped() {
        let start = Instant::now();
        let odd = Damping::default().half_life(Duration::ZERO).thresholds(-1.0, f64::NAN);
        let mut penalties = Penalties::new(odd.longest(Duration::MAX));
        penalties.add(member(), start);
        assert!(penalties.suppressed_until(member(), start).is_some_and(|until| until > start));
        let mut off = Penalties::new(Damping::off());
        for _ in 0..100 {
            off.add(member(), start);
        }
        assert_eq!(off.suppressed_until(member(), start), None);
    }

    #[test]
    fn the_number_of_penalties_is_bounded_and_the_largest_are_kept() {
        let start = Instant::now();
        let mut penalties = Penalties::new(Damping::default());
        for _ in 0..3 {
            penalties.add(member(), start);
        }
        for other in 0..2 * PENALTIES_MAX {
            penalties.add(MemberId::of(&format!("n{other}")), start);
            assert!(penalties.by_member.len() <= PENALTIES_MAX);
        }
        assert!(penalties.suppressed_until(member(), start).is_some());
    }
}
