//! The members that count as missing.

use std::sync::Arc;
use std::time::Duration;

use headcount_state::{ChangeKind, DelayMap, MemberId, Status, Time};

use crate::lifecycle::{LifeCycle, MemberChange, Size};
use crate::member::Member;

/// At most this many lost members. The one lost first makes room.
pub(crate) const LOST_MAX: usize = 16_384;

/// Failed members that have not returned, and the number of those that returned lately.
///
/// A member that returns as the same process was not dead, but cut off or paused. So its return
/// shows that a partition heals. Each heal is reported once. A change costs O(log n).
#[derive(Clone, Debug)]
pub(crate) struct LostMembers {
    /// By the time of the loss. Once its record is gone, each member is kept here as it was last
    /// shown.
    lost: DelayMap<MemberId, Option<Arc<Member>>>,
    /// Number of members that returned since the last reported heal.
    returned: usize,
    last_return: Time,
    /// The members whose entries changed. `None` until the first call of
    /// [`LostMembers::take_changed`].
    changed: Option<Vec<MemberId>>,
}

impl Default for LostMembers {
    fn default() -> LostMembers {
        LostMembers {
            lost: DelayMap::default(),
            returned: 0,
            last_return: Time::ZERO,
            changed: None,
        }
    }
}

impl LostMembers {
    fn add(&mut self, now: Time, member: MemberId) {
        self.insert(member, None, now);
    }

    fn insert(&mut self, id: MemberId, kept: Option<Arc<Member>>, since: Time) {
        self.lost.insert(id, kept, since);
        self.log_change(id);
        if self.lost.len() > LOST_MAX
            && let Some((first, _)) = self.lost.pop_due(Time::MAX)
        {
            self.log_change(first);
        }
    }

    /// The members whose entries changed since the last call. The first call starts the log.
    pub(crate) fn take_changed(&mut self) -> Vec<MemberId> {
        self.changed.replace(Vec::new()).unwrap_or_default()
    }

    fn log_change(&mut self, id: MemberId) {
        if let Some(changed) = &mut self.changed {
            changed.push(id);
        }
    }

    /// The member is back, as the same process or as another one.
    fn returned(&mut self, now: Time, member: MemberId, same_process: bool) {
        if self.forget_lost(member) && same_process {
            self.returned += 1;
            self.last_return = now;
        }
    }

    /// Returns whether the member was missing.
    pub(crate) fn forget_lost(&mut self, member: MemberId) -> bool {
        self.log_change(member);
        self.lost.remove(member).is_some()
    }

    pub(crate) fn len(&self) -> usize {
        self.lost.len()
    }

    pub(crate) fn lost_at(&self, member: MemberId) -> Option<Time> {
        self.lost.due_at(member)
    }

    /// The record of a member is about to be dropped. Keeps the member if it is lost.
    pub(crate) fn keep(&mut self, member: Member) {
        if let Some(kept) = self.lost.get_mut(member.id()) {
            let id = member.id();
            *kept = Some(Arc::new(member));
            self.log_change(id);
        }
    }

    /// A lost member whose record is gone.
    pub(crate) fn kept(&self, id: MemberId) -> Option<&Member> {
        self.lost.get(id)?.as_deref()
    }

    /// The same member, without a copy.
    pub(crate) fn shared(&self, id: MemberId) -> Option<Arc<Member>> {
        self.lost.get(id)?.clone()
    }

    /// Adds a member whose failure a peer or a state file has reported, unless that life is lost
    /// already.
    pub(crate) fn inherit(&mut self, member: Member) {
        let (id, since) = (member.id(), member.since());
        if !self.lost.contains(id) || self.kept(id).is_some_and(|kept| kept.life() < member.life())
        {
            self.insert(id, Some(Arc::new(member)), since);
        }
    }

    /// The lost members, in id order.
    pub(crate) fn ids(&self) -> impl Iterator<Item = MemberId> {
        self.lost.iter().map(|(id, _)| id)
    }

    /// The lost members and when each was lost, the latest first.
    pub(crate) fn latest(&self) -> impl Iterator<Item = (MemberId, Time)> {
        self.lost.latest_first().filter_map(|id| Some((id, self.lost.due_at(id)?)))
    }

    /// The members lost at `since` or later, in id order.
    #[cfg(any(test, feature = "calibration"))]
    pub(crate) fn since(&self, since: Time) -> Vec<MemberId> {
        let lately = self.latest().take_while(|(_, at)| *at >= since);
        let mut members: Vec<MemberId> = lately.map(|(member, _)| member).collect();
        members.sort_unstable();
        members
    }

    /// Forgets the members that were lost longer than `ttl` ago.
    pub(crate) fn expire(&mut self, now: Time, ttl: Duration) {
        while self.lost.next_due().is_some_and(|since| since + ttl <= now) {
            if let Some((id, _)) = self.lost.pop_due(now) {
                self.log_change(id);
            }
        }
    }

    /// The number of members that returned and of those still missing, once per heal. A heal is
    /// over when all members are back, or when none returned for `quiet`.
    pub(crate) fn take_healed(&mut self, now: Time, quiet: Duration) -> Option<(usize, usize)> {
        let over = self.lost.is_empty() || self.last_return + quiet <= now;
        if self.returned == 0 || !over {
            return None;
        }
        Some((std::mem::take(&mut self.returned), self.lost.len()))
    }
}

impl LifeCycle for LostMembers {
    fn member_changed(&mut self, change: &MemberChange) {
        let MemberChange { now, id, kind, claim, .. } = *change;
        match kind {
            ChangeKind::Recovered => self.returned(now, id, true),
            ChangeKind::Restarted | ChangeKind::Joined => self.returned(now, id, false),
            ChangeKind::Failed => self.add(now, id),
            // A member that left is not missing.
            _ if matches!(claim.status(), Status::Left | Status::Evicted) => {
                self.forget_lost(id);
            }
            _ => {}
        }
    }

    fn measure(&self, size: &mut Size) {
        size.bounded("losses", self.lost.len(), LOST_MAX);
        size.add_heap(self.lost.heap_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::LOST_TTL;
    use crate::member::Observed;
    use crate::shared::fixture::{after, claim, member, shared_state};

    const QUIET: Duration = Duration::from_secs(3);

    fn id(name: &str) -> MemberId {
        MemberId::of(name)
    }

    #[test]
    fn a_heal_is_reported_once_when_all_members_are_back() {
        let mut lost = LostMembers::default();
        lost.add(Time::ZERO, id("a"));
        lost.add(Time::ZERO, id("b"));
        lost.returned(Time::from_millis(1), id("a"), true);
        assert_eq!(lost.take_healed(Time::from_millis(1), QUIET), None);
        lost.returned(Time::from_millis(2), id("b"), true);
        assert_eq!(lost.take_healed(Time::from_millis(2), QUIET), Some((2, 0)));
        assert_eq!(lost.take_healed(Time::from_millis(3), QUIET), None);
    }

    #[test]
    fn a_heal_is_reported_although_some_members_stay_missing() {
        let mut lost = LostMembers::default();
        lost.add(Time::ZERO, id("dead"));
        lost.add(Time::ZERO, id("cut off"));
        lost.returned(Time::from_millis(10), id("cut off"), true);
        assert_eq!(lost.take_healed(Time::from_millis(3_000), QUIET), None);
        assert_eq!(lost.take_healed(Time::from_millis(3_010), QUIET), Some((1, 1)));
    }

    #[test]
    fn a_restart_is_not_a_heal() {
        let mut lost = LostMembers::default();
        lost.add(Time::ZERO, id("a"));
        lost.returned(Time::ZERO, id("a"), false);
        assert_eq!(lost.take_healed(Time::MAX, QUIET), None);
    }

    #[test]
    fn a_lost_member_is_forgotten_after_a_day() {
        let day = 24 * 60 * 60 * 1_000;
        let mut lost = LostMembers::default();
        lost.add(Time::ZERO, id("dead for a day"));
        lost.add(Time::from_millis(day), id("cut off"));
        lost.returned(Time::from_millis(day), id("cut off"), true);
        lost.expire(Time::from_millis(day + 3_000), LOST_TTL);
        assert_eq!(lost.take_healed(Time::from_millis(day + 3_000), QUIET), Some((1, 0)));
    }

    #[test]
    fn the_member_lost_first_makes_room_and_a_repeated_loss_counts_from_the_last_one() {
        let mut lost = LostMembers::default();
        lost.add(Time::ZERO, id("twice"));
        lost.add(Time::from_millis(1), id("first"));
        lost.add(Time::from_millis(2), id("twice"));
        lost.take_changed();
        for number in 0..LOST_MAX as u64 - 1 {
            lost.add(Time::from_millis(3), id(&number.to_string()));
        }
        assert_eq!(lost.len(), LOST_MAX);
        assert!(lost.take_changed().contains(&id("first")));
        assert_eq!(lost.since(Time::from_millis(1)).len(), LOST_MAX);
        assert!(!lost.since(Time::ZERO).contains(&id("first")));
        assert!(lost.since(Time::ZERO).contains(&id("twice")));
        assert!(lost.since(Time::ZERO).is_sorted());
        assert_eq!(lost.since(Time::from_millis(3)).len(), LOST_MAX - 1);
    }

    #[test]
    fn a_reported_loss_replaces_only_the_loss_of_an_earlier_life() {
        let (shared, mut lost) = (shared_state(2), LostMembers::default());
        let earlier = member(&shared, 1);
        let mut record = shared.table.get(earlier.id()).unwrap();
        record.claim.version = claim(2, Status::Failed).version;
        let later = Member::new(record, Observed::default());
        record.since = after(1);
        let repeated = Member::new(record, Observed::default());
        for (reported, kept) in
            [(&earlier, &earlier), (&later, &later), (&earlier, &later), (&repeated, &later)]
        {
            lost.inherit(reported.clone());
            assert_eq!(lost.shared(kept.id()).as_deref(), Some(kept));
        }
    }

    #[test]
    fn lost_members_are_listed_in_id_order() {
        let (mut lost, ids) =
            (LostMembers::default(), [1, 2, 3].map(|it| MemberId::from_u64(it).unwrap()));
        ids.into_iter().rev().for_each(|id| lost.add(Time::ZERO, id));
        assert!(lost.ids().eq(ids));
    }
}
