//! Follows the leaders of all groups. A change costs the same time however many groups there are.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use headcount::store::{Change, Changes};
use headcount::{Name, Node};

use crate::arbiter::Token;
use crate::contest::{LEADER_PREFIX, Leader, announced};

/// A stream of leader changes in all groups, as one node sees them.
#[derive(Debug)]
pub struct LeaderChanges {
    /// Keeps the node running.
    _node: Node,
    store: Changes,
    /// The members that announce themselves as leaders, by group.
    announced: BTreeMap<String, BTreeMap<Name, Leader>>,
    /// The groups whose announcements have changed since they were compared with `reported`.
    changed: BTreeSet<String>,
    reported: BTreeMap<String, Token>,
}

impl LeaderChanges {
    /// Subscribes to changes after this call.
    pub fn new(node: &Node) -> LeaderChanges {
        let mut changes = LeaderChanges {
            _node: node.clone(),
            store: node.store().watch(LEADER_PREFIX),
            announced: BTreeMap::new(),
            changed: BTreeSet::new(),
            reported: BTreeMap::new(),
        };
        changes.apply_arrived();
        while changes.next_changed().is_some() {}
        changes
    }

    /// Waits until a group gets a new leader or loses its leader. `None` once the node has stopped.
    /// Cancel safe.
    pub async fn next(&mut self) -> Option<(String, Option<Leader>)> {
        loop {
            self.apply_arrived();
            if let Some(change) = self.next_changed() {
                return Some(change);
            }
            let change = self.store.next().await?;
            self.apply(change);
        }
    }

    /// A reset and the keys that follow it must count as one change.
    fn apply_arrived(&mut self) {
        let context = &mut Context::from_waker(Waker::noop());
        loop {
            let Poll::Ready(Some(change)) = pin!(self.store.next()).poll(context) else { return };
            self.apply(change);
        }
    }

    fn apply(&mut self, change: Change) {
        let (member, key, value) = match change {
            Change::Set { member, key, value } => (member, key, Some(value)),
            Change::Deleted { member, key } => (member, key, None),
            Change::Reset { member } => {
                let groups = self.announced.iter_mut();
                let led = groups.filter_map(|(_, leaders)| leaders.remove(&member));
                return self.changed.extend(led.map(|leader| leader.group));
            }
        };
        let group = &key[LEADER_PREFIX.len()..];
        let leaders = self.announced.entry(group.to_owned()).or_default();
        match value.and_then(|value| announced(group, member.as_str(), &value)) {
            Some(leader) => leaders.insert(member, leader),
            None => leaders.remove(&member),
        };
        self.changed.insert(group.to_owned());
    }

    fn next_changed(&mut self) -> Option<(String, Option<Leader>)> {
        loop {
            let group = self.changed.pop_first()?;
            // A former leader may still announce itself, so the highest token wins.
            let leaders = self.announced.get(&group).into_iter().flat_map(BTreeMap::values);
            let leader = leaders.min_by_key(|leader| Reverse(leader.token)).cloned();
            let before = match &leader {
                Some(leader) => self.reported.insert(group.clone(), leader.token),
                None => {
                    self.announced.remove(&group);
                    self.reported.remove(&group)
                }
            };
            if before != leader.as_ref().map(|leader| leader.token) {
                return Some((group, leader));
            }
        }
    }
}
