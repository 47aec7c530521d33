//! Set reconciliation: two nodes find the differences of their tables by sketches, and send only
//! the records that differ.
//!
//! ```text
//!   initiator                                               responder
//!       │ ── Sketch: the first symbols ────────────────────> │  cannot decode them yet
//!       │ <────────────── More: which symbols to send next ─ │
//!       │ ── Sketch: the next symbols ─────────────────────> │  decodes the differences
//!       │ <─ Wants: records newer here, keys of the others ─ │
//!       │ ── Gossip: the records with these keys ──────────> │
//! ```
//! `More` with count 0 means: exchange whole tables over a stream. `Wants` without keys and records
//! means: the tables are equal by now, or the transfer budget is spent.
//!
//! The initiator keeps no symbols. It computes each sketch from its table at that moment, and only
//! remembers who got one. The responder serves only live members, at their recorded address. It may
//! be wrong about which record is newer. Then the initiator answers with the newer one, as it
//! answers any outdated claim.

pub(crate) mod state;

use std::net::SocketAddr;

use headcount_reconcile::{SKETCH_SYMBOLS_MAX, SketchElement, Symbol};
use headcount_state::{MemberId, OlderAt};
use headcount_wire::{Body, Heartbeat, SketchPart, Target, sketch_room, update_bytes, wants_room};
use rand::RngExt;

use crate::shared::context::{Context, own_record};
use crate::shared::outbox::Outgoing;
use crate::spread::Spread;
use crate::spread::reconciliation::state::{IncomingSketch, SYMBOLS_PER_DIFFERENCE, TableHashes};

/// A reconciliation takes at most this many periods. After that, a part of it is probably lost.
const TIMEOUT_PERIODS: u32 = 1;

/// With more differences than this, whole tables over a stream are cheaper.
const DIFFERENCES_MAX: usize = 1_000;

/// With at most this many differences, a sketch is cheaper than a table of any size.
const FEW_DIFFERENCES: usize = 64;

/// The answer to a sketch that asks for whole tables over a stream.
const USE_STREAM: Body = Body::More { first: 0, count: 0 };

/// A part of a peer's sketch that waits for this node's own symbols. The engine supplies them,
/// since the table caches its sketch and so is written.
pub(crate) struct Decoding {
    peer: MemberId,
    address: SocketAddr,
    incoming: IncomingSketch,
    part: SketchPart,
    differences_min: usize,
}

impl Decoding {
    pub(crate) fn symbols_needed(&self) -> usize {
        self.incoming.expected_symbols
    }

    pub(crate) fn subtract(&mut self, own: &[Symbol]) {
        let theirs = std::mem::take(&mut self.part.symbols);
        self.incoming.add_symbols(self.part.first as usize, theirs, own);
    }
}

impl Spread {
    /// Starts a reconciliation: sends a peer the first symbols of this node's live records.
    pub(super) fn send_sketch(&mut self, cx: &mut Context<'_>, peer: MemberId) {
        let Some(address) = cx.table.address(peer) else { return };
        if self.reconciliation.is_running(cx.now, peer) {
            return;
        }
        // During catch-up, the peer may not know this node yet. So the datagram has its own record.
        let own =
            own_record(cx.table).filter(|_| self.is_catching_up(cx)).map(|own| own.update(cx.now));
        let own_bytes = own.as_ref().map_or(0, update_bytes);
        let room = sketch_room(cx.config.datagram_budget.saturating_sub(own_bytes));
        let count = self.reconciliation.first_symbols(room);
        let timeout = cx.config.period * TIMEOUT_PERIODS;
        self.reconciliation.sketch_sent(cx.now, peer, count, timeout);
        cx.stats.exchanges_sketch += 1;
        let news = own.into_iter().map(|own| own.claim.id).collect();
        cx.send(Outgoing::sketch(address, peer, 0, count).with_news(news));
    }

    /// A peer sent symbols of its table. `None` if they need no decoding.
    pub(crate) fn receive_sketch(
        &mut self,
        cx: &mut Context<'_>,
        from: SocketAddr,
        heartbeat: &Heartbeat,
        part: SketchPart,
    ) -> Option<Decoding> {
        let peer = heartbeat.sender.id;
        if !cx.table.is_member() {
            return None;
        }

        // Another process may have the sender's name. An answer to the member would not reach the
        // sender.
        let is_member =
            cx.table.live_life(peer).is_some_and(|life| Target::of(peer, life) == heartbeat.sender);
        let Some(address) = cx.table.peer_address(peer).filter(|_| is_member) else {
            // The sender is no live member here. Over a stream it introduces itself.
            cx.send(Outgoing::new(from, Some(peer), USE_STREAM));
            return None;
        };

        // If two sketches cross, only that of the node with the smaller id is answered.
        if self.reconciliation.has_sketch(cx.now, peer) && cx.table.own_id() < peer {
            return None;
        }

        let hashes = TableHashes { theirs: heartbeat.sync, ours: cx.table.summary().sync };
        let first = part.first as usize;
        let mut running = self.reconciliation.take_incoming(cx.now, peer);
        if hashes.theirs == hashes.ours || self.sketch_budget.is_spent(cx.now) {
            let nothing = Body::Wants { keys: Vec::new() };
            cx.send(Outgoing::new(address, Some(peer), nothing));
            return None;
        }

        // This part is not needed any more: those before it were enough.
        if let Some(incoming) = running.take_if(|it| first > 0 && it.has_decoded(hashes.theirs)) {
            self.reconciliation.keep_incoming(peer, incoming);
            return None;
        }

        self.begin_decoding(cx, (peer, address), hashes, running, part)
    }

    /// Finds the sketch to which a part belongs. Asks for a stream if the tables differ too much.
    fn begin_decoding(
        &mut self,
        cx: &mut Context<'_>,
        (peer, address): (MemberId, SocketAddr),
        hashes: TableHashes,
        running: Option<IncomingSketch>,
        part: SketchPart,
    ) -> Option<Decoding> {
        let first = part.first as usize;

        let use_stream = Outgoing::new(address, Some(peer), USE_STREAM);
        let (live_here, live_there) = (cx.table.live_len(), part.live as usize);
        // The tables have at least this many differences.
        let differences_min = live_here.abs_diff(live_there);
        let mostly_differ =
            differences_min > FEW_DIFFERENCES && differences_min * 2 > live_here.max(live_there);
        if differences_min > DIFFERENCES_MAX || mostly_differ {
            cx.send(use_stream);
            return None;
        }

        let expires = cx.now + cx.config.period * TIMEOUT_PERIODS;
        let end = first.saturating_add(part.symbols.len()).min(SKETCH_SYMBOLS_MAX);
        let mut incoming = match running {
            Some(incoming) if incoming.continues_with(hashes, first) => incoming,
            _ if first == 0 => IncomingSketch::new(hashes, expires),
            outdated => {
                // One of the tables has changed, so the symbols are needed from the start.
                let Some(incoming) = IncomingSketch::restarted(outdated, hashes, end, expires)
                else {
                    cx.send(use_stream);
                    return None;
                };
                self.reconciliation.keep_incoming(peer, incoming);
                cx.send(ask_for(peer, address, 0, end));
                return None;
            }
        };

        incoming.expected_symbols = incoming.expected_symbols.max(end);
        Some(Decoding { peer, address, incoming, part, differences_min })
    }

    /// Answers a sketch with the differences, or asks for more symbols or a stream.
    pub(crate) fn answer_sketch(&mut self, cx: &mut Context<'_>, decoding: Decoding) {
        let Decoding { peer, address, mut incoming, differences_min, .. } = decoding;
        let received = incoming.decoder.len();
        if incoming.decoder.is_complete() {
            let differences = incoming.decoder.found().to_vec();
            self.reconciliation.keep_incoming(peer, incoming);
            self.exchange_differences(cx, peer, &differences);
        } else if received < incoming.expected_symbols {
            self.reconciliation.keep_incoming(peer, incoming);
        } else if let Some(next) = incoming.decoder.next_len() {
            let wanted = next.max(differences_min * SYMBOLS_PER_DIFFERENCE);
            incoming.expected_symbols = wanted.min(SKETCH_SYMBOLS_MAX);
            cx.send(ask_for(peer, address, received, incoming.expected_symbols - received));
            self.reconciliation.keep_incoming(peer, incoming);
        } else {
            cx.send(Outgoing::new(address, Some(peer), USE_STREAM));
        }
    }

    /// Sends the records that are newer here, and asks for those that are newer at the peer. Does
    /// both if it is not clear which one is newer.
    fn exchange_differences(
        &mut self,
        cx: &mut Context<'_>,
        peer: MemberId,
        differences: &[SketchElement],
    ) {
        let Some(address) = cx.table.address(peer) else { return };
        self.reconciliation.expect_differences(differences.len());

        let (mut news, mut wanted) = (Vec::new(), Vec::new());
        for difference in differences {
            let older_at = cx.table.older_at(*difference);
            if older_at != OlderAt::Here {
                news.extend(cx.table.members_with_key(difference.key));
            }
            if older_at != OlderAt::Peer {
                wanted.push(difference.key);
            }
        }
        news.sort_unstable();
        news.dedup();

        // Without differences in the sketches, the tables differ in something that sketches omit.
        if news.len() > DIFFERENCES_MAX || differences.is_empty() {
            return cx.send(Outgoing::new(address, Some(peer), USE_STREAM));
        }

        let granted = self.sketch_budget.take_records(cx.now, news.len());
        // If the budget covers only a part of the news, each exchange sends another part.
        if !news.is_empty() {
            let start = cx.rng.random_range(0..news.len());
            news.rotate_left(start);
        }
        news.truncate(granted);

        let room = wants_room(cx.config.datagram_budget);
        let mut batches = wanted.chunks(room).map(<[u32]>::to_vec);
        let keys = batches.next().unwrap_or_default();
        cx.send(Outgoing::new(address, Some(peer), Body::Wants { keys }).with_news(news));
        for keys in batches {
            cx.send(Outgoing::new(address, Some(peer), Body::Wants { keys }));
        }
    }

    /// A peer that got a sketch asks for more symbols, or for a stream.
    pub(crate) fn receive_more(
        &mut self,
        cx: &mut Context<'_>,
        peer: MemberId,
        first: u32,
        count: u32,
    ) {
        if !self.reconciliation.has_sketch(cx.now, peer) {
            return;
        }
        let Some(address) = cx.table.peer_address(peer).filter(|_| cx.table.is_member()) else {
            return;
        };
        if count == 0 {
            self.reconciliation.completed();
            return self.exchange_by_stream(cx, peer, address);
        }
        let mut first = first as usize;
        let granted = self.reconciliation.grant_symbols(peer, first, count as usize);
        let end = first.saturating_add(granted);
        let room = sketch_room(cx.config.datagram_budget);
        while first < end {
            let count = room.min(end - first);
            cx.send(Outgoing::sketch(address, peer, first, count));
            first += count;
        }
    }

    /// A peer that got a sketch has decoded it, and asks for the records with these keys.
    pub(crate) fn receive_wants(
        &mut self,
        cx: &mut Context<'_>,
        heartbeat: &Heartbeat,
        keys: &[u32],
    ) {
        let peer = heartbeat.sender.id;
        if !self.reconciliation.has_sketch(cx.now, peer) {
            return;
        }
        let Some(address) = cx.table.peer_address(peer) else { return };
        self.reconciliation.completed();
        self.limiter.datagrams_arrive(peer);
        // No keys from a peer with another table can mean that its budget is spent. That says
        // nothing about the number of differences.
        if heartbeat.sync == cx.table.summary().sync || !keys.is_empty() {
            self.reconciliation.expect_differences(keys.len());
        }
        if keys.is_empty() {
            return;
        }
        let mut keys = keys.to_vec();
        keys.sort();
        keys.dedup();
        keys.truncate(self.sketch_budget.take_records(cx.now, keys.len()));
        let news = keys.iter().flat_map(|key| cx.table.members_with_key(*key)).collect();
        cx.send_news(address, peer, news);
    }
}

fn ask_for(peer: MemberId, address: SocketAddr, first: usize, count: usize) -> Outgoing {
    Outgoing::new(address, Some(peer), Body::More { first: first as u32, count: count as u32 })
}

#[cfg(test)]
mod tests;
