//! Anti-entropy: when and how two nodes make their tables equal.
//!
//! ```text
//!   nothing new        every exchange interval, compare hashes with one random peer
//!   catch-up           ten times a period, exchange tables with one random peer
//!
//!   the hashes of two tables differ
//!     only by some of the last eight changes   the peer gets these at once
//!     otherwise, for 1.5 periods               a table exchange:
//!       the table fits a datagram              the table in a datagram, both ways
//!       it does not fit                        set reconciliation (`reconciliation/`)
//!       there are too many differences         whole tables over a stream, both ways
//!       no stream can be opened                part of the table in a datagram, then the next part
//! ```

use std::net::SocketAddr;

use headcount_state::{MemberId, Standing, Status, Time};
use headcount_wire::{Body, DatagramBuilder, Heartbeat, TablePart};
use rand::RngExt;

use crate::config::Exchange;
use crate::shared::context::Context;
use crate::shared::hosts::has_only_own_sessions;
use crate::shared::outbox::Outgoing;
use crate::spread::Spread;
use crate::spread::catch_up::catch_up_interval;
use crate::timers::Timer;

/// The smallest record, with a name and no tags. It tells which tables cannot fit a datagram.
const RECORD_BYTES_MIN: usize = 48;

/// At most this many tombstones for a peer that has others.
const TOMBSTONES_MAX: usize = 16;

/// Start only one in this many exchanges with members believed dead.
const DEAD_EXCHANGE_RATIO: u32 = 8;

impl Spread {
    /// Compares hashes with a random peer, or exchanges tables with it.
    pub(crate) fn exchange_round(&mut self, cx: &mut Context<'_>) {
        let partner = cx.peers.exchange_partner(cx.rng);
        let Some((id, address)) = partner.and_then(|id| Some((id, cx.table.address(id)?))) else {
            return;
        };
        if cx.table.is_member() && cx.has_observers() {
            self.size_check.ping_if_due(cx, id);
        }
        match cx.table.standing() {
            Standing::Member if self.is_catching_up(cx) => self.exchange_tables(cx, id, address),
            Standing::Member if cx.config.as_memberlist() => cx.open_exchange(id, address),
            // In back-off, the answer also has the claim about this node's failure.
            Standing::Member | Standing::BackingOff => {
                cx.send(Outgoing::new(address, Some(id), Body::Compare));
            }
            // This node is no member, but its datagrams could be taken for those of one.
            Standing::Displaced { .. } | Standing::Evicted => cx.open_exchange(id, address),
            Standing::Left => {}
        }
    }

    pub(crate) fn schedule_exchange_round(&self, cx: &mut Context<'_>) {
        let wait = match self.is_catching_up(cx) {
            true => catch_up_interval(cx),
            false => cx.jittered(cx.config.exchange_interval),
        };
        cx.repeat_after(Timer::Exchange, wait);
    }

    /// Fetches the table of a peer with another view, if this node is in back-off. It then gets no
    /// gossip, and its peers rarely start an exchange with it. They answer a failed member only
    /// over a stream.
    pub(crate) fn follow_view_in_back_off(
        &mut self,
        cx: &mut Context<'_>,
        peer: MemberId,
        view: u32,
    ) {
        if cx.table.standing() == Standing::BackingOff
            && view != cx.table.summary().view_id as u32
            && let Some(address) = cx.table.peer_address(peer)
            && self.limiter.may_fetch_in_back_off(cx.now, cx.config.exchange_interval)
        {
            self.exchange_by_stream(cx, peer, address);
        }
    }

    /// The members about which the sender of a datagram is missing the latest claims, as far as the
    /// hashes in its heartbeat tell. The engine decides to which address they may go.
    pub(crate) fn missing_at_sender(
        &mut self,
        cx: &mut Context<'_>,
        from: SocketAddr,
        heartbeat: &Heartbeat,
        body: &Body,
        is_verifying: impl Fn(MemberId) -> bool,
    ) -> Vec<MemberId> {
        // These bodies belong to a table exchange, which finds the differences itself.
        let exchanges = matches!(
            body,
            Body::Gossip { table: Some(_) }
                | Body::Sketch(_)
                | Body::More { .. }
                | Body::Wants { .. }
        );
        if exchanges && heartbeat.sync != cx.table.summary().sync {
            return Vec::new();
        }
        let missing = self.compare_tables(cx, heartbeat, from, body, is_verifying);
        let answers_gossip = !missing.is_empty() && matches!(body, Body::Gossip { .. });
        if answers_gossip && !self.limiter.may_answer_with_news(cx.now, heartbeat.sender.id) {
            return Vec::new();
        }
        missing
    }

    /// Compares this table with the hash in a heartbeat. Returns the members about which the sender
    /// is missing the latest claims, if nothing else differs. Otherwise starts a table exchange if
    /// one is due.
    fn compare_tables(
        &mut self,
        cx: &mut Context<'_>,
        heartbeat: &Heartbeat,
        from: SocketAddr,
        body: &Body,
        is_verifying: impl Fn(MemberId) -> bool,
    ) -> Vec<MemberId> {
        let sender = heartbeat.sender.id;
        let is_peer = cx.table.is_peer(sender);
        if heartbeat.sync == cx.table.summary().sync {
            if is_peer {
                self.limiter.tables_equal(sender);
                self.catch_up.tables_equal();
            }
            return self.tombstones_missing_at_peer(cx, heartbeat);
        }

        // memberlist exchanges whole tables at regular times instead.
        if cx.config.as_memberlist() || !cx.table.is_member() {
            return Vec::new();
        }

        // A join brings the table anyway, and the ack of a stranger starts one.
        let is_joining = || cx.streams.has_join() || matches!(body, Body::Ack { .. });
        let due = match is_peer {
            true => self.limiter.exchange_due(cx.now, sender),
            // A restarted first node would be a cluster of one during the wait.
            false if has_only_own_sessions(cx.table) && !is_joining() => {
                self.limiter.may_exchange_with_stranger(cx.now)
            }
            false => self.limiter.stranger_exchange_due(cx.now, sender),
        };

        if is_peer
            && !due
            && let Some(mut missing) = cx.table.missing_at_peer(heartbeat.sync)
        {
            // While this node verifies the death of a member, others may have the newer claim.
            missing.retain(|id| !is_verifying(*id));
            if !missing.is_empty() {
                cx.stats.missing_updates_sent += missing.len() as u64;
                return missing;
            }
        }

        if is_peer && self.catch_up.tables_differ(cx.now) {
            self.schedule_exchange(cx);
        }
        // A member that is believed dead may not receive anything. Most exchanges with it are a
        // waste: it gets the claim about its death in any case.
        let dead = cx.table.get(sender).is_some_and(|r| r.claim.status() == Status::Failed);
        if due && (!dead || cx.rng.random_ratio(1, DEAD_EXCHANGE_RATIO)) {
            match cx.table.peer_address(sender) {
                Some(address) => self.exchange_tables(cx, sender, address),
                None => self.send_table(cx, sender, from, true),
            }
        }
        Vec::new()
    }

    /// Newest tombstones for a peer that has the same live members, but other dead ones.
    fn tombstones_missing_at_peer(
        &mut self,
        cx: &Context<'_>,
        heartbeat: &Heartbeat,
    ) -> Vec<MemberId> {
        let equal = heartbeat.dead == cx.table.summary().dead as u32;
        if equal || cx.config.as_memberlist() || !cx.table.is_member() {
            return Vec::new();
        }
        if !cx.table.is_peer(heartbeat.sender.id)
            || !self.limiter.may_send_tombstones(cx.now, cx.table.own_id(), cx.table.summary().dead)
        {
            return Vec::new();
        }
        let newest = cx.table.newest_tombstones().take(TOMBSTONES_MAX);
        let recent =
            newest.take_while(|id| cx.table.get(*id).is_some_and(|record| cx.is_gossiped(&record)));
        recent.collect()
    }

    /// Starts a table exchange with a peer, in the way that the configuration and the size of the
    /// table suggest.
    pub(crate) fn exchange_tables(&mut self, cx: &mut Context<'_>, peer: MemberId, to: SocketAddr) {
        match cx.config.exchange {
            Exchange::Full => self.send_table(cx, peer, to, true),
            Exchange::Auto if may_fit_datagram(cx) => self.send_table(cx, peer, to, true),
            Exchange::Stream => self.exchange_by_stream(cx, peer, to),
            Exchange::Auto if self.reconciliation.sketches_get_lost() => {
                self.exchange_by_stream(cx, peer, to);
            }
            Exchange::Auto | Exchange::Sketch => {
                if self.limiter.may_use_datagrams(cx.now, peer) {
                    self.send_sketch(cx, peer);
                } else {
                    self.exchange_by_stream(cx, peer, to);
                }
            }
        }
    }

    /// Exchanges whole tables over a stream, if the transfer budget allows it. If no stream can be
    /// opened, sends a part of the table in a datagram.
    pub(super) fn exchange_by_stream(
        &mut self,
        cx: &mut Context<'_>,
        peer: MemberId,
        to: SocketAddr,
    ) {
        if !self.limiter.may_use_stream(cx.now, peer) {
            send_table_datagram(cx, peer, to, true);
        } else if !cx.streams.exchanges_with(peer)
            && cx.pay_for_stream(peer)
            && cx.table_budget.take_table(cx.now, cx.table.len())
        {
            cx.open_exchange(peer, to);
        }
    }

    /// Answers a received table, or a part of it, with this node's table. Only a live member gets
    /// it, at its recorded address, and only once in a while. So nobody can direct tables at a
    /// victim.
    pub(crate) fn answer_table(&mut self, cx: &mut Context<'_>, part: TablePart, sender: MemberId) {
        let Some(address) = cx.table.peer_address(sender) else { return };
        if part.reply && cx.table.is_member() && self.limiter.may_answer_with_table(cx.now, sender)
        {
            self.send_table(cx, sender, address, false);
        }
    }

    /// Sends the table: in a datagram if it may fit, otherwise over a stream. `reply` asks for the
    /// table of the peer.
    fn send_table(&mut self, cx: &mut Context<'_>, peer: MemberId, to: SocketAddr, reply: bool) {
        let may_fit = may_fit_datagram(cx);
        let by_stream = self.limiter.may_use_stream(cx.now, peer)
            && (!may_fit || (reply && !self.limiter.may_use_datagrams(cx.now, peer)));
        if by_stream {
            self.exchange_by_stream(cx, peer, to);
        } else {
            send_table_datagram(cx, peer, to, reply);
        }
    }

    /// The stream of an exchange could not be opened, or broke. Sends a part of the table in a
    /// datagram, and does not try a stream again for a while.
    pub(crate) fn stream_exchange_failed(
        &mut self,
        cx: &mut Context<'_>,
        peer: MemberId,
        to: SocketAddr,
    ) {
        self.limiter.stream_failed(cx.now, peer, cx.config.reconnect_interval);
        if cx.table.is_member() {
            send_table_datagram(cx, peer, to, true);
        }
    }

    /// Whether to send `sender` the claim that it is dead.
    pub(crate) fn may_send_death_claim(&mut self, now: Time, sender: MemberId) -> bool {
        self.limiter.may_send_death_claim(now, sender)
    }

    /// Whether to answer outdated claims of `sender` with an extra datagram.
    pub(crate) fn may_correct(&mut self, now: Time, sender: MemberId) -> bool {
        self.limiter.may_correct(now, sender)
    }

    /// Packs the whole table. False if it does not fit.
    pub(crate) fn pack_table(
        &mut self,
        cx: &mut Context<'_>,
        datagram: &mut DatagramBuilder,
    ) -> bool {
        let mut records = cx.table.newest_before(u64::MAX);
        let fits = records.all(|(_, record)| datagram.push(&record.update(cx.now)));
        if fits {
            self.limiter.set_table_cursor(None);
            cx.stats.exchanges_datagram += 1;
        }
        fits
    }

    /// The table fits no datagram: exchanges it over a stream. False if streams to the peer failed
    /// lately.
    pub(crate) fn switch_to_stream(
        &mut self,
        cx: &mut Context<'_>,
        peer: MemberId,
        to: SocketAddr,
    ) -> bool {
        let may = self.limiter.may_use_stream(cx.now, peer);
        if may {
            self.exchange_by_stream(cx, peer, to);
        }
        may
    }

    /// Packs the part of the table that follows the last part sent.
    pub(crate) fn pack_table_part(&mut self, cx: &mut Context<'_>, datagram: &mut DatagramBuilder) {
        cx.stats.exchanges_datagram += 1;
        let mut last_packed = None;
        let cursor = self.limiter.table_cursor();
        let mut remaining = cx.table.newest_before(cursor).peekable();
        while let Some((cursor, record)) = remaining.peek() {
            // If the first record does not fit, no datagram can carry it. It is skipped.
            if !datagram.push(&record.update(cx.now)) && last_packed.is_some() {
                break;
            }
            last_packed = Some(*cursor);
            remaining.next();
        }
        let at_end = remaining.peek().is_none();
        self.limiter.set_table_cursor(last_packed.filter(|_| !at_end));
    }
}

fn may_fit_datagram(cx: &Context<'_>) -> bool {
    cx.table.len() * RECORD_BYTES_MIN <= cx.config.datagram_budget
}

fn send_table_datagram(cx: &mut Context<'_>, peer: MemberId, to: SocketAddr, reply: bool) {
    let table = Some(TablePart { complete: false, reply });
    cx.send(Outgoing::new(to, Some(peer), Body::Gossip { table }));
}

#[cfg(test)]
mod tests;
