//! Reads the ownership for all users of a map, and keeps the steps that some entry has not seen yet.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use headcount_swim::Member;
use tokio::sync::Notify;
use tokio::task::coop::unconstrained;

use super::lock;
use crate::ownership::own_keys::{Ownership, OwnershipChanges, Step};

/// What has become of a key since its entry was made.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    /// This node has owned the key in all steps before the one with this number.
    Kept(usize),
    /// The key went to another member, and had no other owner before. No step before the one with
    /// this number has taken all keys since.
    Moved(usize),
    /// Another member may have owned the key, or the entry was removed.
    Void,
}

/// The latest steps of the ownership.
#[derive(Clone, Default)]
pub(super) struct History {
    /// The number of the first step in the list.
    first: usize,
    steps: Vec<Step>,
    pub(super) has_ended: bool,
}

impl History {
    /// The number of the next step.
    pub(super) fn end(&self) -> usize {
        self.first + self.steps.len()
    }

    pub(super) fn owner(&self, key: &str) -> Option<&Member> {
        self.steps.last()?.present.owner(key)
    }

    pub(super) fn owns(&self, key: &str) -> bool {
        self.steps.last().is_some_and(|step| step.present.owns(key))
    }

    pub(super) fn has_owners(&self) -> bool {
        self.steps.last().is_some_and(|step| step.present.has_owners())
    }

    /// Applies the steps that a standing has not seen.
    pub(super) fn follow(&self, key: &str, standing: Standing) -> Standing {
        let (Standing::Kept(next) | Standing::Moved(next)) = standing else { return standing };
        let mut has_moved = matches!(standing, Standing::Moved(_));
        for Step { kept, present } in self.steps.iter().skip(next.saturating_sub(self.first)) {
            let is_lost = |kept: &Ownership| !kept.has_owners() || !has_moved && !kept.owns(key);
            if kept.as_ref().is_some_and(is_lost) || !present.has_owners() {
                return Standing::Void;
            }
            has_moved |= !present.owns(key);
        }
        let next = next.max(self.end());
        if has_moved { Standing::Moved(next) } else { Standing::Kept(next) }
    }
}

pub(super) struct Reader {
    state: Mutex<(OwnershipChanges, Arc<History>)>,
    /// Every poll of the stream uses this waker, so a change always wakes the map's task.
    waker: Waker,
}

struct Signal(Arc<Notify>);

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

impl Reader {
    /// `changed` is notified whenever there is a new step, or may be one.
    pub(super) fn new(changes: OwnershipChanges, changed: Arc<Notify>) -> Reader {
        let waker = Waker::from(Arc::new(Signal(changed)));
        Reader { state: Mutex::new((changes, Arc::default())), waker }
    }

    /// Reads the stream to its present end.
    pub(super) fn read(&self) -> Arc<History> {
        let (changes, history) = &mut *lock(&self.state);
        while !history.has_ended {
            // Otherwise tokio would hide events from a task that has used up its budget.
            let next = pin!(unconstrained(poll_fn(|context| changes.poll_step(context))));
            let Poll::Ready(step) = next.poll(&mut Context::from_waker(&self.waker)) else { break };
            let history = Arc::make_mut(history);
            history.has_ended = step.is_none();
            history.steps.extend(step);
            self.waker.wake_by_ref();
        }
        Arc::clone(history)
    }

    /// All entries have seen the steps before this one. Keeps the last of those.
    pub(super) fn forget_before(&self, end: usize) {
        let (_, history) = &mut *lock(&self.state);
        let history = Arc::make_mut(history);
        let count = end.saturating_sub(history.first + 1);
        history.steps.drain(..count);
        history.first += count;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Cluster;

    #[tokio::test(start_paused = true)]
    async fn a_member_that_came_and_went_within_one_step_voids_only_its_own_keys() {
        let cluster = Cluster::start(2).await;
        let node = cluster.node("n0");
        let with_peer = node.watch_ownership(|_| true).next().await.unwrap();
        let present = node.watch_ownership(|it| it.name() == "n0").next().await.unwrap();
        let steps = vec![Step { kept: Some(with_peer.clone()), present }];
        let history = History { steps, ..History::default() };
        for key in (0..32).map(|key| key.to_string()) {
            let expected = if with_peer.owns(&key) { Standing::Kept(1) } else { Standing::Void };
            assert!(history.follow(&key, Standing::Kept(0)) == expected, "{key}");
        }
    }
}
