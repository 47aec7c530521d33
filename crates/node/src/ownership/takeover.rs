//! Delays the takeover of a failed member's keys by one quorum lease.
//!
//! A verdict can come before the end of two leases. The failed member may still have its own, and
//! resume after a stall without a doubt. And this node may be the one that is cut off, with a lease
//! from before the cut. Both have ended one detection time after the verdict. A node that regains its
//! quorum waits that long again, because its verdicts are those of a minority.

use std::sync::Arc;

use headcount_state::{Serving, Status, Time};
use headcount_swim::{Member, Members};

use crate::base::clock::START;
use crate::published::state::Published;

#[derive(Default)]
pub(super) struct Takeover {
    /// Whether the node had no majority at the last update.
    lacked_majority: bool,
    /// The members and the count of lapses when the node was last seen with a majority.
    last_majority: Option<(Members, u64)>,
    /// The failed members that keep their keys, each with the time at which it loses them.
    held: Vec<(Arc<Member>, Time)>,
}

impl Takeover {
    /// Finds the failed members that keep their keys. Takes time proportional to the number of members.
    pub(super) fn update(
        &mut self,
        now: Time,
        state: &Published,
        select: &dyn Fn(&Member) -> bool,
    ) {
        let lacked_majority = self.lacked_majority;
        self.lacked_majority = !state.has_majority_at(now);
        if self.lacked_majority {
            return self.held.clear();
        }
        let lease = state.report.parameters.detection_time;
        let lapses = state.lapses.no_majority;
        let before = self.last_majority.replace((state.members.clone(), lapses));
        // A node that has just started has not been in a minority, and must serve at once in a deploy.
        let is_regained = match &before {
            Some((_, known)) => lacked_majority || *known != lapses,
            None => lacked_majority && now > START + lease,
        };

        let held = std::mem::take(&mut self.held);
        let end_of = |member: &Member| {
            let known = before.as_ref().and_then(|(members, _)| members.shared(member.id()));
            match known {
                _ if is_regained => Some(now + lease),
                None => Some(member.since() + lease),
                // The verdict itself may be old, as after a partition.
                Some(known) if known.is_live() || known.life() != member.life() => {
                    Some(now + lease)
                }
                Some(_) => held.iter().find(|(it, _)| it.id() == member.id()).map(|(_, end)| *end),
            }
        };
        for member in state.members.iter_shared().filter(|it| may_still_work(it) && select(it)) {
            let end = end_of(member).filter(|end| now < *end);
            self.held.extend(end.map(|end| (Arc::clone(member), end)));
        }
    }

    pub(super) fn held(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.held.iter().map(|(member, _)| member)
    }

    /// When the next member loses its keys.
    pub(super) fn due(&self) -> Option<Time> {
        self.held.iter().map(|(_, end)| *end).min()
    }
}

fn may_still_work(member: &Member) -> bool {
    member.status() == Status::Failed
        && !member.is_proven_dead()
        && member.serving() == Serving::Serving
}
