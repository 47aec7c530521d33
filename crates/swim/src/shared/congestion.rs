//! Congestion control: small budgets for what this node sends into a full queue.
//!
//! A full queue loses pings, and the questions, verdicts and refutations that follow would keep it
//! full forever.
//!
//! ```text
//!   peers with slow acks lose half of their pings ──> congestion, for 40 periods
//!   meanwhile, these are paid from a budget, or withheld:
//!     datagrams to a peer whose last ack was slow or is overdue, except acks, vouches, keys and one ping at a time
//!     streams, unless the peer promptly answered its last ping or its last stream
//!     gossip to peers without a recent ping, if several other peers are slow
//! ```
//! Neither delay nor loss is enough alone. Stalls and distance delay acks but lose none, while
//! crashes, partitions, filters and random loss delay none. Together such faults can imitate a
//! queue, and other programs can keep a queue full. So the budgets always refill, and allow a burst
//! that is enough to detect and report a failure. A long, lossy route delivers far more acks than a
//! full queue. So acks pay for the rechecks that decide whether a silent peer is unreachable.
//!
//! The budgets allow a burst of 13 kB, and then 210 bytes per period. Acks, join requests, leaves,
//! quorum leases and calls are not limited. Key-value traffic is limited only in tunnels. A route
//! that becomes much longer during heavy loss or a partition can start the limit too.
//!
//! A host that dies during congestion is detected by its own site as usual. A killed process or an
//! expired session may take as long as a dead host to be known everywhere.
//!
//! All nodes still show a dead host as failed or unreachable within 12 detection times. If other
//! programs keep the link full, a new member can stay unknown at the other site for a minute or
//! more.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use headcount_state::{MemberId, Time};
use headcount_wire::{Body, Finding};

use crate::lifecycle::make_room;
use crate::shared::context::Context;
use crate::shared::outbox::Outgoing;
use crate::shared::pings::{LinkPing, Observation, Ping, Purpose};

/// At most this many paths and pings are remembered. The oldest make room.
const PATHS_MAX: usize = 128;
const HISTORY_MAX: usize = 512;

/// Periods for which a ping is remembered. Few acks get through a full queue.
const HISTORY_PERIODS: u32 = 30;

/// Periods for which an overtaken ping may be merely reordered.
const REORDER_PERIODS: u32 = 3;

/// Fewer lost pings may be chance.
const LOST_MIN: usize = 3;

/// This many slow peers share a link, so other peers are probably behind it too. In a large
/// cluster, most gossip goes to peers that this node never pings.
const SHARED_PEERS_MIN: usize = 4;

/// Periods for which the budgets apply after a full queue was seen. Repairs of the tables could
/// fill the queue again.
const HOLD_PERIODS: u32 = 40;

/// Periods after which an unanswered ping is repeated even if the budget is empty.
const RETRY_PERIODS: u32 = 5;

/// The approximate cost of a datagram's headers and encryption, of a ping with its ack, and of a
/// short stream.
const HEADER_BYTES: u32 = 70;
const PING_BYTES: u32 = 250;
const STREAM_BYTES: u32 = 1_000;

/// One round trip connects, and one carries the ping.
const STREAM_ROUND_TRIPS: u32 = 2;

/// The periods of refill that may be spent ahead.
const CREDIT_PERIODS: u32 = 60;

/// Each ack raises the base round trip by the difference divided by this, because routes change.
/// With a faster rise, a queue's delay would be learned as distance before the queue has drained.
const BASE_RISE_FRACTION: u32 = 128;

/// The most deciding rechecks that acks can pay for in advance.
const RECHECK_CREDIT_MAX: u32 = 32;

/// Each kind of traffic has its own budget, so that no kind can starve another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Traffic {
    /// Datagrams that must reach one particular peer.
    Directed,
    /// Gossip and repairs of the tables, which can also travel through other peers.
    Spread,
    /// TCP connections, which cost the most, because the kernel repeats what the queue drops.
    Stream,
}

impl Traffic {
    /// Together, the budgets get about what an idle node sends.
    fn bytes_per_period(self) -> u32 {
        match self {
            Traffic::Directed => 60,
            Traffic::Spread => 125,
            Traffic::Stream => 25,
        }
    }

    /// `None` for datagrams that are never withheld.
    fn of(body: &Body) -> Option<Traffic> {
        match body {
            // The application decides how much it writes, and its keys must not use up the
            // detector's budget.
            Body::Store(_) => None,
            // Without these datagrams, running members would look dead.
            Body::Ping { .. }
            | Body::Ack { .. }
            | Body::Opinion { finding: Finding::Vouch, .. } => None,
            Body::Gossip { .. }
            | Body::Compare
            | Body::Sketch(_)
            | Body::More { .. }
            | Body::Wants { .. } => Some(Traffic::Spread),
            _ => Some(Traffic::Directed),
        }
    }
}

/// What pings and streams have shown about the path to one peer.
#[derive(Clone, Copy, Debug, Default)]
struct Path {
    last_ping: Time,
    /// The first ping since the peer's latest ack.
    awaited_since: Option<Time>,
    /// The round trip without a queue.
    base: Option<Duration>,
    /// Whether the latest ack was slow.
    is_slow: bool,
    last_stream: Time,
    /// After a prompt answer of any kind, streams are not limited until the answer on a stream is
    /// overdue.
    streams_free_until: Time,
}

impl Path {
    /// The longest time that this many round trips take without a queue. The limit of one period
    /// for each serves paths that were never seen without a queue.
    fn prompt_within(&self, round_trips: u32, period: Duration) -> Duration {
        let base = self.base.unwrap_or_default() * round_trips;
        (base * 2 + period * 3 / 10).min(period * round_trips)
    }
}

#[derive(Clone, Copy, Debug)]
struct SentPing {
    peer: MemberId,
    nonce: u32,
    at: Time,
    is_answered: bool,
}

/// Which peers are behind a full queue, and the budgets for these peers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Congestion {
    paths: BTreeMap<MemberId, Path>,
    /// The pings since each peer's latest prompt ack, oldest first. The detector gives pings up too
    /// early for this use.
    history: VecDeque<SentPing>,
    /// When to examine the history, after a slow ack.
    examine_at: Option<Time>,
    /// Until when the budgets apply to slow and silent peers.
    until: Time,
    /// Until when gossip to peers without a recent ping is limited too.
    shared_until: Time,
    /// When the budget of each kind of [`Traffic`] is whole again.
    whole_at: [Time; 3],
    /// Each slow ack within one period pays for one deciding recheck.
    recheck_credit: u32,
}

impl Congestion {
    fn ping_sent(&mut self, now: Time, period: Duration, peer: MemberId, nonce: u32) {
        make_room(&mut self.paths, peer, PATHS_MAX, |path| path.last_ping);
        let path = self.paths.entry(peer).or_default();
        path.last_ping = now;
        path.awaited_since.get_or_insert(now);
        let is_old = |ping: &SentPing| now.since(ping.at) > period * HISTORY_PERIODS;
        while self.history.len() >= HISTORY_MAX || self.history.front().is_some_and(is_old) {
            self.history.pop_front();
        }
        self.history.push_back(SentPing { peer, nonce, at: now, is_answered: false });
        if self.examine_at.take_if(|at| *at <= now).is_some() {
            self.examine(now, period);
        }
    }

    /// Starts or prolongs the limit if the history shows a full queue.
    ///
    /// As in TCP, a ping is lost only once a later ping is answered. So the silence of a stalled
    /// peer does not count.
    fn examine(&mut self, now: Time, period: Duration) {
        let mut slow_peers = BTreeSet::new();
        let mut slow = 0;
        let mut lost = 0;
        for ping in self.history.iter().rev() {
            if ping.is_answered {
                slow_peers.insert(ping.peer);
                slow += 1;
            } else if slow_peers.contains(&ping.peer) && ping.at + period * REORDER_PERIODS <= now {
                lost += 1;
            }
        }
        // With such a loss, more pings would only fill the queue.
        if lost >= LOST_MIN + 2 * slow {
            self.recheck_credit = 0;
        }
        if lost >= LOST_MIN.max(slow) {
            self.until = now + period * HOLD_PERIODS;
            if slow_peers.len() >= SHARED_PEERS_MIN {
                self.shared_until = self.until;
            }
        }
    }
}

impl Context<'_> {
    /// When this ping was sent. `None` if it is very old, or if the peer has promptly answered it
    /// or a later one.
    pub(crate) fn ping_sent_at(&self, peer: MemberId, nonce: u32) -> Option<Time> {
        let mut history = self.congestion.history.iter();
        history.rfind(|ping| (ping.peer, ping.nonce) == (peer, nonce)).map(|ping| ping.at)
    }

    /// The peer's own ack has arrived in a datagram.
    pub(crate) fn measure_path(&mut self, peer: MemberId, nonce: u32) {
        let Congestion { paths, history, examine_at, until, recheck_credit, .. } =
            &mut *self.congestion;
        let ping = history.iter_mut().rfind(|ping| (ping.peer, ping.nonce) == (peer, nonce));
        let Some(ping) = ping.filter(|ping| !ping.is_answered) else { return };
        let Some(path) = paths.get_mut(&peer) else { return };
        let period = self.config.period;
        let sent = ping.at;
        let took = self.now.since(ping.at);
        // During congestion, the first round trip of a path may include the queue.
        let first = if self.now < *until { Duration::ZERO } else { took };
        let base = path.base.unwrap_or(first).min(took);
        path.base = Some(base + (took - base) / BASE_RISE_FRACTION);
        path.awaited_since = None;
        path.is_slow = took > path.prompt_within(1, period);
        if path.is_slow {
            ping.is_answered = true;
            *recheck_credit = RECHECK_CREDIT_MAX.min(*recheck_credit + u32::from(took <= period));
            // After a stall, many acks arrive together and in any order.
            examine_at.get_or_insert(self.now + period / 4);
        } else {
            history.retain(|ping| ping.peer != peer || ping.at > sent);
            // If UDP is blocked next, the first stream must not wait for a budget that slow peers
            // have used up.
            path.streams_free_until = Time::MAX;
        }
    }

    /// The peer has answered a probe or a tunnel. A queue delays streams too, so after a prompt
    /// answer the lost datagrams have another cause, such as a filter, and the peer needs more
    /// streams than the budget allows.
    pub(crate) fn measure_stream(&mut self, peer: MemberId) {
        let Some(path) = self.congestion.paths.get_mut(&peer) else { return };
        path.awaited_since = None;
        // If streams overlap, this time is too short, which errs toward sending.
        let took = self.now.since(path.last_stream);
        if took <= path.prompt_within(STREAM_ROUND_TRIPS, self.config.period) {
            path.is_slow = false;
            path.streams_free_until = Time::MAX;
        }
    }

    /// Whether any path of this node may cross a full queue.
    pub(crate) fn has_congestion(&self) -> bool {
        self.now < self.congestion.until
    }

    /// Whether datagrams to the peer are limited, because they may cross a full queue.
    pub(crate) fn is_congested(&self, peer: MemberId) -> bool {
        self.is_limited(peer, Traffic::Directed)
    }

    /// False if the credit is too small, or if pings to this peer are not limited anyway.
    pub(crate) fn pay_for_deciding_rechecks(&mut self, peer: MemberId, count: u32) -> bool {
        let is_paid = self.is_congested(peer) && self.congestion.recheck_credit >= count;
        if is_paid {
            self.congestion.recheck_credit -= count;
        }
        is_paid
    }

    /// Whether a ping may be sent. Only the detector's pings are limited, so that quorum leases do
    /// not suffer.
    pub(super) fn admit_ping(&mut self, ping: &Ping) -> bool {
        let Some(path) = self.congestion.paths.get(&ping.id) else { return true };
        let is_probe = match ping.purpose {
            // These pings measure a loss rate, and a withheld ping would count as lost.
            Purpose::Observation(
                Observation::Links(LinkPing::Measurement) | Observation::Rejoin,
            ) => false,
            // Already paid for.
            Purpose::Observation(Observation::Links(LinkPing::DecidingRecheck)) => false,
            Purpose::Observation(_) | Purpose::Verify | Purpose::Relay(..) => true,
            Purpose::Probe
            | Purpose::NameConflict
            | Purpose::Size(_)
            | Purpose::Lease
            | Purpose::Leave => false,
        };
        let is_repeated = path.awaited_since.is_some()
            && self.now < path.last_ping + self.config.period * RETRY_PERIODS;
        !(is_probe && is_repeated) || self.pay(ping.id, Traffic::Directed, PING_BYTES)
    }

    /// Whether a datagram may be sent. If the detector needs the datagram, only its gossip waits.
    pub(crate) fn admit_datagram(&mut self, outgoing: &mut Outgoing) -> bool {
        let Some(peer) = outgoing.peer else { return true };
        let traffic = Traffic::of(&outgoing.body);
        outgoing.may_gossip &=
            traffic == Some(Traffic::Spread) || !self.is_limited(peer, Traffic::Spread);
        traffic.is_none_or(|traffic| self.pay(peer, traffic, 0))
    }

    /// An admitted datagram has been packed, so its size is known.
    pub(crate) fn datagram_sent(&mut self, outgoing: &Outgoing, bytes: usize) {
        // `swim` and `lifeguard` stay as their papers describe them.
        let Some(peer) = outgoing.peer.filter(|_| self.has_observers()) else { return };
        if let Body::Ping { nonce, .. } = outgoing.body {
            self.congestion.ping_sent(self.now, self.config.period, peer, nonce);
        } else if let Some(traffic) = Traffic::of(&outgoing.body) {
            self.spend(peer, traffic, bytes as u32 + HEADER_BYTES);
        }
    }

    /// Pays for a datagram of a table round, which bypasses the outbox. False if the datagram must
    /// not be sent.
    pub(crate) fn pay_for_table(&mut self, peer: MemberId, bytes: usize) -> bool {
        self.pay(peer, Traffic::Spread, bytes as u32 + HEADER_BYTES)
    }

    /// Pays for a stream to the peer. False if the stream must not be opened.
    pub(crate) fn pay_for_stream(&mut self, peer: MemberId) -> bool {
        let is_paid = self.pay(peer, Traffic::Stream, STREAM_BYTES);
        if let Some(path) = self.congestion.paths.get_mut(&peer).filter(|_| is_paid) {
            let due = self.now + path.prompt_within(STREAM_ROUND_TRIPS, self.config.period);
            path.last_stream = self.now;
            path.streams_free_until = path.streams_free_until.min(due);
        }
        is_paid
    }

    /// Whether the budget applies. A node that leaves has no time to wait for the budget.
    fn is_limited(&self, peer: MemberId, traffic: Traffic) -> bool {
        if self.congestion.until <= self.now || self.leaving {
            return false;
        }
        let path = self.congestion.paths.get(&peer);
        let period = self.config.period;
        let silence = path.and_then(|path| path.awaited_since).map(|at| self.now.since(at));
        let is_behind_queue = path.is_some_and(|path| path.is_slow)
            || silence.is_some_and(|silence| silence > period);
        match traffic {
            Traffic::Directed => is_behind_queue,
            Traffic::Spread => {
                let is_unknown =
                    path.is_none_or(|it| self.now.since(it.last_ping) > period * HISTORY_PERIODS);
                is_behind_queue || (is_unknown && self.now < self.congestion.shared_until)
            }
            Traffic::Stream => path.is_none_or(|path| {
                (path.is_slow || silence.is_some()) && path.streams_free_until < self.now
            }),
        }
    }

    fn pay(&mut self, peer: MemberId, traffic: Traffic, bytes: u32) -> bool {
        let is_allowed = !self.is_limited(peer, traffic)
            || self.congestion.whole_at[traffic as usize]
                <= self.now + self.config.period * CREDIT_PERIODS;
        match is_allowed {
            true => self.spend(peer, traffic, bytes),
            false => self.stats.congestion_withheld += 1,
        }
        is_allowed
    }

    fn spend(&mut self, peer: MemberId, traffic: Traffic, bytes: u32) {
        if self.is_limited(peer, traffic) {
            let refill = self.config.period * bytes / traffic.bytes_per_period();
            let whole_at = &mut self.congestion.whole_at[traffic as usize];
            *whole_at = self.now.max(*whole_at) + refill;
        }
    }
}

#[cfg(test)]
mod tests;
