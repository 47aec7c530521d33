//! Answers inspectors: clients that read a node's view, or give it an order, without being members.
//!
//! They have capacity of their own and take turns, so that no number of them costs the members a
//! slot, or the node more than a small share of its time.

use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use headcount_state::Name;
use headcount_wire::RequestHeader;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until};

use crate::base::task::spawn_blocking;
use crate::handle::WeakNode;
use crate::status::view::history::HistoryDocument;
use crate::status::view::{details, orders};

/// At most this many inspectors wait for their turn or read their reply. Further ones are refused.
const INSPECTORS_MAX: usize = 16;

/// Minimum interval between two replies. A reply lists all members, so the interval grows with
/// their number: 25 ms at 1,000 members.
const INTERVAL_MIN: Duration = Duration::from_millis(5);
const INTERVAL_PER_MEMBER: Duration = Duration::from_micros(20);

/// A reply with the history takes as long as one with this many more members.
const HISTORY_WEIGHT: usize = 10_000;

#[derive(Debug)]
pub(crate) struct Inspections {
    /// Set as soon as the node exists.
    node: OnceLock<WeakNode>,
    room: Semaphore,
    next_turn: Mutex<Instant>,
}

impl Inspections {
    pub(crate) fn new() -> Inspections {
        Inspections {
            node: OnceLock::new(),
            room: Semaphore::new(INSPECTORS_MAX),
            next_turn: Mutex::new(Instant::now()),
        }
    }

    pub(crate) fn start(&self, node: WeakNode) {
        self.node.get_or_init(|| node);
    }

    pub(super) fn node(&self) -> Option<&WeakNode> {
        self.node.get()
    }

    /// Room for one more inspector, if there is any.
    pub(crate) fn admit(&self) -> Option<SemaphorePermit<'_>> {
        self.room.try_acquire().ok()
    }

    /// Waits for the next turn, carries out any order, and returns the encoded reply. `None` if the
    /// node is gone. `is_trusted`: whether the inspector may give orders.
    pub(crate) async fn reply(
        &self,
        name: &Name,
        members: usize,
        RequestHeader { history, order, .. }: RequestHeader,
        is_trusted: bool,
    ) -> Option<Vec<u8>> {
        sleep_until(self.take_turn(members + history.as_ref().map_or(0, |_| HISTORY_WEIGHT))).await;
        let node = self.node.get()?.upgrade()?;
        let result = match order {
            Some(order) => Some(orders::carry_out(&node, &order, is_trusted).await),
            None => None,
        };
        let name = name.clone();
        let Some(member) = history else { return Some(details::reply(&node, &name, None, result)) };
        // This task may share its thread with the protocol.
        let reply =
            move || details::reply(&node, &name, Some(HistoryDocument::of(&node, &member)), result);
        spawn_blocking(reply).await.ok()
    }

    fn take_turn(&self, members: usize) -> Instant {
        // No code panics while it holds the lock.
        let mut next = self.next_turn.lock().unwrap_or_else(PoisonError::into_inner);
        let turn = Instant::now().max(*next);
        let members = u32::try_from(members).unwrap_or(u32::MAX);
        *next = turn + INTERVAL_MIN + INTERVAL_PER_MEMBER * members;
        turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn replies_are_spaced_by_the_size_of_the_table() {
        let (inspections, start) = (Inspections::new(), Instant::now());
        let turns = [(); 3].map(|()| (inspections.take_turn(1_000) - start).as_millis());
        assert_eq!(turns, [0, 25, 50]);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(inspections.take_turn(1_000), Instant::now());
    }

    #[tokio::test]
    async fn the_number_of_inspectors_is_bounded() {
        let inspections = Inspections::new();
        let admitted: Vec<_> = (0..100).filter_map(|_| inspections.admit()).collect();
        assert_eq!(admitted.len(), INSPECTORS_MAX);
        drop(admitted);
        assert!(inspections.admit().is_some());
    }
}
