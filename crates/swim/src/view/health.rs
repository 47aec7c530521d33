//! Cluster health, and the early warning of members that degrade.
//!
//! ```text
//!   number of live and lost members ──> level (falls at once, rises late) ──> HealthChanged
//!   observers' grades, in their pings ──┐
//!   late timers, local health, load ────┴─> own warning, in each ack
//!   warnings in the acks of others ──> Degrading, and later Steady
//! ```
//! All of this is advisory. The failure detector does not use it.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_health::{
    ClusterHealth, DEGRADING, Grades, HealthLevel, MissingCause, OwnStrain, SteadyLevel,
};
use headcount_state::{MemberId, Time};

use crate::config::OBSERVERS;
use crate::shared::SharedState;
use crate::shared::context::Context;

/// The health level rises after it has been better for this many detection times.
const RISES_AFTER: u32 = 2;

/// A grade counts for this many periods. An observer sends one in every `OBSERVERS` periods.
const GRADE_PERIODS: u32 = 3 * OBSERVERS as u32;

/// A degrading member is steady again once its warning stays below this value, in percent.
const STEADY_BELOW: u8 = 20;

/// Number of periods for which the warning must stay below [`STEADY_BELOW`].
const STEADY_PERIODS: u32 = 10;

/// At most this many members are reported as degrading at once. With more, the report is of no use.
const DEGRADING_MAX: usize = 256;

/// The state behind cluster health and early warnings.
#[derive(Clone, Debug, Default)]
pub(crate) struct HealthState {
    level: SteadyLevel,
    grades: Grades,
    /// The median strain of the links to this node's subjects. A fault that most links share is not
    /// the fault of one member.
    usual_strain: f32,
    own: OwnStrain,
    /// The degrading members, and when the warning of each was last too high.
    degrading: BTreeMap<MemberId, Time>,
}

impl HealthState {
    /// A timer that was due at `due` fires at `now`.
    pub(crate) fn fired(&mut self, due: Time, now: Time, period: Duration) {
        self.own.fired(due, now, period);
    }

    /// An observer graded its link to this node, in percent.
    pub(crate) fn record_grade(&mut self, now: Time, observer: MemberId, grade: u8) {
        self.grades.record(now, observer, grade);
    }

    /// How much of the cluster is up, while this many members are suspected, `together` were lost
    /// together, `silent` ones are unreachable without a verdict, and `replaced` ones have a
    /// successor.
    pub(crate) fn cluster(
        &self,
        shared: &SharedState,
        suspects: usize,
        together: usize,
        silent: usize,
        replaced: usize,
    ) -> ClusterHealth {
        let live = shared.table.live_len();
        let silent = if shared.isolated { live.saturating_sub(1) } else { silent };
        let present = live.saturating_sub(silent);
        let missing = shared.lost.len() + silent;
        let cut_off = together + silent;
        let cause = match missing {
            0 => None,
            _ if shared.isolated => Some(MissingCause::Isolated),
            _ if cut_off > 0 && cut_off * 2 + replaced >= missing => Some(MissingCause::CutOff),
            _ => Some(MissingCause::Failed),
        };
        let suspect = suspects.min(present);
        ClusterHealth { level: self.level.level(), present, suspect, missing, cause }
    }

    /// The early warning of this node itself.
    pub(crate) fn own_warning(
        &self,
        now: Time,
        period: Duration,
        local_health: f32,
        load: Option<u8>,
    ) -> u8 {
        let grade = self.grades.median(now - period * GRADE_PERIODS);
        percent(self.own.strain(now, period, local_health, load, grade))
    }

    pub(crate) fn is_late(&self, now: Time, period: Duration) -> bool {
        self.own.late_strain(now, period) >= 0.5
    }

    /// This node's grade for a link: its strain beyond the usual one, in percent.
    pub(crate) fn grade(&self, strain: f32) -> u8 {
        percent(strain - self.usual_strain)
    }

    /// Once per period. Returns the former level if the level changes.
    pub(crate) fn follow(
        &mut self,
        shared: &SharedState,
        now: Time,
        current: HealthLevel,
        usual_strain: f32,
    ) -> Option<HealthLevel> {
        self.usual_strain = usual_strain;
        let hold = shared.config.detection_time * RISES_AFTER;
        self.level.follow(now, current, hold)
    }

    /// The members that have begun to degrade, with their warnings.
    pub(crate) fn newly_degrading(
        &mut self,
        cx: &Context<'_>,
        own_warning: u8,
    ) -> Vec<(MemberId, u8)> {
        let strained = cx.heartbeats.strained().chain([(cx.table.own_id(), own_warning)]);
        let mut new = Vec::new();
        for (id, warning) in strained.filter(|(_, warning)| *warning >= STEADY_BELOW) {
            if let Some(last) = self.degrading.get_mut(&id) {
                *last = cx.now;
            } else if warning >= DEGRADING
                && self.degrading.len() < DEGRADING_MAX
                && cx.table.get(id).is_some_and(|record| record.is_live())
            {
                self.degrading.insert(id, cx.now);
                new.push((id, warning));
            }
        }
        new
    }

    /// The members that have ceased to degrade.
    pub(crate) fn newly_steady(&mut self, cx: &Context<'_>) -> Vec<MemberId> {
        let since = cx.now - cx.config.longest_period() * STEADY_PERIODS;
        let steady =
            self.degrading.iter().filter(|(_, last)| **last < since).map(|(id, _)| *id).collect();
        self.degrading.retain(|_, last| *last >= since);
        steady
    }
}

/// Converts a score from 0 to 1 into whole percent.
fn percent(score: f32) -> u8 {
    (score * 100.0).round().clamp(0.0, 100.0) as u8
}

#[cfg(test)]
mod tests {
    use headcount_state::Status;

    use super::*;
    use crate::shared::fixture::{START, after, id, set_status, shared_state};

    #[test]
    fn a_member_is_steady_after_ten_periods_below_20_percent_and_may_degrade_again() {
        let (mut shared, mut health) = (shared_state(1), HealthState::default());
        let warnings = [&[49, 50][..], &[90; 15], &[19; 5], &[20], &[19; 12], &[49, 60]].concat();
        let (mut degrading, mut steady) = (Vec::new(), Vec::new());
        for (period, warning) in (0..).zip(warnings) {
            let cx = &shared.at(after(period * 1_000));
            degrading.extend(health.newly_degrading(cx, warning).iter().map(|it| (period, it.1)));
            steady.extend(health.newly_steady(cx).iter().map(|_| period));
        }
        // The last warning of 20 % is in period 22.
        assert_eq!((degrading, steady), (vec![(1, 50), (36, 60)], vec![33]));
    }

    #[test]
    fn the_grade_of_an_observer_counts_for_24_periods() {
        let mut health = HealthState::default();
        health.record_grade(START, id(1), 80);
        let warning = |ms| health.own_warning(after(ms), Duration::from_secs(1), 0.0, None);
        assert_eq!([24_000, 24_001].map(warning), [80, 0]);
    }

    #[test]
    fn the_cause_is_a_partition_if_half_of_the_members_without_a_successor_are_cut_off() {
        use MissingCause::{CutOff, Failed};
        let mut shared = shared_state(20);
        (1..=6).for_each(|place| set_status(&mut shared, place, Status::Failed));
        for (together, silent, replaced, cause) in [
            (3, 0, 0, CutOff),
            (2, 0, 0, Failed),
            (2, 2, 0, CutOff),
            (2, 0, 2, CutOff),
            (2, 0, 1, Failed),
            (0, 0, 6, Failed),
        ] {
            let health = HealthState::default().cluster(&shared, 0, together, silent, replaced);
            assert_eq!(health.cause, Some(cause), "{together} {silent} {replaced}");
        }
    }
}
