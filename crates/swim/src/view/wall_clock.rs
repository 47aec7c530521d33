//! Decides which Unix time this node goes by. Failure detection needs none, but bans and shared
//! maps do.
//!
//! **A node goes by its own wall clock, unless most hosts agree on another time.** The table keeps
//! that time, and it runs with the monotonic clock.
//!
//! ```text
//!   a hello ── the peer's time ──> one reading per peer ──> the median, less this node's own clock ──> the difference
//!   this clock has stepped, or the readings ask for another time ──> a round: up to eight peers are read, one per
//!                                                                    period ──> only these readings vote ──> the time
//!   a difference lasts ──> one peer is read again every minute
//! ```
//! Only a round moves the time by much. So neither a step of one clock nor an outdated reading ends
//! a ban or an entry.
//!
//! Clocks agree if they are within a minute of each other. With more than nine hosts, a node asks
//! just eight random peers, and takes their time only if all eight agree.

use std::collections::VecDeque;
use std::time::Duration;

use headcount_state::{MemberId, Time};
use rand::seq::{IteratorRandom, SliceRandom};

use crate::shared::context::Context;
use crate::shared::hosts::other_hosts;

/// The latest peers that count.
const PEERS: usize = 8;

/// Clocks may differ by this much.
const TOLERANCE_MS: u64 = 60_000;

/// The time follows a smaller step of this node's clock at once. A larger one needs a round.
const STEP_MS: u64 = TOLERANCE_MS / 2;

/// While clocks differ, a peer is read at this interval. Only a table exchange carries the time.
const READ_EVERY: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default)]
pub(crate) struct WallClock {
    /// The clocks of the latest peers, the oldest reading first.
    readings: VecDeque<Reading>,
    /// By how many milliseconds this node's wall clock is ahead of the table's time.
    own_ahead_ms: i64,
    /// The steps of this node's wall clock since it last caused a round.
    unchecked_ms: i64,
    round: Round,
    next_reading: Time,
    /// Before this time, readings that ask for another time cause no further round.
    next_round: Time,
    /// Whether the present difference has been reported.
    reported: bool,
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    peer: MemberId,
    /// By how many milliseconds the peer's clock is ahead of the table's time.
    ahead_ms: i64,
    /// Whether it was taken since the latest round began.
    is_fresh: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Round {
    #[default]
    None,
    Due,
    /// These peers are still to be read.
    Reading(Vec<MemberId>),
}

impl WallClock {
    /// By how much the clocks of most peers are ahead. 0 within the tolerance.
    pub(crate) fn difference_ms(&self) -> i64 {
        let median = self.median();
        if median.unsigned_abs() < TOLERANCE_MS { 0 } else { median }
    }

    /// By how much the table's time is ahead of the clocks of most peers. 0 if those agree with
    /// this node's clock.
    pub(crate) fn lead_over_most_ms(&self) -> u64 {
        match self.difference_ms() {
            0 => 0,
            difference => difference.saturating_add(self.own_ahead_ms).min(0).unsigned_abs(),
        }
    }

    /// By how much the table's time is ahead of the earliest clock of a peer. 0 within the
    /// tolerance.
    pub(crate) fn lead_over_any_ms(&self) -> u64 {
        let leads = self.readings.iter().map(|reading| reading.ahead_ms.min(0).unsigned_abs());
        leads.max().filter(|lead_ms| *lead_ms >= TOLERANCE_MS).unwrap_or_default()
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
            self.unchecked_ms = 0;
            self.round = Round::Due;
        }
    }

    /// Goes by this node's clock without a vote. Returns the time to which the table must be set.
    pub(crate) fn trust_own(&mut self, cx: &Context<'_>) -> Option<u64> {
        self.round = Round::None;
        self.move_by(cx, self.own_ahead_ms)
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
        (self.reported && !was_reported).then_some(difference)
    }

    /// Once per period: reads a peer if that is due. Returns the time to which the table must be
    /// set.
    pub(crate) fn follow(&mut self, cx: &mut Context<'_>) -> Option<u64> {
        let readings = self.readings.len();
        self.readings.retain(|reading| cx.peers.contains(reading.peer));
        let has_lost_witness = self.readings.len() < readings && self.reported;
        let needs_verification =
            cx.now >= self.next_round && self.vote(self.readings.len()).unsigned_abs() >= STEP_MS;
        if self.round == Round::Due
            || self.round == Round::None && (has_lost_witness || needs_verification)
        {
            let mut peers: Vec<MemberId> = other_hosts(cx.table).collect();
            peers.shuffle(cx.rng);
            peers.truncate(PEERS);
            self.readings.iter_mut().for_each(|reading| reading.is_fresh = false);
            self.round = Round::Reading(peers);
        }
        if let Round::Reading(unread) = &mut self.round {
            if unread.is_empty() {
                return self.end_round(cx);
            }
            unread.pop_if(|peer| read(cx, *peer));
            return None;
        }
        if self.difference_ms() != 0 && cx.now >= self.next_reading {
            self.read_another_peer(cx);
        }
        let is_small_step = self.own_ahead_ms.unsigned_abs() < STEP_MS;
        self.move_by(cx, if is_small_step { self.own_ahead_ms } else { 0 })
    }

    fn end_round(&mut self, cx: &Context<'_>) -> Option<u64> {
        self.readings.retain(|reading| reading.is_fresh);
        (self.next_reading, self.next_round) = (cx.now + READ_EVERY, cx.now + READ_EVERY);
        let step_ms = self.vote(other_hosts(cx.table).count());
        // The wrong time may have ended bans here. The hellos of another round bring them back.
        let went_back = step_ms < 0 && step_ms.unsigned_abs() >= STEP_MS;
        self.round = if went_back { Round::Due } else { Round::None };
        self.move_by(cx, step_ms)
    }

    /// By how much the table's time must move, if this node has this many peers.
    fn vote(&self, peers: usize) -> i64 {
        let of_peers = || self.readings.iter().map(|reading| reading.ahead_ms);
        let votes = |ahead_ms: i64| {
            let clocks = of_peers().chain([self.own_ahead_ms]);
            clocks.filter(|clock| clock.abs_diff(ahead_ms) < TOLERANCE_MS).count()
        };
        let majority = |peers: usize| peers.div_ceil(2) + 1;
        let present = [self.own_ahead_ms, 0].into_iter();
        let mut present = present.filter(|it| votes(*it) >= majority(self.readings.len()));
        // A majority of a sample may be a minority of the cluster.
        let needed = if peers > PEERS { PEERS } else { majority(peers) };
        let other = || of_peers().find(|it| votes(*it) >= needed);
        present.next().or_else(other).unwrap_or(self.own_ahead_ms)
    }

    fn move_by(&mut self, cx: &Context<'_>, step_ms: i64) -> Option<u64> {
        let readings = self.readings.iter_mut().map(|reading| &mut reading.ahead_ms);
        for ahead_ms in readings.chain([&mut self.own_ahead_ms]) {
            *ahead_ms = ahead_ms.saturating_sub(step_ms);
        }
        (step_ms != 0).then(|| cx.table.unix_millis(cx.now).saturating_add_signed(step_ms))
    }

    /// Reads a peer that has no reading, or else the one whose reading is oldest.
    fn read_another_peer(&mut self, cx: &mut Context<'_>) {
        let known: Vec<MemberId> = self.readings.iter().map(|reading| reading.peer).collect();
        let unread = other_hosts(cx.table).filter(|peer| !known.contains(peer)).choose(cx.rng);
        let Some(peer) = unread.or(known.first().copied()) else { return };
        if read(cx, peer) {
            // A peer that does not answer must not be the oldest for good.
            if known.first() == Some(&peer) {
                self.readings.rotate_left(1);
            }
            self.next_reading = cx.now + READ_EVERY;
        }
    }

    fn record(&mut self, peer: MemberId, ahead_ms: i64) {
        let differed = self.difference_ms() != 0;
        let agrees = ahead_ms.abs_diff(self.own_ahead_ms) < TOLERANCE_MS;
        // The peers may have been corrected.
        if differed && agrees && self.round == Round::None && self.is_news(peer, ahead_ms) {
            self.round = Round::Due;
        }
        self.readings.retain(|reading| reading.peer != peer);
        if self.readings.len() == PEERS {
            self.readings.pop_front();
        }
        self.readings.push_back(Reading { peer, ahead_ms, is_fresh: true });
    }

    /// Whether no reading of the peer says the same.
    fn is_news(&self, peer: MemberId, ahead_ms: i64) -> bool {
        !self.readings.iter().any(|it| it.peer == peer && it.ahead_ms.abs_diff(ahead_ms) < STEP_MS)
    }

    /// The median lead of the peers over this wall clock; of an even number, the one that is closer
    /// to 0.
    fn median(&self) -> i64 {
        let leads = self.readings.iter().map(|it| it.ahead_ms.saturating_sub(self.own_ahead_ms));
        let mut sorted: Vec<i64> = leads.collect();
        sorted.sort();
        let middle = [sorted.len().saturating_sub(1) / 2, sorted.len() / 2];
        let middle = middle.iter().filter_map(|place| sorted.get(*place));
        middle.copied().min_by_key(|ahead| ahead.unsigned_abs()).unwrap_or_default()
    }
}

/// Opens a table exchange, whose hello has the peer's time. Returns false if that must wait.
fn read(cx: &mut Context<'_>, peer: MemberId) -> bool {
    let Some(address) = cx.table.peer_address(peer) else { return true };
    let may_open = !cx.leaving && cx.table_budget.take_table(cx.now, cx.table.len());
    if may_open {
        cx.open_exchange(peer, address);
    }
    may_open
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
        assert_eq!((clock.median(), clock.readings.len()), (-70_000, PEERS));
    }

    #[test]
    fn a_sample_of_a_larger_cluster_moves_the_time_only_if_it_is_unanimous() {
        for (peers, ahead, step_ms) in [(8, 4, 0), (8, 5, 90_000), (9, 7, 0), (9, 8, 90_000)] {
            let mut clock = WallClock::default();
            for peer in 0..PEERS {
                clock
                    .record(MemberId::of(&peer.to_string()), if peer < ahead { 90_000 } else { 0 });
            }
            assert_eq!(clock.vote(peers), step_ms, "{ahead} of {peers} peers are ahead");
        }
    }
}
