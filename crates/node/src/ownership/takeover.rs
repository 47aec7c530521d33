//! Delays the takeover of a failed member's keys until a quorum has made it safe.
//!
//! A verdict can come before the end of two leases. The failed member may still have its own, and
//! resume after a stall without a doubt. And this node may be the one that is cut off, with a lease
//! from before the cut. Both have ended one detection time after the verdict. A node that regains its
//! quorum waits that long again, because its verdicts are those of a minority.

use std::sync::Arc;

use headcount_state::{Serving, Status, Time};
use headcount_swim::Member;

use crate::published::state::Published;

#[derive(Default)]
pub(super) struct Takeover {
    /// Since when the node has had its majority, and the count of lapses at that time.
    majority: Option<(Time, u64)>,
    /// The failed members that keep their keys, each with the time at which it loses them.
    held: Vec<(Arc<Member>, Time)>,
}

impl Takeover {
    /// Finds the failed members that keep their keys. Takes time proportional to the number of members.
    pub(super) fn update(&mut self, now: Time, state: &Published) {
        self.held.clear();
        if !state.has_majority_at(now) {
            self.majority = None;
            return;
        }
        let lapses = state.lapses.no_majority;
        self.majority.take_if(|(_, known)| *known != lapses);
        let (majority_since, _) = *self.majority.get_or_insert((now, lapses));

        let lease = state.report.parameters.detection_time;
        let silent = state.members.iter_shared().filter(|member| may_still_work(member));
        let ends = silent.map(|member| (member, member.since().max(majority_since) + lease));
        let held = ends.filter(|(_, end)| now < *end);
        self.held.extend(held.map(|(member, end)| (Arc::clone(member), end)));
    }

    pub(super) fn held(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.held.iter().map(|(member, _)| member)
    }

    /// When the next member loses its keys.
    pub(super) fn due(&self) -> Option<Time> {
        self.held.iter().map(|(_, end)| *end).min()
    }

    /// Whether a member's time is over, or its end has become certain.
    pub(super) fn is_outdated(&self, now: Time, state: &Published) -> bool {
        self.held.iter().any(|(member, end)| {
            *end <= now || !state.members.shared(member.id()).is_some_and(|it| may_still_work(it))
        })
    }
}

fn may_still_work(member: &Member) -> bool {
    matches!(member.status(), Status::Failed | Status::Closed)
        && !member.is_proven_dead()
        && member.serving() == Serving::Serving
}
