//! Which messages may be from before this process started. Messages carry no time, so these are all
//! that the first catch-up with a running cluster brings.

use std::collections::BTreeMap;

use headcount_state::MemberId;

use crate::content::Delta;
use crate::store::Store;
use crate::topic::{PREFIX, parse};

#[derive(Clone, Debug, Default)]
pub(super) struct OldMessages {
    are_arriving: bool,
    /// The number of the last old message of each publishing process.
    last: BTreeMap<u64, u64>,
}

impl Store {
    /// This member has found a running cluster. The messages of its peers count as old until it next
    /// completes a catch-up.
    pub fn expect_old_messages(&mut self) {
        self.old_messages.are_arriving = true;
        Vec::from_iter(self.members.keys().copied())
            .into_iter()
            .for_each(|id| self.mark_as_old(id));
    }

    /// Messages that arrive from now on are new, even if this member has not caught up yet.
    pub fn end_old_messages(&mut self) {
        self.old_messages.are_arriving = false;
    }

    /// Call it after a delta is applied. Gossip that builds on known keys is recent, so a long
    /// catch-up loses few new messages.
    pub(super) fn note_old_messages(&mut self, delta: &Delta, is_news: bool) {
        let is_recent = is_news && delta.from > 0;
        if self.old_messages.are_arriving && !is_recent {
            self.mark_as_old(delta.owner.member);
        }
    }

    fn mark_as_old(&mut self, id: MemberId) {
        let Some(member) = self.members.get(&id).filter(|_| id != self.own.member) else { return };
        let messages = member.content.index().prefix(PREFIX).filter_map(|(_, value)| parse(value));
        let last = messages.map(|(process, number, ..)| (process, number)).max_by_key(|it| it.1);
        self.old_messages.last.extend(last);
    }

    pub(crate) fn is_old_message(&self, process: u64, number: u64) -> bool {
        self.old_messages.last.get(&process).is_some_and(|last| number <= *last)
    }
}
