//! Reports and logs the live members that have no protocol version in common with this node.

use std::collections::BTreeMap;

use headcount_state::{MemberId, Name};
use headcount_swim::Members;

use crate::diagnosis::{ProblemReporter, old_release};

#[derive(Debug)]
pub(crate) struct OldMembers {
    names: BTreeMap<MemberId, Name>,
    reporter: ProblemReporter,
    /// A session leaves the log to its agent.
    is_quiet: bool,
}

impl OldMembers {
    pub(crate) fn new(reporter: ProblemReporter, is_quiet: bool) -> OldMembers {
        OldMembers { names: BTreeMap::new(), reporter, is_quiet }
    }

    /// Looks only at the members that have changed, so that an idle node does no work.
    pub(crate) fn follow(&mut self, members: &Members, changed: &[MemberId]) {
        let mut has_changed = false;
        for &id in changed {
            has_changed |= match members.shared(id).filter(|it| old_release::concerns(it)) {
                Some(member) => self.names.insert(id, member.name().clone()).is_none(),
                None => self.names.remove(&id).is_some(),
            };
        }
        if has_changed {
            let set =
                if self.is_quiet { ProblemReporter::set_without_log } else { ProblemReporter::set };
            set(&self.reporter, old_release::of(self.names.values()));
        }
    }
}
