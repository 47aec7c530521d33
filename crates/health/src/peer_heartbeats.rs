//! The latest heartbeat of each peer heard lately.

use std::time::Duration;

use headcount_state::{IdIndex, Life, MemberId, Time};

/// The contents of a peer's latest heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerHeartbeat {
    /// Arrival time.
    pub at: Time,
    /// The sender's life.
    pub life: Life,
    /// The sender's datagram counter, which wraps.
    pub seq: u32,
    /// The sender's load in percent; `None` if it reports none.
    pub load: Option<u8>,
    /// The sender's uptime at `at` in whole seconds, counted on from its latest report.
    pub uptime: Option<Duration>,
    /// The sender's strain in percent, from its latest ack that had it.
    pub warning: u8,
    /// The sender's view: the low half of its view id.
    pub view: u32,
}

/// The latest heartbeat of each peer heard lately. Takes about constant time per heartbeat.
#[derive(Clone, Debug, Default)]
pub struct PeerHeartbeats {
    /// Fields that are read for all peers at once, kept separately so that a scan reads few cache
    /// lines.
    heard: Vec<LastHeard>,
    /// The other fields, at the same positions as in `heard`.
    details: Vec<Details>,
    /// Number of peers with a warning above 0, usually none.
    strained: usize,
    index: IdIndex,
}

#[derive(Clone, Copy, Debug)]
struct LastHeard {
    peer: MemberId,
    at: Time,
    view: u32,
}

/// The other fields of a [`PeerHeartbeat`], in half a cache line.
#[derive(Clone, Copy, Debug)]
#[repr(align(32))]
struct Details {
    life: Life,
    uptime_s: Option<u32>,
    seq: u32,
    load: Option<u8>,
    warning: u8,
}

impl Details {
    fn of(heartbeat: &PeerHeartbeat) -> Details {
        let PeerHeartbeat { life, seq, load, uptime, warning, .. } = *heartbeat;
        let seconds = |uptime: Duration| u32::try_from(uptime.as_secs()).unwrap_or(u32::MAX);
        Details { life, uptime_s: uptime.map(seconds), seq, load, warning }
    }
}

impl PeerHeartbeats {
    /// Creates an empty collection.
    pub fn new() -> PeerHeartbeats {
        PeerHeartbeats::default()
    }

    /// Records a heartbeat of `peer`. It is ignored if a later one of the same life has already
    /// arrived. If it has no uptime, then load and warning keep their previous values, and the
    /// uptime counts on.
    pub fn record(&mut self, peer: MemberId, heartbeat: PeerHeartbeat) {
        let heard = LastHeard { peer, at: heartbeat.at, view: heartbeat.view };
        if let Some(position) = self.position(peer) {
            let current = &mut self.details[position];
            let later = heartbeat.seq.wrapping_sub(current.seq) as i32 > 0;
            if current.life != heartbeat.life || later {
                let mut details = Details::of(&heartbeat);
                if current.life == heartbeat.life && details.uptime_s.is_none() {
                    // Differences of whole seconds add up without drift.
                    let second = |at: Time| (at.as_millis() / 1_000) as u32;
                    let passed_s = second(heard.at).saturating_sub(second(self.heard[position].at));
                    let uptime_s =
                        current.uptime_s.map(|uptime_s| uptime_s.saturating_add(passed_s));
                    details = Details { seq: details.seq, uptime_s, ..*current };
                }
                self.strained -= usize::from(current.warning > 0);
                self.strained += usize::from(details.warning > 0);
                *current = details;
                self.heard[position] = heard;
            }
        } else {
            self.heard.push(heard);
            self.details.push(Details::of(&heartbeat));
            self.strained += usize::from(heartbeat.warning > 0);
            let last = self.heard.len() - 1;
            self.index.insert(peer, last, |position| self.heard[position].peer);
        }
    }

    /// Removes `peer`.
    pub fn forget(&mut self, peer: MemberId) {
        let Some(position) = self.index.remove(peer, |position| self.heard[position].peer) else {
            return;
        };
        self.heard.swap_remove(position);
        let removed = self.details.swap_remove(position);
        self.strained -= usize::from(removed.warning > 0);
        if let Some(moved) = self.heard.get(position) {
            self.index.moved(moved.peer, self.heard.len(), position);
        }
    }

    /// Removes peers not heard since `since`. Takes time proportional to the number of peers.
    pub fn forget_before(&mut self, since: Time) {
        let mut position = 0;
        while let Some(heard) = self.heard.get(position).copied() {
            if heard.at < since {
                self.forget(heard.peer);
            } else {
                position += 1;
            }
        }
    }

    /// The latest heartbeat of `peer`, if it is still stored.
    pub fn get(&self, peer: MemberId) -> Option<PeerHeartbeat> {
        self.position(peer).map(|position| self.heartbeat(position))
    }

    /// The latest heartbeats of all stored peers, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (MemberId, PeerHeartbeat)> {
        let places = 0..self.heard.len();
        places.map(|position| (self.heard[position].peer, self.heartbeat(position)))
    }

    /// Peers with a warning above 0, and the warning. Takes constant time if there are none.
    pub fn strained(&self) -> impl Iterator<Item = (MemberId, u8)> {
        let details = if self.strained == 0 { &[] } else { self.details.as_slice() };
        let heard = self.heard.iter().map(|heard| heard.peer);
        let warnings = heard.zip(details.iter().map(|details| details.warning));
        warnings.filter(|(_, warning)| *warning > 0)
    }

    /// Number of stored peers.
    pub fn len(&self) -> usize {
        self.heard.len()
    }

    /// Whether no peer is stored.
    pub fn is_empty(&self) -> bool {
        self.heard.is_empty()
    }

    /// The `count` peers heard most recently, latest first. Takes time proportional to the number
    /// of peers.
    pub fn latest(&self, count: usize) -> Vec<MemberId> {
        let mut all: Vec<(Time, MemberId)> = self.heard.iter().map(|h| (h.at, h.peer)).collect();
        let count = count.min(all.len());
        if count < all.len() {
            all.select_nth_unstable_by(count, |a, b| b.cmp(a));
        }
        all.truncate(count);
        all.sort_by(|a, b| b.cmp(a));
        all.into_iter().map(|(_, peer)| peer).collect()
    }

    /// Counts the peers that have `view`, this node's own view, among those heard since `since`.
    /// Returns the number that agree and the number counted.
    ///
    /// A heartbeat from before `view_changed` with another view is not counted, because it does not
    /// show disagreement. Takes time proportional to the number of peers.
    pub fn agreeing(&self, since: Time, view: u32, view_changed: Time) -> (usize, usize) {
        let (mut agree, mut counted) = (0, 0);
        for heard in self.heard.iter().filter(|heard| heard.at >= since) {
            let agrees = heard.view == view;
            agree += usize::from(agrees);
            counted += usize::from(agrees || heard.at >= view_changed);
        }
        (agree, counted)
    }

    /// Heap memory in bytes.
    pub fn heap_bytes(&self) -> usize {
        let details = self.details.capacity() * size_of::<Details>();
        self.heard.capacity() * size_of::<LastHeard>() + details + self.index.heap_bytes()
    }

    fn heartbeat(&self, position: usize) -> PeerHeartbeat {
        let LastHeard { at, view, .. } = self.heard[position];
        let Details { life, uptime_s, seq, load, warning } = self.details[position];
        let uptime = uptime_s.map(|seconds| Duration::from_secs(seconds.into()));
        PeerHeartbeat { at, life, seq, load, uptime, warning, view }
    }

    fn position(&self, peer: MemberId) -> Option<usize> {
        self.index.find(peer, |position| self.heard[position].peer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headcount_state::Instance;

    /// A heartbeat whose counter follows its arrival time.
    fn heartbeat(at_ms: u64, view: u32) -> PeerHeartbeat {
        let instance = Instance::from_u64(1).expect("not zero");
        PeerHeartbeat {
            at: Time::from_millis(at_ms),
            life: Life { generation: 1, instance },
            seq: at_ms as u32,
            load: None,
            uptime: None,
            warning: 0,
            view,
        }
    }

    fn heard(entries: &[(&str, u64, u32)]) -> PeerHeartbeats {
        let mut heartbeats = PeerHeartbeats::new();
        for (name, at_ms, view) in entries {
            heartbeats.record(MemberId::of(name), heartbeat(*at_ms, *view));
        }
        heartbeats
    }

    #[test]
    fn only_the_latest_heartbeat_of_a_peer_counts() {
        let heartbeats = heard(&[("a", 1, 7), ("a", 5, 8), ("b", 6, 8)]);
        assert_eq!(heartbeats.agreeing(Time::ZERO, 8, Time::ZERO), (2, 2));
        assert_eq!(heartbeats.agreeing(Time::ZERO, 7, Time::ZERO), (0, 2));
    }

    #[test]
    fn peers_outside_the_window_are_not_counted() {
        let heartbeats = heard(&[("a", 1, 7), ("b", 6, 7)]);
        assert_eq!(heartbeats.agreeing(Time::from_millis(2), 7, Time::ZERO), (1, 1));
    }

    #[test]
    fn a_heartbeat_older_than_the_own_view_counts_only_if_it_agrees() {
        let heartbeats = heard(&[("a", 1, 7), ("b", 2, 9)]);
        let changed = Time::from_millis(5);
        assert_eq!(heartbeats.agreeing(Time::ZERO, 9, changed), (1, 1));
    }

    #[test]
    fn an_overtaken_heartbeat_is_ignored_even_when_the_counter_wraps() {
        let peer = MemberId::of("a");
        let mut heartbeats = PeerHeartbeats::new();
        heartbeats.record(peer, PeerHeartbeat { seq: u32::MAX, ..heartbeat(1, 7) });
        heartbeats.record(peer, PeerHeartbeat { seq: 0, ..heartbeat(2, 8) });
        heartbeats.record(peer, PeerHeartbeat { seq: u32::MAX, ..heartbeat(3, 7) });
        assert_eq!(heartbeats.get(peer).map(|c| c.view), Some(8));
    }

    #[test]
    fn the_uptime_counts_on_while_heartbeats_omit_it() {
        let (mut heartbeats, peer) = (PeerHeartbeats::new(), MemberId::of("peer"));
        for seq in 0..=100 {
            let at = Time::from_millis(u64::from(seq) * 600);
            let uptime = (seq == 0).then_some(Duration::from_secs(9));
            heartbeats.record(peer, PeerHeartbeat { at, seq, uptime, ..heartbeat(1, 7) });
        }
        assert_eq!(heartbeats.get(peer).and_then(|it| it.uptime), Some(Duration::from_secs(69)));
    }

    #[test]
    fn load_and_uptime_keep_their_values_until_they_are_sent_again() {
        let peer = MemberId::of("a");
        let mut heartbeats = PeerHeartbeats::new();
        let uptime = Some(Duration::from_secs(9));
        heartbeats.record(peer, PeerHeartbeat { load: Some(50), uptime, ..heartbeat(1, 7) });
        heartbeats.record(peer, heartbeat(2, 8));
        let load_uptime_view =
            |heartbeats: &PeerHeartbeats| heartbeats.get(peer).map(|c| (c.load, c.uptime, c.view));
        assert_eq!(load_uptime_view(&heartbeats), Some((Some(50), uptime, 8)));
        heartbeats.record(peer, PeerHeartbeat { load: None, uptime, ..heartbeat(3, 8) });
        assert_eq!(
            load_uptime_view(&heartbeats),
            Some((None, uptime, 8)),
            "the peer no longer reports its load"
        );
    }

    #[test]
    fn peers_not_heard_for_long_are_removed_and_the_others_are_kept() {
        let mut heartbeats = heard(&[("a", 1, 7), ("b", 6, 7), ("c", 2, 7), ("d", 9, 8)]);
        heartbeats.forget_before(Time::from_millis(6));
        assert_eq!(heartbeats.len(), 2);
        let current = ["a", "b", "c", "d"].map(|name| heartbeats.get(MemberId::of(name)).is_some());
        assert_eq!(current, [false, true, false, true]);
        let mut named: Vec<_> =
            heartbeats.iter().map(|(peer, heartbeat)| (heartbeat.at, peer)).collect();
        named.sort_unstable();
        let at = |name, ms| (Time::from_millis(ms), MemberId::of(name));
        assert_eq!(named, [at("b", 6), at("d", 9)]);
    }

    #[test]
    fn latest_returns_the_most_recent_peers_first() {
        let heartbeats = heard(&[("a", 1, 7), ("b", 6, 7), ("c", 2, 7), ("d", 9, 8)]);
        let names = |names: &[&str]| names.iter().map(|n| MemberId::of(n)).collect::<Vec<_>>();
        assert_eq!(heartbeats.latest(2), names(&["d", "b"]));
        assert_eq!(heartbeats.latest(9), names(&["d", "b", "c", "a"]));
        assert_eq!(heartbeats.latest(0), names(&[]));
    }

    #[test]
    fn strained_peers_are_listed_until_their_warning_is_zero() {
        let mut heartbeats = heard(&[("a", 1, 0), ("b", 1, 0), ("c", 1, 0)]);
        let details = |at_ms, warning| PeerHeartbeat {
            uptime: Some(Duration::ZERO),
            warning,
            ..heartbeat(at_ms, 0)
        };
        let strained =
            |heartbeats: &PeerHeartbeats| heartbeats.strained().collect::<Vec<(MemberId, u8)>>();
        assert_eq!(strained(&heartbeats), []);
        heartbeats.record(MemberId::of("b"), details(2, 30));
        heartbeats.record(MemberId::of("b"), heartbeat(3, 0));
        heartbeats.record(MemberId::of("d"), details(3, 70));
        assert_eq!(strained(&heartbeats), [(MemberId::of("b"), 30), (MemberId::of("d"), 70)]);
        heartbeats.record(MemberId::of("b"), details(4, 0));
        assert_eq!(strained(&heartbeats), [(MemberId::of("d"), 70)]);
        heartbeats.forget(MemberId::of("d"));
        assert_eq!((strained(&heartbeats), heartbeats.strained), (vec![], 0));
    }

    #[test]
    fn a_forgotten_peer_is_no_longer_counted() {
        let mut heartbeats = heard(&[("a", 1, 7)]);
        heartbeats.forget(MemberId::of("a"));
        assert!(heartbeats.is_empty());
        assert_eq!(heartbeats.agreeing(Time::ZERO, 7, Time::ZERO), (0, 0));
    }
}
