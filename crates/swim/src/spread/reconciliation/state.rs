//! The state of running reconciliations.
//!
//! ```text
//!   sketches    as initiator: peers that got a sketch, and may ask for more symbols
//!   incoming    as responder: the sketches of peers that are being decoded
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_reconcile::{Decoder, SKETCH_SYMBOLS_MAX, Symbol};
use headcount_state::{MemberId, Time};

use crate::lifecycle::{LifeCycle, Size};

/// At most this many sketches are decoded at once. The oldest makes room.
pub(crate) const INCOMING_SKETCHES_MAX: usize = 16;

/// At most this many parts of a sketch wait for an earlier part.
const EARLY_PARTS_MAX: usize = 64;

/// At most this many symbols for a peer in one reconciliation.
const SYMBOLS_SENT_MAX: usize = 2 * SKETCH_SYMBOLS_MAX;

/// If the tables change more often than this during a reconciliation, a stream is used.
const RESTARTS_MAX: u8 = 2;

/// After this many successive reconciliations that did not complete, a stream is tried.
const INCOMPLETE_MAX: u32 = 2;

/// Symbols requested per expected difference. Decoding takes 1.35 to 1.72 (Yang, Gilad, Alizadeh,
/// SIGCOMM 2024), and more if there are few differences.
pub(crate) const SYMBOLS_PER_DIFFERENCE: usize = 2;

/// The shortest sketch that is worth a datagram, in symbols.
const SYMBOLS_MIN: usize = 16;

/// The reconciliations of this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reconciliation {
    /// The latest sketch for each peer that got one.
    sketches: BTreeMap<MemberId, SentSketch>,
    /// Reconciliations started by this node since the last one that completed.
    incomplete: u32,
    /// The number of differences that the last reconciliation found.
    expected_differences: Option<usize>,
    /// The sketches of peers that are being decoded.
    incoming: BTreeMap<MemberId, IncomingSketch>,
}

#[derive(Clone, Copy, Debug)]
struct SentSketch {
    /// The peer may ask for more symbols until then.
    expires: Time,
    /// The end of the sketch sent so far. The peer may ask for symbols up to this one.
    end: usize,
    /// Number of symbols sent, repeated ones included.
    symbols_sent: usize,
}

/// The `sync` hashes of both tables. The symbols of a sketch must belong to the same two tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TableHashes {
    pub(crate) theirs: u64,
    pub(crate) ours: u64,
}

/// The sketch of a peer that is being decoded.
#[derive(Clone, Debug)]
pub(crate) struct IncomingSketch {
    hashes: TableHashes,
    pub(crate) decoder: Decoder,
    /// Parts that wait for an earlier one, by their first symbol.
    early_parts: BTreeMap<usize, Vec<Symbol>>,
    /// Number of symbols that the peer was asked for, or has sent unasked.
    pub(crate) expected_symbols: usize,
    restarts: u8,
    expires: Time,
}

impl IncomingSketch {
    pub(crate) fn new(hashes: TableHashes, expires: Time) -> IncomingSketch {
        IncomingSketch {
            hashes,
            decoder: Decoder::new(),
            early_parts: BTreeMap::new(),
            expected_symbols: 0,
            restarts: 0,
            expires,
        }
    }

    /// A sketch that starts anew after a table has changed. `None` if that has happened too often.
    pub(crate) fn restarted(
        outdated: Option<IncomingSketch>,
        hashes: TableHashes,
        expected_symbols: usize,
        expires: Time,
    ) -> Option<IncomingSketch> {
        let restarts = outdated.map_or(0, |outdated| outdated.restarts) + 1;
        let incoming =
            IncomingSketch { restarts, expected_symbols, ..IncomingSketch::new(hashes, expires) };
        (restarts <= RESTARTS_MAX).then_some(incoming)
    }

    /// Whether a part that starts at symbol `first` belongs to this sketch. Symbol 0 starts a new
    /// sketch.
    pub(crate) fn continues_with(&self, hashes: TableHashes, first: usize) -> bool {
        self.hashes == hashes && (first > 0 || self.decoder.is_empty())
    }

    /// Whether the differences to the peer's table are known already.
    pub(crate) fn has_decoded(&self, theirs: u64) -> bool {
        self.hashes.theirs == theirs && self.decoder.is_complete()
    }

    /// Adds a part of the peer's sketch, and early parts that follow it. `own` is this node's
    /// sketch, with as many symbols as are expected.
    pub(crate) fn add_symbols(&mut self, first: usize, symbols: Vec<Symbol>, own: &[Symbol]) {
        let end = first.saturating_add(symbols.len());
        let is_new = end > self.decoder.len() && end <= own.len();
        if is_new && self.early_parts.len() < EARLY_PARTS_MAX {
            self.early_parts.insert(first, symbols);
        }
        while let Some(part) =
            self.early_parts.first_entry().filter(|part| *part.key() <= self.decoder.len())
        {
            let (first, symbols) = part.remove_entry();
            let known = self.decoder.len() - first;
            let (Some(theirs), Some(own)) =
                (symbols.get(known..), own.get(first + known..first + symbols.len()))
            else {
                continue;
            };
            self.decoder.extend(theirs, own);
        }
    }
}

impl Reconciliation {
    pub(crate) fn clear(&mut self) {
        self.sketches.clear();
        self.incoming.clear();
    }

    /// How many symbols to send first, if a datagram has room for `room`.
    pub(crate) fn first_symbols(&self, room: usize) -> usize {
        let wanted = self
            .expected_differences
            .map_or(room, |differences| (differences * SYMBOLS_PER_DIFFERENCE).max(SYMBOLS_MIN));
        wanted.min(room)
    }

    /// A reconciliation found this many differences. The next one probably finds as many.
    pub(crate) fn expect_differences(&mut self, differences: usize) {
        self.expected_differences = Some(differences);
    }

    /// This node starts a reconciliation with a sketch of this many symbols.
    pub(crate) fn sketch_sent(
        &mut self,
        now: Time,
        peer: MemberId,
        symbols: usize,
        timeout: Duration,
    ) {
        self.sketches.retain(|_, sketch| sketch.expires > now);
        let sketch = SentSketch { expires: now + timeout, end: symbols, symbols_sent: symbols };
        self.sketches.insert(peer, sketch);
        self.incomplete += 1;
    }

    /// Whether a reconciliation with `peer` is running, whichever side started it.
    pub(crate) fn is_running(&self, now: Time, peer: MemberId) -> bool {
        let responding = self.incoming.get(&peer).is_some_and(|incoming| incoming.expires > now);
        responding || self.has_sketch(now, peer)
    }

    /// Whether `peer` has a recent sketch of this node.
    pub(crate) fn has_sketch(&self, now: Time, peer: MemberId) -> bool {
        self.sketches.get(&peer).is_some_and(|sketch| sketch.expires > now)
    }

    /// `peer` asks for `count` symbols from `first` on. Returns how many it gets. It must not skip
    /// any, and repeated requests are limited.
    pub(crate) fn grant_symbols(&mut self, peer: MemberId, first: usize, count: usize) -> usize {
        let Some(sketch) = self.sketches.get_mut(&peer).filter(|sketch| first <= sketch.end) else {
            return 0;
        };
        let room = SKETCH_SYMBOLS_MAX.saturating_sub(first);
        let granted = count.min(room).min(SYMBOLS_SENT_MAX.saturating_sub(sketch.symbols_sent));
        sketch.symbols_sent += granted;
        sketch.end = sketch.end.max(first + granted);
        granted
    }

    /// A reconciliation that this node started got its final answer.
    pub(crate) fn completed(&mut self) {
        self.incomplete = 0;
    }

    /// Whether several reconciliations in a row did not complete, probably because datagrams as
    /// large as sketches get lost. Then starts to count anew.
    pub(crate) fn sketches_get_lost(&mut self) -> bool {
        let lost = self.incomplete >= INCOMPLETE_MAX;
        if lost {
            self.incomplete = 0;
        }
        lost
    }

    /// Removes and returns the incoming sketch of `peer`, unless it has expired.
    pub(crate) fn take_incoming(&mut self, now: Time, peer: MemberId) -> Option<IncomingSketch> {
        self.incoming.retain(|_, incoming| incoming.expires > now);
        self.incoming.remove(&peer)
    }

    /// Keeps an incoming sketch until its next part arrives.
    pub(crate) fn keep_incoming(&mut self, peer: MemberId, incoming: IncomingSketch) {
        if self.incoming.len() >= INCOMING_SKETCHES_MAX {
            let oldest = self.incoming.iter().min_by_key(|(_, incoming)| incoming.expires);
            let oldest = oldest.map(|(peer, _)| *peer);
            oldest.and_then(|peer| self.incoming.remove(&peer));
        }
        self.incoming.insert(peer, incoming);
    }
}

impl LifeCycle for Reconciliation {
    fn measure(&self, size: &mut Size) {
        size.bounded("sketches", self.incoming.len(), INCOMING_SKETCHES_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::fixture::{START, after, id};

    const HASHES: TableHashes = TableHashes { theirs: 1, ours: 2 };

    fn symbols(first: usize, count: usize) -> Vec<Symbol> {
        (first..first + count).map(|at| Symbol::new([7, at as u32 + 1, 9])).collect()
    }

    #[test]
    fn parts_may_arrive_out_of_order_and_overlap() {
        let own = vec![Symbol::default(); 400];
        let mut incoming = IncomingSketch::new(HASHES, Time::MAX);
        incoming.add_symbols(216, symbols(216, 108), &own);
        incoming.add_symbols(324, symbols(324, 76), &own);
        assert_eq!(incoming.decoder.len(), 0);
        incoming.add_symbols(0, symbols(0, 108), &own);
        assert_eq!(incoming.decoder.len(), 108);
        incoming.add_symbols(100, symbols(100, 200), &own);
        assert_eq!(incoming.decoder.len(), 400);
        incoming.add_symbols(0, symbols(0, 108), &own);
        assert_eq!(incoming.decoder.len(), 400, "repeated symbols change nothing");
    }

    #[test]
    fn early_parts_are_bounded_and_must_not_exceed_the_expected_symbols() {
        let own = vec![Symbol::default(); 4_000];
        let mut incoming = IncomingSketch::new(HASHES, Time::MAX);
        for first in 1..1_000 {
            incoming.add_symbols(first, symbols(first, 1), &own);
        }
        incoming.add_symbols(2, symbols(2, 4_000), &own);
        incoming.add_symbols(usize::MAX, symbols(0, 2), &own);
        assert_eq!(incoming.early_parts.len(), EARLY_PARTS_MAX);
    }

    #[test]
    fn a_peer_gets_the_next_symbols_and_at_most_two_whole_sketches() {
        let peer = MemberId::of("peer");
        let mut reconciliation = Reconciliation::default();
        assert_eq!(reconciliation.grant_symbols(peer, 0, 9), 0, "it got no sketch");
        reconciliation.sketch_sent(Time::ZERO, peer, 100, Duration::from_secs(1));
        assert_eq!(reconciliation.grant_symbols(peer, 101, 9), 0, "it skips a symbol");
        assert_eq!(reconciliation.grant_symbols(peer, 100, 200), 200);
        assert_eq!(reconciliation.grant_symbols(peer, 301, 9), 0);
        let granted = (0..100).map(|_| reconciliation.grant_symbols(peer, 0, usize::MAX));
        assert_eq!(granted.sum::<usize>(), 2 * 4_096 - 300);
    }

    #[test]
    fn a_sketch_restarts_at_most_twice() {
        let restart = |outdated| IncomingSketch::restarted(outdated, HASHES, 9, Time::MAX);
        let first = restart(None);
        let second = restart(first);
        assert_eq!(second.as_ref().unwrap().expected_symbols, 9);
        assert!(restart(second).is_none());
    }

    #[test]
    fn the_latest_16_incoming_sketches_are_kept_until_they_expire() {
        let mut state = Reconciliation::default();
        for peer in 1..=17 {
            state.keep_incoming(id(peer), IncomingSketch::new(HASHES, after(peer as u64)));
        }
        assert!((1..=17).filter(|peer| state.is_running(START, id(*peer))).eq(2..=17));
        assert!(!state.is_running(after(5), id(5)));
        assert_eq!(
            [5, 6].map(|peer| state.take_incoming(after(5), id(peer)).is_some()),
            [false, true]
        );
        state.clear();
        assert!(!state.is_running(START, id(17)));
    }
}
