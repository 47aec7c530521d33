//! Reports and logs the live members whose release this node does not support.

use std::collections::BTreeMap;

use headcount_state::{MemberId, Name};
use headcount_swim::Members;

use crate::diagnosis::{ProblemReporter, old_release};

#[derive(Debug)]
pub(super) struct OldMembers {
    names: BTreeMap<MemberId, Name>,
    reporter: ProblemReporter,
}

impl OldMembers {
    pub(super) fn new(reporter: ProblemReporter) -> OldMembers {
        OldMembers { names: BTreeMap::new(), reporter }
    }

    /// Looks only at the members that have changed, so that an idle node does no work.
    pub(super) fn follow(&mut self, members: &Members, changed: &[MemberId]) {
        let mut has_changed = false;
        for &id in changed {
            has_changed |= match members.shared(id).filter(|it| old_release::concerns(it)) {
                Some(member) => self.names.insert(id, member.name().clone()).is_none(),
                None => self.names.remove(&id).is_some(),
            };
        }
        if has_changed {
            self.reporter.set(old_release::of(self.names.values()));
        }
    }
}
