//! Cluster health: how many members are up.

use std::fmt;
use std::time::Duration;

use headcount_state::Time;

/// Health level of a cluster. Better levels compare as smaller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum HealthLevel {
    /// At least 90 % of the members are up.
    #[default]
    Healthy,
    /// At least 70 % of the members are up.
    Degraded,
    /// At least half of the members are up.
    Critical,
    /// Less than half of the members are up.
    Failed,
}

impl HealthLevel {
    /// All levels, best first.
    pub const ALL: [HealthLevel; 4] =
        [HealthLevel::Healthy, HealthLevel::Degraded, HealthLevel::Critical, HealthLevel::Failed];

    /// The level in capitals, as shown to people.
    pub const fn as_str(self) -> &'static str {
        match self {
            HealthLevel::Healthy => "HEALTHY",
            HealthLevel::Degraded => "DEGRADED",
            HealthLevel::Critical => "CRITICAL",
            HealthLevel::Failed => "FAILED",
        }
    }

    /// The health level of a cluster in which `present` members are up, out of a total given by `of`. An empty cluster
    /// is healthy.
    pub fn of(present: usize, of: usize) -> HealthLevel {
        let at_least = |percent: usize| present * 100 >= of * percent;
        match () {
            () if at_least(90) => HealthLevel::Healthy,
            () if at_least(70) => HealthLevel::Degraded,
            () if at_least(50) => HealthLevel::Critical,
            () => HealthLevel::Failed,
        }
    }
}

impl fmt::Display for HealthLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Why members are missing, as far as this node can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MissingCause {
    /// The missing members failed one at a time, or their processes are known to have ended.
    Failed,
    /// Most of the missing members were lost together, and none of their ports refused connections. That suggests a
    /// network partition, in which they may be alive on the other side.
    CutOff,
    /// This node hears no other member. The fault is probably its own, and the state of the others
    /// is unknown.
    Isolated,
}

impl MissingCause {
    /// The cause in lower case with underscores.
    pub const fn as_str(self) -> &'static str {
        match self {
            MissingCause::Failed => "members_failed",
            MissingCause::CutOff => "cut_off",
            MissingCause::Isolated => "isolated",
        }
    }
}

/// Cluster health as seen by one node.
///
/// A failed member counts as missing until it returns, leaves, or `missing_ttl` (by default 24 hours) has passed. So
/// health does not improve just because records are dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterHealth {
    /// The health level. It worsens at once, but improves only after members have been back for twice the detection
    /// time, so that a flapping member does not keep changing it.
    pub level: HealthLevel,
    /// Members that are alive or suspect, this node included. The count is 1 while this node is isolated.
    pub present: usize,
    /// Number of present members that are suspect.
    pub suspect: usize,
    /// Number of failed members that have not returned, left or been forgotten.
    pub missing: usize,
    /// Why members are missing; `None` if none are.
    pub cause: Option<MissingCause>,
}

impl ClusterHealth {
    /// Fraction of the members that are up, 0 to 1.
    pub fn share(&self) -> f64 {
        let of = self.present + self.missing;
        if of == 0 { 1.0 } else { self.present as f64 / of as f64 }
    }
}

/// A level that falls at once and rises late.
#[derive(Clone, Copy, Debug, Default)]
pub struct SteadyLevel {
    level: HealthLevel,
    /// Since when the current level has been better, and the worst level since then.
    better: Option<(Time, HealthLevel)>,
}

impl SteadyLevel {
    /// Updates the level with the `current` one at `now`. It rises after `current` was better for
    /// `hold`, to the worst level of that time. Returns the previous level if it has changed.
    pub fn follow(
        &mut self,
        now: Time,
        current: HealthLevel,
        hold: Duration,
    ) -> Option<HealthLevel> {
        let before = self.level;
        if current >= self.level {
            *self = SteadyLevel { level: current, better: None };
        } else {
            let (since, worst) =
                self.better.map_or((now, current), |(since, worst)| (since, worst.max(current)));
            self.better = Some((since, worst));
            if since + hold <= now {
                *self = SteadyLevel { level: worst, better: None };
            }
        }
        (self.level != before).then_some(before)
    }

    /// The steady level.
    pub fn level(&self) -> HealthLevel {
        self.level
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use HealthLevel::{Critical, Degraded, Failed, Healthy};

    const HOLD: Duration = Duration::from_secs(10);

    #[test]
    fn the_level_depends_on_the_share_of_members_that_are_up() {
        let level = |present| HealthLevel::of(present, 100);
        assert_eq!(
            [100, 90, 89, 70, 69, 50, 49, 0].map(level),
            [Healthy, Healthy, Degraded, Degraded, Critical, Critical, Failed, Failed]
        );
        assert_eq!(HealthLevel::of(0, 0), Healthy);
        assert_eq!(HealthLevel::of(2, 3), Critical, "one of three is missing");
    }

    fn levels(steps: &[(u64, HealthLevel)]) -> Vec<HealthLevel> {
        let mut steady = SteadyLevel::default();
        let follow = |&(at, level): &(u64, HealthLevel)| {
            steady.follow(Time::from_micros(at * 1_000_000), level, HOLD);
            steady.level()
        };
        steps.iter().map(follow).collect()
    }

    #[test]
    fn the_level_falls_at_once_and_rises_late() {
        let steps = [(0, Healthy), (1, Critical), (2, Healthy), (11, Healthy), (12, Healthy)];
        assert_eq!(levels(&steps), [Healthy, Critical, Critical, Critical, Healthy]);
    }

    #[test]
    fn the_level_rises_only_to_the_worst_of_the_hold_time() {
        let steps = [(0, Failed), (1, Healthy), (5, Degraded), (9, Healthy), (11, Healthy)];
        assert_eq!(levels(&steps).last(), Some(&Degraded));
    }

    #[test]
    fn a_flapping_member_changes_the_level_once() {
        let mut steady = SteadyLevel::default();
        let toggles = (0..100).filter_map(|turn| {
            let level = if turn % 2 == 0 { Degraded } else { Healthy };
            steady.follow(Time::from_micros(turn * 5_000_000), level, HOLD)
        });
        assert_eq!(toggles.collect::<Vec<_>>(), [Healthy]);
    }

    #[test]
    fn the_share_of_an_empty_cluster_is_one() {
        assert_eq!(ClusterHealth::default().share(), 1.0);
        let health = ClusterHealth { present: 3, missing: 1, ..ClusterHealth::default() };
        assert_eq!(health.share(), 0.75);
    }
}
