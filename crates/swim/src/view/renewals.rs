//! Since when members have been alive that refuted an accusation which this node never showed. That
//! happens when a partition heals. Their new claims are no change for the users of this node.

use std::collections::BTreeMap;

use headcount_state::{ChangeKind, MemberId, Record, Status, Time};

use crate::lifecycle::{LifeCycle, MemberChange, Size};

#[derive(Clone, Debug, Default)]
pub(crate) struct Renewals {
    alive_since: BTreeMap<MemberId, Time>,
}

impl Renewals {
    /// A member that has been alive since then made a new claim.
    pub(crate) fn keep(&mut self, id: MemberId, since: Time) {
        self.alive_since.entry(id).or_insert(since);
    }

    /// When the member got the status of its record.
    pub(crate) fn since(&self, record: &Record<'_>) -> Time {
        let kept = self.alive_since.get(&record.id());
        *kept.filter(|_| record.claim.status() == Status::Alive).unwrap_or(&record.since)
    }
}

impl LifeCycle for Renewals {
    fn forget(&mut self, id: MemberId) {
        self.alive_since.remove(&id);
    }

    fn member_changed(&mut self, change: &MemberChange) {
        if change.kind != ChangeKind::Renewed {
            self.forget(change.id);
        }
    }

    fn measure(&self, size: &mut Size) {
        size.add_heap(self.alive_since.len() * size_of::<(MemberId, Time)>());
    }
}
