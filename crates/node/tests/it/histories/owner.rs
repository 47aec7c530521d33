//! A program that follows `watch_ownership`. It reads only when it is woken, so a lost wake-up
//! shows.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures_core::Stream;
use headcount::ownership::{Ownership, OwnershipChanges};
use headcount::{Member, Node};

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Woken>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn is_host(member: &Member) -> bool {
    member.tags().get("session").is_none()
}

pub(super) struct Owner {
    node: Node,
    changes: OwnershipChanges,
    woken: Arc<Woken>,
    last: Option<Ownership>,
    key: u32,
}

impl Owner {
    pub(super) fn new(node: Node) -> Owner {
        let (changes, woken) = (node.watch_ownership(is_host), Arc::new(Woken(true.into())));
        Owner { node, changes, woken, last: None, key: 0 }
    }

    /// Whether the last item has the node's doubt, and agrees with `Node::owns` on the next few
    /// keys.
    pub(super) fn agrees(&mut self) -> bool {
        let waker = Waker::from(Arc::clone(&self.woken));
        if self.woken.0.swap(false, Ordering::Relaxed) {
            let mut context = Context::from_waker(&waker);
            while let Poll::Ready(Some(item)) = Pin::new(&mut self.changes).poll_next(&mut context)
            {
                self.last = Some(item);
            }
        }
        let Some(last) = &self.last else { return false };
        let mut keys = (self.key..self.key + 4).map(u32::to_le_bytes);
        let agrees = last.doubt() == self.node.doubt()
            && keys.all(|key| last.owns(key) == self.node.owns(key, is_host));
        self.key += if agrees { 4 } else { 0 };
        agrees
    }
}
