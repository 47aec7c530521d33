//! Failures and warnings for operators. They do not affect the state machine.

use super::{Fencing, Role, Service};

/// The lasting problems that keep a service from leading, in the order of the steps to a promotion.
const OBSTACLES: [&str; 6] =
    ["--check", "--position", "--fitness", "report", "agent", "--on-promote"];

impl Service {
    /// The failure that keeps the service from leading, if there is one.
    pub fn failure(&self) -> Option<&str> {
        if matches!(self.role, Role::Leader { is_promoted: true, .. }) {
            return None;
        }
        OBSTACLES.iter().find_map(|about| self.problems.get(about)).map(|(_, text)| text.as_str())
    }

    /// A warning if the service may be, or may have been, a second primary. It has the format of a
    /// hook's warning.
    pub fn split_brain_warning(&self) -> Option<&'static str> {
        let is_undemoted = matches!(self.role, Role::Candidate { .. })
            && !self.demotion.is_done
            && self.demotion.fencing != Fencing::Done;
        if is_undemoted && (self.demotion.was_tried || self.was_demoted_late) {
            return Some(
                "--on-demote has not succeeded, so TWO PRIMARIES are possible; stop this service, and see the log of \
                 `headcount lead` there",
            );
        }
        self.was_demoted_late.then_some(
            "--on-demote did not succeed before the lease expired, so TWO PRIMARIES were possible; check this service \
             and its data, set --fence, and restart `headcount lead` there to clear this warning",
        )
    }
}
