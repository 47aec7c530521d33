//! Compares this node's wall clock with those of its peers. The protocol needs no clock that is right, but the ends
//! of bans and the times in logs do.
//!
//! ```text
//!   a hello ── the peer's time ──> one reading per peer ──> the median, less this node's own step ──> the difference
//!   this clock or a peer's has stepped ──> the peers are read again, one per period
//!   a difference lasts ──> one peer is read again every minute
//! ```
//! The table keeps its own time, which runs with the monotonic clock. It follows a step only to a time on which the
//! peers agree, so a wrong step ends no ban, and a corrected clock needs no restart.

use std::collections::VecDeque;
use std::time::Duration;

use headcount_state::{MemberId, Time};

use crate::ground::context::Context;

/// The latest peers that count.
const PEERS: usize = 8;

/// Clocks may differ by this much.
const TOLERANCE_MS: u64 = 60_000;

/// A change of a clock by this much makes the readings of the peers doubtful: their clocks may have changed too.
const STEP_MS: u64 = TOLERANCE_MS / 2;

/// While clocks differ, a peer is read at this interval. Only a table exchange carries the time.
const READ_EVERY: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default)]
pub(crate) struct WallClock {
    /// By how many milliseconds the clocks of the latest peers are ahead of the table's time, the oldest reading first.
    ahead: VecDeque<(MemberId, i64)>,
    /// The same for this node's wall clock.
    own_ahead_ms: i64,
    /// The steps of this node's wall clock since it last caused new readings.
    unchecked_ms: i64,
    /// The number of peers that are still to be read after a step.
    unread: usize,
    next_reading: Time,
    /// Whether the present difference has been reported.
    reported: bool,
}

impl WallClock {
    /// By how much the clocks of most peers are ahead. 0 within the tolerance.
    pub(crate) fn difference_ms(&self) -> i64 {
        let median = self.median();
        if median.unsigned_abs() < TOLERANCE_MS { 0 } else { median }
    }

    /// The time on this node's wall clock, if the table's time is `unix_ms`.
    pub(crate) fn own_time_ms(&self, unix_ms: u64) -> u64 {
        unix_ms.saturating_add_signed(self.own_ahead_ms)
    }

    /// This node's wall clock shows this time.
    pub(crate) fn set(&mut self, cx: &Context<'_>, unix_ms: u64) {
        let ahead_ms = lead_ms(cx, unix_ms);
        let by_ms = ahead_ms.saturating_sub(std::mem::replace(&mut self.own_ahead_ms, ahead_ms));
        self.unchecked_ms = self.unchecked_ms.saturating_add(by_ms);
        if self.unchecked_ms.unsigned_abs() >= STEP_MS {
            (self.unchecked_ms, self.unread) = (0, PEERS);
        }
    }

    /// A peer told its time, or 0.
    pub(crate) fn compare(&mut self, cx: &Context<'_>, peer: MemberId, unix_ms: u64) {
        if unix_ms != 0 {
            self.record(peer, lead_ms(cx, unix_ms));
        }
    }

    /// The difference, once each time that it begins to exceed the tolerance.
    pub(crate) fn take_new_difference(&mut self) -> Option<i64> {
        let difference = self.difference_ms();
        let was_reported = std::mem::replace(&mut self.reported, difference != 0);
        Some(difference).filter(|_| self.reported && !was_reported)
    }

    /// Once per period: reads a peer if that is due. Returns the time to which the table must be set.
    pub(crate) fn follow(&mut self, cx: &mut Context<'_>) -> Option<u64> {
        let readings = self.ahead.len();
        self.ahead.retain(|(peer, _)| cx.peers.contains(*peer));
        if self.ahead.len() < readings && self.reported {
            self.unread = PEERS;
        }
        self.unread = self.unread.min(cx.peers.len());
        let differs = self.difference_ms() != 0;
        if self.unread > 0 || (differs && cx.now >= self.next_reading) {
            self.read_peer(cx);
            return None;
        }
        let is_agreed = !differs && (!self.ahead.is_empty() || cx.peers.is_empty());
        if !is_agreed || self.own_ahead_ms.unsigned_abs() < STEP_MS {
            return None;
        }
        let unix_ms = self.own_time_ms(cx.table.unix_millis(cx.now));
        let step = std::mem::take(&mut self.own_ahead_ms);
        self.ahead.iter_mut().for_each(|(_, ahead)| *ahead = ahead.saturating_sub(step));
        Some(unix_ms)
    }

    /// Opens a table exchange with a peer that has no reading, or else with the one whose reading is oldest.
    fn read_peer(&mut self, cx: &mut Context<'_>) {
        let read: Vec<MemberId> = self.ahead.iter().map(|(peer, _)| *peer).collect();
        let peer = cx.peers.pick(cx.rng, &read).or(read.first().copied());
        let Some((peer, address)) = peer.and_then(|id| Some((id, cx.table.peer_address(id)?)))
        else {
            return;
        };
        if !cx.leaving && cx.table_budget.take_table(cx.now, cx.table.len()) {
            cx.open_exchange(peer, address);
            // A peer that does not answer must not be the oldest for good.
            if read.first() == Some(&peer) {
                self.ahead.rotate_left(1);
            }
            (self.unread, self.next_reading) = (self.unread.saturating_sub(1), cx.now + READ_EVERY);
        }
    }

    fn record(&mut self, peer: MemberId, ahead: i64) {
        let differed = self.difference_ms() != 0;
        let agrees = ahead.abs_diff(self.own_ahead_ms) < TOLERANCE_MS;
        // The peers may have been corrected.
        if differed && agrees && self.unread == 0 && self.is_news(peer, ahead) {
            self.unread = PEERS;
        }
        self.ahead.retain(|(known, _)| *known != peer);
        if self.ahead.len() == PEERS {
            self.ahead.pop_front();
        }
        self.ahead.push_back((peer, ahead));
    }

    /// Whether no reading of the peer says the same.
    fn is_news(&self, peer: MemberId, ahead: i64) -> bool {
        !self.ahead.iter().any(|(known, was)| *known == peer && was.abs_diff(ahead) < STEP_MS)
    }

    /// The median lead of the peers over this wall clock; of an even number, the one that is closer to 0.
    fn median(&self) -> i64 {
        let leads = self.ahead.iter().map(|(_, ahead)| ahead.saturating_sub(self.own_ahead_ms));
        let mut sorted: Vec<i64> = leads.collect();
        sorted.sort_unstable();
        let middle = [sorted.len().saturating_sub(1) / 2, sorted.len() / 2];
        let middle = middle.iter().filter_map(|place| sorted.get(*place));
        middle.copied().min_by_key(|ahead| ahead.unsigned_abs()).unwrap_or_default()
    }
}

/// By how much a time is ahead of the table's.
fn lead_ms(cx: &Context<'_>, unix_ms: u64) -> i64 {
    unix_ms.wrapping_sub(cx.table.unix_millis(cx.now)).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_clock_among_several_does_not_count() {
        let mut clock = WallClock::default();
        let id = |number: usize| MemberId::of(&number.to_string());
        clock.record(id(1), 90_000);
        assert_eq!(clock.median(), 90_000);
        clock.record(id(2), 5);
        assert_eq!(clock.median(), 5);
        (3..20).for_each(|peer| clock.record(id(peer), -70_000));
        assert_eq!((clock.median(), clock.ahead.len()), (-70_000, PEERS));
    }
}
