//! Recovery: a member that returns after a failure gets no work for a while.
//!
//! ```text
//!   failed, back as the same process ───────────> recovers for the detection time
//!   restarted twice in 10 min without leaving ──> recovers for 30 s
//!   a tenth of all members recovers already ────> gets work at once: a heal or a deployment
//! ```
//! Each node decides this for itself. Recovery is not a status: a recovering member is alive.
//!
//! In a cluster of fewer than ten members, one member may recover at a time.
//!
//! # Rules
//! - At most a tenth of the members recover at a time.
//!   - Why: The rest must serve after a heal.
//!   - Test: `at_most_a_tenth_of_the_members_recovers_after_a_partition_heals`.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::{ChangeKind, MemberId, Status, Time};

use crate::config::{DAMPED_FOR, OUTAGE_WINDOW, OUTAGES_ALLOWED};
use crate::lifecycle::{LifeCycle, MemberChange, make_room};

/// Recovery time after a second restart within ten minutes.
const CRASH_LOOP_RECOVERY: Duration = Duration::from_secs(30);

/// At most this many members recover at once.
const RECOVERING_MAX: usize = 1_024;

/// At most this many remembered returns. The oldest one makes room.
const RETURNS_MAX: usize = 4_096;

/// At most one in this many members recovers at once, but always one.
const RECOVERING_SHARE: usize = 10;

/// After this many returns, a member that publishes `Starting` is taken to be damped.
const DAMPING_RETURNS: u8 = 2;

/// The members that recover, and the last return of each member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recovery {
    /// Until when each member recovers.
    recovering: BTreeMap<MemberId, Time>,
    returns: BTreeMap<MemberId, Return>,
    /// The member that returned last as the same process.
    latest: Option<MemberId>,
}

#[derive(Clone, Copy, Debug)]
struct Return {
    /// When the member last returned, or when it left if that was later.
    at: Time,
    kind: ReturnKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReturnKind {
    /// The member left, so its next start is no crash.
    Left,
    Restarted,
    /// The same process returned this many times, each within ten minutes of the last.
    Recovered(u8),
}

impl Recovery {
    /// Until when a member recovers.
    pub(crate) fn until(&self, id: MemberId) -> Option<Time> {
        self.recovering.get(&id).copied()
    }

    /// Until when a member that publishes `Starting` is damped, if it has flapped.
    pub(crate) fn damped_until(&self, id: MemberId) -> Option<Time> {
        self.settles_at(id, DAMPING_RETURNS.into())
    }

    /// Until when a member counts as flapping, whether or not it is damped.
    pub(crate) fn flaps_until(&self, id: MemberId) -> Time {
        self.settles_at(id, OUTAGES_ALLOWED + 1).unwrap_or_default()
    }

    /// When a member that has returned at least `returns` times has been up for long enough.
    fn settles_at(&self, id: MemberId, returns: usize) -> Option<Time> {
        let Return { at, kind: ReturnKind::Recovered(count) } = *self.returns.get(&id)? else {
            return None;
        };
        (usize::from(count) >= returns).then_some(at + DAMPED_FOR)
    }

    /// Ends the recoveries that are over, and returns their members.
    pub(crate) fn end_due(&mut self, now: Time) -> Vec<MemberId> {
        let due =
            self.recovering.iter().filter(|(_, until)| **until <= now).map(|(id, _)| *id).collect();
        self.recovering.retain(|_, until| *until > now);
        due
    }

    /// The member left. Its next start is not a crash.
    fn left(&mut self, now: Time, id: MemberId) {
        self.stop(id);
        make_room(&mut self.returns, id, RETURNS_MAX, |last| last.at);
        self.returns.insert(id, Return { at: now, kind: ReturnKind::Left });
    }

    fn stop(&mut self, id: MemberId) {
        self.recovering.remove(&id);
    }

    /// Members that return together were probably behind a partition, which is no sign that they
    /// flap.
    fn excuse_joint_returns(&mut self, now: Time, id: MemberId, detection_time: Duration) {
        let Some(other) = self.latest.replace(id).filter(|other| *other != id) else { return };
        if self.returns.get(&other).is_none_or(|last| now.since(last.at) > detection_time) {
            return;
        }
        for id in [id, other] {
            if let Some(Return { kind: ReturnKind::Recovered(count), .. }) =
                self.returns.get_mut(&id)
            {
                *count = DAMPING_RETURNS.min(*count);
            }
        }
    }

    /// The member is back, as the same process or as another one. `live` is the number of live
    /// members.
    fn returned(
        &mut self,
        now: Time,
        id: MemberId,
        same_process: bool,
        live: usize,
        detection_time: Duration,
    ) {
        let last = self.returns.get(&id).filter(|last| now.since(last.at) <= OUTAGE_WINDOW);
        let (kind, wait) = match (last.map(|last| last.kind), same_process) {
            (Some(ReturnKind::Left), false) => {
                self.returns.remove(&id);
                return;
            }
            (Some(ReturnKind::Restarted), false) => {
                (ReturnKind::Restarted, Some(CRASH_LOOP_RECOVERY.max(detection_time)))
            }
            (_, false) => (ReturnKind::Restarted, None),
            (Some(ReturnKind::Recovered(count)), true) => {
                (ReturnKind::Recovered(count.saturating_add(1)), Some(detection_time))
            }
            (_, true) => (ReturnKind::Recovered(1), Some(detection_time)),
        };

        make_room(&mut self.returns, id, RETURNS_MAX, |last| last.at);
        self.returns.insert(id, Return { at: now, kind });
        if same_process {
            self.excuse_joint_returns(now, id, detection_time);
        }

        let Some(wait) = wait else { return };
        let max = (live / RECOVERING_SHARE).clamp(1, RECOVERING_MAX);
        if self.recovering.contains_key(&id) || self.recovering.len() < max {
            self.recovering.insert(id, now + wait);
        }
    }
}

impl LifeCycle for Recovery {
    fn member_changed(&mut self, change: &MemberChange) {
        let MemberChange { now, id, kind, claim, live, detection_time, .. } = *change;
        match (kind, claim.status()) {
            (_, Status::Left | Status::Evicted) => self.left(now, id),
            (ChangeKind::Recovered | ChangeKind::Restarted, status) if status.is_live() => {
                self.returned(now, id, kind == ChangeKind::Recovered, live, detection_time);
            }
            (_, status) if status.is_live() => {}
            _ => self.stop(id),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DETECTION_TIME: Duration = Duration::from_secs(5);

    fn at(secs: u64) -> Time {
        Time::from_millis(secs * 1_000)
    }

    fn id(name: &str) -> MemberId {
        MemberId::of(name)
    }

    /// Recovery time of `x` in seconds, if it returns at `secs`.
    fn recovery_secs(recovery: &mut Recovery, secs: u64, same_process: bool) -> u64 {
        recovery.stop(id("x"));
        recovery.returned(at(secs), id("x"), same_process, 100, DETECTION_TIME);
        recovery.until(id("x")).map_or(0, |until| until.since(at(secs)).as_secs())
    }

    #[test]
    fn a_failed_member_recovers_for_the_detection_time_and_after_a_crash_loop_for_longer() {
        let mut recovery = Recovery::default();
        let returns = [(0, true), (500, false), (1_000, false), (1_500, true), (2_200, true)];
        let times = returns.map(|(at, same)| recovery_secs(&mut recovery, at, same));
        assert_eq!(times, [5, 0, 30, 5, 5]);
    }

    #[test]
    fn a_restart_after_leaving_is_not_a_crash() {
        let mut recovery = Recovery::default();
        for secs in [0, 10, 20, 30] {
            recovery.left(at(secs), id("x"));
            assert_eq!(recovery_secs(&mut recovery, secs + 1, false), 0);
        }
        assert_eq!(recovery_secs(&mut recovery, 40, false), 0);
        assert_eq!(recovery_secs(&mut recovery, 50, false), 30);
    }

    #[test]
    fn at_most_a_tenth_of_the_members_recovers_at_once() {
        let mut recovery = Recovery::default();
        for number in 0..50 {
            recovery.returned(at(0), id(&number.to_string()), true, 100, DETECTION_TIME);
        }
        assert_eq!(recovery.recovering.len(), 10);
        recovery.returned(at(1), id("0"), true, 100, DETECTION_TIME);
        assert_eq!(recovery.until(id("0")), Some(at(6)), "a recovering member may recover longer");
        let mut small = Recovery::default();
        small.returned(at(0), id("x"), true, 2, DETECTION_TIME);
        assert!(small.until(id("x")).is_some());
    }

    #[test]
    fn members_that_return_together_do_not_count_as_flapping() {
        for (apart_s, flaps) in [(1, false), (30, true)] {
            let (mut recovery, ids) = (Recovery::default(), ["a", "b"].map(MemberId::of));
            for minute in 0..5 {
                recovery.returned(at(minute * 60), ids[0], true, 5, DETECTION_TIME);
                recovery.returned(at(minute * 60 + apart_s), ids[1], true, 5, DETECTION_TIME);
            }
            assert_eq!(ids.map(|id| recovery.flaps_until(id) > at(300)), [flaps; 2]);
        }
    }
}
