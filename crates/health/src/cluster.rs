//! Cluster health: how many members are up.

use std::fmt;
use std::time::Duration;

use headcount_state::Time;

/// The health level of a cluster, based on the fraction of members that are up (alive or suspect).
/// The levels are ordered from best to worst, so `Healthy < Failed`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum HealthLevel {
    /// At least 90 % of the members are up.
    #[default]
    Healthy,
    /// At least 70 % but less than 90 % of the members are up.
    Degraded,
    /// At least 50 % but less than 70 % of the members are up.
    Critical,
    /// Less than half of the members are up.
    Failed,
}

impl HealthLevel {
    /// All levels, best first.
    pub const ALL: [HealthLevel; 4] =
        [HealthLevel::Healthy, HealthLevel::Degraded, HealthLevel::Critical, HealthLevel::Failed];

    /// The name of the level in upper case, for display.
    pub const fn as_str(self) -> &'static str {
        match self {
            HealthLevel::Healthy => "HEALTHY",
            HealthLevel::Degraded => "DEGRADED",
            HealthLevel::Critical => "CRITICAL",
            HealthLevel::Failed => "FAILED",
        }
    }

    /// Computes the health level from the number of members that are up (`present`) and the total
    /// number of members (`of`). An empty cluster is healthy.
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

/// The likely reason why some members are down, as seen by this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum MissingCause {
    /// The members that are down have probably crashed. A network partition is unlikely: they
    /// failed at different times, their processes are known to have ended, or other members have
    /// taken their addresses.
    Failed,
    /// The failed members may still be running behind a network partition. Two signs suggest a
    /// partition rather than crashes: at least half of these members went silent at the same time,
    /// and this node saw no refused connections. The silent members must be a tenth of the cluster,
    /// on at least two hosts, and replaced members do not count.
    ///
    /// This is also the cause if members are unreachable, and no other member confirms their
    /// failure.
    CutOff,
    /// This node receives no packets from any member. The fault is probably local, so the state of
    /// the other members is unknown. A node concludes this after three periods of silence. With an
    /// adaptive period, it takes three times the longest period, and a probe must have failed.
    Isolated,
}

impl MissingCause {
    /// The name of the cause in snake case, such as `cut_off`.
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
/// A failed member lowers the health until the member rejoins or leaves, or until `missing_ttl` has
/// passed (24 hours by default). Until then, the member counts as failed even if it is no longer in
/// the member table.
///
/// A member also counts as missing if it has not answered this node for three detection times,
/// unless other members report that it answers them. So the level can stay healthy while a single
/// link is cut. A stricter rule applies once this node tests all its links, as it does after it
/// finds a bad one: a member that is silent in that test counts as missing, even if it answers
/// other members. So a node that is cut off from a whole zone reports a lower level.
///
/// After a partition that lasts longer than `missing_ttl`, the returning nodes do not learn which
/// members have left the cluster in the meantime. They count those members as missing until an
/// operator forgets them.
///
/// A failed member is *replaced* while a live member has its address, zone and tag keys, and
/// appeared after the failed member was last heard. A replaced member counts in `missing`, but does
/// not lower the `level`. While its successor is down for longer than a restart takes, it lowers
/// the level again.
///
/// Each node detects replacements by itself, and remembers them until the failed member returns or
/// is forgotten, or the successor changes its address. A state file keeps up to 1,024 replacements.
/// A node that joined after the successor had restarted cannot tell whether the successor's name is
/// new, so there the failed member still lowers the level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterHealth {
    /// The health level. The level worsens at once when members fail. To prevent flapping, it
    /// improves only after the failed members have rejoined and stayed up for twice the failure
    /// detection time.
    ///
    /// After fast crash detection has found a crash, the level waits one second for a restart. If
    /// members return one after another, the level can rise in steps, each with its own delay. So
    /// the level can lag behind the counts, as in "DEGRADED: 5 of 5 members are up".
    pub level: HealthLevel,
    /// Number of members that are alive or suspect, this node included. The count is 1 while this
    /// node is isolated (receives no packets from any member).
    pub present: usize,
    /// Number of suspected members. They are also counted in [`ClusterHealth::present`].
    pub suspect: usize,
    /// Number of failed members. A failed member is counted until it rejoins, leaves, or is
    /// forgotten (by an operator or after a timeout).
    pub missing: usize,
    /// The likely reason why some members are down. `None` if all members are up.
    pub cause: Option<MissingCause>,
}

impl ClusterHealth {
    /// The fraction of the members that are up, from 0 to 1: `present / (present + missing)`.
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
    fn a_second_rise_needs_a_hold_time_of_its_own() {
        let steps = [
            (0, Failed),
            (1, Degraded),
            (11, Healthy),
            (12, Healthy),
            (21, Healthy),
            (22, Healthy),
        ];
        assert_eq!(levels(&steps), [Failed, Failed, Degraded, Degraded, Degraded, Healthy]);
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
