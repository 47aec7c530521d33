//! Finds the members whose last messages may never arrive.
//!
//! Nobody passes on the messages of a process that has ended. A member that leaves first delivers
//! its messages to all members that it reaches. So the only end that loses nothing is a leave that
//! this node has witnessed.

use std::collections::BTreeSet;
use std::time::Duration;

use headcount::{Member, Members, Node, Status};
use headcount_state::Time;

/// How often [`Departures::take`] must be called.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// In a healthy cluster, news of a leave arrives within a protocol period, or this time if that is
/// longer.
const DELAY_MIN: Duration = Duration::from_secs(1);

pub(super) struct Departures {
    node: Node,
    started: Time,
    members: Members,
    checked: Time,
    /// When this node was last cut off or paused.
    absent: Time,
    unreported: BTreeSet<String>,
}

impl Departures {
    pub(super) fn new(node: &Node, members: Members) -> Departures {
        let node = node.clone();
        let now = node.now();
        let unreported = BTreeSet::new();
        Departures { node, started: now, members, checked: now, absent: Time::ZERO, unreported }
    }

    /// Compares the members with the previous snapshot.
    pub(super) fn follow(&mut self, members: &Members) {
        self.check_presence();
        let earlier = std::mem::replace(&mut self.members, members.clone());
        for name in members.changed_since(&earlier) {
            let [before, after] = [&earlier, members].map(|it| it.get(name.as_str()));
            let is_session = [before, after].into_iter().flatten().any(|it| earlier.is_session(it));
            if name.as_str() != self.node.name() && !is_session && self.may_lose(before, after) {
                self.unreported.insert(name.to_string());
            }
        }
    }

    /// The members that were found since the last call.
    pub(super) fn take(&mut self) -> BTreeSet<String> {
        self.check_presence();
        std::mem::take(&mut self.unreported)
    }

    fn check_presence(&mut self) {
        let now = self.node.now();
        let condition = self.node.condition();
        // News that has waited in a socket during a pause looks fresh.
        let was_paused = now.since(self.checked) > CHECK_INTERVAL + DELAY_MIN;
        if was_paused || condition.isolated || !condition.ready {
            self.absent = now;
        }
        self.checked = now;
    }

    fn may_lose(&self, before: Option<&Member>, after: Option<&Member>) -> bool {
        let Some(after) = after else { return before.is_some_and(Member::is_live) };
        let is_same_process = before.is_some_and(|it| it.life().instance == after.life().instance);
        // A member that is only declared failed may go on publishing behind a partition.
        let was_running =
            before.is_some_and(|it| it.status() != Status::Left && !it.is_proven_dead());
        match (is_same_process, was_running) {
            (true, true) if after.status() == Status::Left => !self.has_witnessed(after),
            (true, true) => before.is_some_and(Member::is_live) && !after.is_live(),
            (true, false) => false,
            // It has restarted, and the end of the earlier process is unknown.
            (false, true) => true,
            // This node may have missed the whole life of a process.
            (false, false) => {
                !after.is_live() && after.since() >= self.started && !self.has_witnessed(after)
            }
        }
    }

    /// Whether this node has heard of a member's end at once, and was in contact with the cluster
    /// before.
    fn has_witnessed(&self, member: &Member) -> bool {
        let delay = self.node.parameters().period.max(DELAY_MIN);
        self.node.elapsed(member.since()) <= delay && member.since().since(self.absent) > delay
    }
}
