//! Limits on anti-entropy: when to start a table exchange, and how soon to repeat one with a peer.
//!
//! Most of them are multiples of the *exchange delay*: 1.5 periods.

use std::time::Duration;

use headcount_state::{DelayMap, MemberId, Time};

/// Cooldown of exchanges by datagrams with a peer, in exchange delays: one minute at a period of
/// 1 s. Meanwhile exchanges with it use a stream, since large datagrams may vanish without an
/// error.
const DATAGRAM_COOLDOWN: u32 = 40;

/// Cooldown of news in answer to a peer's gossip, as a fraction of the exchange delay: one in this
/// many. About a gossip interval.
const NEWS_COOLDOWN_FRACTION: u32 = 7;

/// Cooldown of tombstones, in exchange delays: 30 periods.
const TOMBSTONE_COOLDOWN: u32 = 20;

/// Each node adds fewer than this many exchange delays to the cooldown of tombstones, by its id.
const TOMBSTONE_COOLDOWN_SPREAD: u32 = 16;

/// At most this many members in cooldown for the same action.
const COOLDOWNS_MAX: usize = 1_024;

/// Decides when this node starts table exchanges and repeats answers.
///
/// Gossip repairs tables that differ only for a moment, and costs less. So an exchange starts only
/// after tables have differed for the exchange delay, and the next one after another delay.
///
/// A *stranger* is a sender that is no live member here.
#[derive(Clone, Debug)]
pub(crate) struct ExchangeLimiter {
    exchange_delay: Duration,
    /// Since when no peer had an equal table. Starts anew with each exchange.
    all_differ_since: Option<Time>,
    /// Peers with another table. When their cooldown is over, an exchange with them may start even
    /// if the tables of others are equal.
    differing_peers: Cooldowns,
    /// The same for strangers.
    differing_strangers: Cooldowns,
    /// The earliest time of the next exchange with any stranger.
    next_stranger_exchange: Time,
    /// The earliest time at which this node fetches a table while it is in back-off.
    next_fetch: Time,
    last_exchange: Time,
    /// Peers with which this node exchanged tables by datagrams.
    datagram_exchanges: Cooldowns,
    /// Peers to which no stream could be opened. They get datagrams instead.
    stream_failures: Cooldowns,
    /// Peers that got this node's table in answer to theirs.
    table_answers: Cooldowns,
    /// Peers that got news in answer to their gossip.
    news_answers: Cooldowns,
    /// Senders whose outdated claims were answered, each until its budget for such answers is whole
    /// again.
    corrections: Cooldowns,
    /// Senders that are dead in this table, and got the claim that says so.
    death_claims: Cooldowns,
    /// When tombstones were last sent to a peer, and their hash.
    sent_tombstones: Option<(Time, u64)>,
    /// The next partial table begins before this position in the newest-first order.
    table_cursor: u64,
}

impl ExchangeLimiter {
    pub(crate) fn new(exchange_delay: Duration) -> ExchangeLimiter {
        ExchangeLimiter {
            exchange_delay,
            all_differ_since: None,
            differing_peers: Cooldowns::default(),
            differing_strangers: Cooldowns::default(),
            next_stranger_exchange: Time::ZERO,
            next_fetch: Time::ZERO,
            last_exchange: Time::ZERO,
            datagram_exchanges: Cooldowns::default(),
            stream_failures: Cooldowns::default(),
            table_answers: Cooldowns::default(),
            news_answers: Cooldowns::default(),
            corrections: Cooldowns::default(),
            death_claims: Cooldowns::default(),
            sent_tombstones: None,
            table_cursor: u64::MAX,
        }
    }

    /// A peer has an equal table.
    pub(crate) fn tables_equal(&mut self, peer: MemberId) {
        self.all_differ_since = None;
        self.differing_peers.remove(peer);
        self.datagram_exchanges.remove(peer);
    }

    /// A peer has another table. Returns whether to start an exchange with it: for an exchange
    /// delay either all peers have had other tables, or this one has.
    pub(crate) fn exchange_due(&mut self, now: Time, peer: MemberId) -> bool {
        let all_since = *self.all_differ_since.get_or_insert(now);
        let peer_waited = match self.differing_peers.get(peer) {
            Some(until) => until <= now,
            None => {
                self.differing_peers.insert(peer, now + self.exchange_delay);
                false
            }
        };
        let due = all_since + self.exchange_delay <= now
            || (peer_waited && self.last_exchange + self.exchange_delay <= now);
        if due {
            self.all_differ_since = Some(now);
            self.last_exchange = now;
            self.differing_peers.remove(peer);
        }
        due
    }

    /// A stranger has another table. Returns whether to start an exchange with it: it has had
    /// another table for an exchange delay, and no other stranger had an exchange in that time.
    /// Exchanges with peers do not depend on this.
    pub(crate) fn stranger_exchange_due(&mut self, now: Time, stranger: MemberId) -> bool {
        let Some(until) = self.differing_strangers.get(stranger) else {
            self.differing_strangers.insert(stranger, now + self.exchange_delay);
            return false;
        };
        let due = until <= now && self.may_exchange_with_stranger(now);
        if due {
            self.differing_strangers.remove(stranger);
        }
        due
    }

    /// Whether any stranger may have an exchange. True once per exchange delay.
    pub(crate) fn may_exchange_with_stranger(&mut self, now: Time) -> bool {
        let due = self.next_stranger_exchange <= now;
        if due {
            self.next_stranger_exchange = now + self.exchange_delay;
        }
        due
    }

    /// Whether this node, in back-off, may fetch a table. True once per `interval`.
    pub(crate) fn may_fetch_in_back_off(&mut self, now: Time, interval: Duration) -> bool {
        let due = self.next_fetch <= now;
        if due {
            self.next_fetch = now + interval;
        }
        due
    }

    /// Whether to exchange tables with `peer` by datagrams. If that did not help lately, large
    /// datagrams are probably lost on the way, and a stream is used.
    pub(crate) fn may_use_datagrams(&mut self, now: Time, peer: MemberId) -> bool {
        self.datagram_exchanges.start(now, peer, self.exchange_delay * DATAGRAM_COOLDOWN)
    }

    /// An exchange with `peer` by datagrams was completed. The next one may use datagrams again.
    pub(crate) fn datagrams_arrive(&mut self, peer: MemberId) {
        self.datagram_exchanges.remove(peer);
    }

    /// Whether to answer gossip of `peer` with news. Two nodes that cannot resolve a difference
    /// would otherwise answer each other without a pause.
    pub(crate) fn may_answer_with_news(&mut self, now: Time, peer: MemberId) -> bool {
        self.news_answers.start(now, peer, self.exchange_delay / NEWS_COOLDOWN_FRACTION)
    }

    /// Whether to answer outdated claims of `sender`. The answer may be outdated when it arrives,
    /// and get an answer too. The rate is that of [`Self::may_answer_with_news`], but a burst may
    /// use up the answers of an exchange delay.
    pub(crate) fn may_correct(&mut self, now: Time, sender: MemberId) -> bool {
        let whole_at = self.corrections.get(sender).map_or(now, |at| at.max(now));
        let spent_until = whole_at + self.exchange_delay / NEWS_COOLDOWN_FRACTION;
        let is_allowed = spent_until <= now + self.exchange_delay;
        if is_allowed {
            self.corrections.insert(sender, spent_until);
        }
        is_allowed
    }

    /// Whether to send `sender` the claim that it is dead.
    pub(crate) fn may_send_death_claim(&mut self, now: Time, sender: MemberId) -> bool {
        self.death_claims.start(now, sender, self.exchange_delay)
    }

    /// No stream to `peer` could be opened. Does not try again during `cooldown`.
    pub(crate) fn stream_failed(&mut self, now: Time, peer: MemberId, cooldown: Duration) {
        self.stream_failures.insert(peer, now + cooldown);
    }

    pub(crate) fn may_use_stream(&self, now: Time, peer: MemberId) -> bool {
        self.stream_failures.is_over(now, peer)
    }

    /// Whether to answer the table of `peer` with this node's.
    pub(crate) fn may_answer_with_table(&mut self, now: Time, peer: MemberId) -> bool {
        self.table_answers.start(now, peer, self.exchange_delay)
    }

    /// Whether to send tombstones to a peer that has others. The cooldown applies to all peers
    /// together. It depends on the id of this node, so that nodes that started together do not send
    /// at the same time.
    ///
    /// The cooldown doubles while the tombstones keep their `hash`. A member that joined after a
    /// death never gets that tombstone, so a lasting difference usually cannot be repaired.
    pub(crate) fn may_send_tombstones(&mut self, now: Time, own: MemberId, hash: u64) -> bool {
        let delays = TOMBSTONE_COOLDOWN + own.as_u64() as u32 % TOMBSTONE_COOLDOWN_SPREAD;
        let cooldown = self.exchange_delay * delays;
        let due = self.sent_tombstones.is_none_or(|(at, sent_hash)| {
            now.since(at) >= if sent_hash == hash { cooldown * 2 } else { cooldown }
        });
        if due {
            self.sent_tombstones = Some((now, hash));
        }
        due
    }

    pub(crate) fn table_cursor(&self) -> u64 {
        self.table_cursor
    }

    /// Sets where the next partial table begins. `None`: with the newest record.
    pub(crate) fn set_table_cursor(&mut self, cursor: Option<u64>) {
        self.table_cursor = cursor.unwrap_or(u64::MAX);
    }
}

/// Members for which an action is not repeated yet, each due when its cooldown ends.
#[derive(Clone, Debug)]
struct Cooldowns(DelayMap<MemberId, ()>);

impl Default for Cooldowns {
    fn default() -> Cooldowns {
        Cooldowns(DelayMap::new(COOLDOWNS_MAX))
    }
}

impl Cooldowns {
    /// Starts a cooldown, or replaces the member's. If there are too many, the one that ends first
    /// makes room.
    fn insert(&mut self, member: MemberId, until: Time) {
        self.0.insert(member, (), until);
    }

    /// Starts a cooldown and returns true, unless the member's cooldown is still running.
    fn start(&mut self, now: Time, member: MemberId, cooldown: Duration) -> bool {
        let over = self.is_over(now, member);
        if over {
            self.insert(member, now + cooldown);
        }
        over
    }

    fn get(&self, member: MemberId) -> Option<Time> {
        self.0.due_at(member)
    }

    fn remove(&mut self, member: MemberId) {
        self.0.remove(member);
    }

    fn is_over(&self, now: Time, member: MemberId) -> bool {
        self.get(member).is_none_or(|until| until <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Time {
        Time::from_millis(ms)
    }

    fn id(name: &str) -> MemberId {
        MemberId::of(name)
    }

    fn limiter() -> ExchangeLimiter {
        ExchangeLimiter::new(Duration::from_millis(1_500))
    }

    #[test]
    fn unchanged_tombstones_are_sent_half_as_often() {
        let own = MemberId::from_u64(16 + 3).unwrap();
        let second_send = |hash| {
            let mut limiter = limiter();
            assert!(limiter.may_send_tombstones(at(0), own, 1));
            let mut times = (0..200_000).step_by(500);
            times.find(|ms| limiter.may_send_tombstones(at(*ms), own, hash)).unwrap()
        };
        assert_eq!(second_send(2), 30_000 + 3 * 1_500);
        assert_eq!(second_send(1), second_send(2) * 2);
    }

    #[test]
    fn each_exchange_waits_for_the_exchange_delay() {
        let mut limiter = limiter();
        assert!(!limiter.exchange_due(at(0), id("a")));
        assert!(!limiter.exchange_due(at(1_499), id("b")));
        assert!(limiter.exchange_due(at(1_500), id("c")));
        assert!(!limiter.exchange_due(at(1_501), id("a")));
        assert!(limiter.exchange_due(at(3_000), id("d")));
    }

    #[test]
    fn an_equal_table_restarts_the_delay() {
        let mut limiter = limiter();
        limiter.exchange_due(at(0), id("a"));
        limiter.tables_equal(id("b"));
        assert!(!limiter.exchange_due(at(2_000), id("c")));
    }

    #[test]
    fn a_peer_that_keeps_differing_gets_an_exchange_though_others_are_equal() {
        let mut limiter = limiter();
        for ms in [0, 500, 1_000] {
            assert!(!limiter.exchange_due(at(ms), id("other side")));
            limiter.tables_equal(id("same side"));
        }
        assert!(limiter.exchange_due(at(1_500), id("other side")));
    }

    #[test]
    fn strangers_get_few_exchanges_and_delay_none_with_a_peer() {
        let mut limiter = limiter();
        assert!(!limiter.exchange_due(at(0), id("peer")));
        let due = (0..300).map(|tenth| {
            let stranger = id(&format!("stranger {}", tenth % 15));
            limiter.stranger_exchange_due(at(tenth * 100), stranger)
        });
        let exchanges = due.filter(|due| *due).count();
        assert!((15..=20).contains(&exchanges), "{exchanges} in 30 s");
        assert!(limiter.exchange_due(at(1_500), id("peer")));
    }

    #[test]
    fn the_next_exchange_with_a_peer_uses_a_stream_for_a_minute() {
        let mut limiter = limiter();
        assert!(limiter.may_use_datagrams(at(0), id("a")));
        assert!(!limiter.may_use_datagrams(at(59_999), id("a")));
        assert!(limiter.may_use_datagrams(at(59_999), id("b")));
        assert!(limiter.may_use_datagrams(at(60_000), id("a")));
        limiter.datagrams_arrive(id("a"));
        limiter.tables_equal(id("b"));
        assert_eq!(
            ["a", "b"].map(|peer| limiter.may_use_datagrams(at(60_000), id(peer))),
            [true; 2]
        );
    }

    #[test]
    fn a_stream_is_tried_again_after_the_cooldown() {
        let mut limiter = limiter();
        assert!(limiter.may_use_stream(at(0), id("a")));
        limiter.stream_failed(at(0), id("a"), Duration::from_secs(5));
        assert!(!limiter.may_use_stream(at(4_999), id("a")));
        assert!(limiter.may_use_stream(at(5_000), id("a")));
    }

    #[test]
    fn the_table_of_a_peer_is_answered_once_in_an_exchange_delay() {
        let mut limiter = limiter();
        assert!(limiter.may_answer_with_table(at(0), id("a")));
        assert!(!limiter.may_answer_with_table(at(1_499), id("a")));
        assert!(limiter.may_answer_with_table(at(1_500), id("a")));
    }

    #[test]
    fn cooldowns_are_bounded_and_the_first_to_end_makes_room() {
        let mut cooldowns = Cooldowns::default();
        let member = |i: usize| id(&format!("member-{i}"));
        for i in 0..=COOLDOWNS_MAX {
            cooldowns.insert(member(i), at(1_000 + i as u64));
        }
        assert_eq!(cooldowns.0.len(), COOLDOWNS_MAX);
        assert!(cooldowns.is_over(at(0), member(0)));
        assert!(!cooldowns.is_over(at(0), member(1)));
    }

    #[test]
    fn a_sender_gets_seven_corrections_at_once_and_then_seven_per_exchange_delay() {
        let mut limiter = limiter();
        let allowed = |ms| (0..20).filter(|_| limiter.may_correct(at(ms), id("a"))).count();
        assert_eq!([0, 200, 220, 9_000].map(allowed), [7, 0, 1, 7]);
    }
}
