//! Accusations: the latest claims against each member, and its answers.
//!
//! Every node records the claims that it receives. So all nodes show the same accusations, except
//! for claims that a newer one overtook on the way.

use std::collections::BTreeMap;
use std::sync::Arc;

use headcount_state::{ChangeKind, MemberId};

use crate::lifecycle::{LifeCycle, MemberChange, make_room};
use crate::member::Accusation;

/// At most this many accusations of one member.
const PER_MEMBER_MAX: usize = 8;

/// At most this many members with accusations. The one whose last accusation is oldest makes room.
pub(crate) const MEMBERS_MAX: usize = 1_024;

/// The accusations of all members, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Accusations {
    by_member: BTreeMap<MemberId, Arc<[Accusation]>>,
}

impl Accusations {
    pub(crate) fn of(&self, id: MemberId) -> Option<&Arc<[Accusation]>> {
        self.by_member.get(&id)
    }

    fn record(&mut self, id: MemberId, accusation: Accusation) {
        let latest = |accusations: &Arc<[Accusation]>| accusations.last().map(|last| last.at);
        make_room(&mut self.by_member, id, MEMBERS_MAX, latest);
        let accusations = self.by_member.entry(id).or_default();
        let dropped = (accusations.len() + 1).saturating_sub(PER_MEMBER_MAX);
        *accusations = accusations[dropped..].iter().copied().chain([accusation]).collect();
    }

    /// The record of the member is dropped.
    pub(crate) fn drop_member(&mut self, id: MemberId) {
        self.by_member.remove(&id);
    }
}

impl LifeCycle for Accusations {
    fn member_changed(&mut self, change: &MemberChange) {
        let MemberChange { id, kind, claim, since, accuser, evidence, .. } = *change;
        let accuses = matches!(kind, ChangeKind::Suspected | ChangeKind::Failed);
        let answers = matches!(
            kind,
            ChangeKind::Refuted | ChangeKind::Recovered | ChangeKind::Restarted | ChangeKind::Left
        );
        if accuses || (answers && self.by_member.contains_key(&id)) {
            let (generation, incarnation) = (claim.life().generation, claim.version.incarnation());
            let at = since;
            let status = claim.status();
            let accusation = Accusation { at, status, generation, incarnation, accuser, evidence };
            self.record(id, accusation);
        }
    }
}

#[cfg(test)]
mod tests {
    use headcount_state::{Status, Time};

    use super::*;

    fn suspected(at: u64) -> Accusation {
        Accusation {
            at: Time::from_millis(at),
            status: Status::Suspect,
            generation: 1,
            incarnation: 0,
            accuser: None,
            evidence: None,
        }
    }

    #[test]
    fn only_the_latest_accusations_are_kept() {
        let mut accusations = Accusations::default();
        let id = |number: u64| MemberId::of(&number.to_string());
        for number in 0..=MEMBERS_MAX as u64 {
            accusations.record(id(number), suspected(number));
        }
        assert!(accusations.of(id(0)).is_none());
        for at in 2_000..2_010 {
            accusations.record(id(1), suspected(at));
        }
        let latest = accusations.of(id(1)).expect("accusations");
        assert_eq!(latest.len(), PER_MEMBER_MAX);
        assert_eq!(latest.last(), Some(&suspected(2_009)));
        assert_eq!(accusations.by_member.len(), MEMBERS_MAX);
    }
}
