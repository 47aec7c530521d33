//! Links with a limited rate. Each direction has one queue, which all datagrams and streams that
//! cross the link share.
//!
//! A link is a token bucket with a drop-tail queue, like `tc tbf`. With a queue of length zero it
//! is a policer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headcount_state::Time;

use super::{DropReason, Fate, PACKET_HEADER_BYTES};

const ETHERNET_HEADER_BYTES: usize = 14;

/// Ethernet, IPv4, and TCP with timestamps.
const SEGMENT_HEADER_BYTES: usize = ETHERNET_HEADER_BYTES + 20 + 32;

const SEGMENT_PAYLOAD_BYTES_MAX: usize = 1_448;

/// An idle link passes two full packets without delay.
const BURST_BYTES: usize = 2 * (SEGMENT_HEADER_BYTES + SEGMENT_PAYLOAD_BYTES_MAX);

/// One direction of a link.
#[derive(Clone, Copy, Debug)]
struct Queue {
    kbit_per_s: u32,
    wait_max: Duration,
    /// When the token bucket is full again.
    idle_at: Time,
    /// The transmission time of the stream data that waits at its senders.
    paced: Duration,
}

impl Queue {
    fn transmission_time(&self, bytes: usize) -> Duration {
        Duration::from_micros(bytes as u64 * 8_000 / u64::from(self.kbit_per_s.max(1)))
    }

    /// Lets paced data enter the queue. Returns the time up to which the link may be busy without
    /// delaying a packet.
    fn advance(&mut self, now: Time) -> Time {
        let burst = self.transmission_time(BURST_BYTES);
        // TCP's congestion control keeps a queue about half full while a sender has data.
        let entered = self.paced.min((now + (burst + self.wait_max) / 2).since(self.idle_at));
        self.paced -= entered;
        self.idle_at = now.max(self.idle_at + entered);
        now + burst
    }

    /// Queues a packet, and returns its delay. `None` if the queue is full.
    fn push(&mut self, now: Time, bytes: usize) -> Option<Duration> {
        let burst_ends = self.advance(now);
        let idle_at = self.idle_at + self.transmission_time(bytes);
        let wait = idle_at.since(burst_ends);
        (wait <= self.wait_max).then(|| {
            self.idle_at = idle_at;
            wait
        })
    }

    /// Takes stream data that its sender paces, and returns the delay of the last byte. The sender
    /// gives up at `timeout`.
    fn pace(&mut self, now: Time, bytes: usize, timeout: Duration) -> Duration {
        let burst_ends = self.advance(now);
        let time = self.transmission_time(bytes);
        let wait = (self.idle_at + self.paced + time).since(burst_ends);
        self.paced += time.saturating_sub(wait.saturating_sub(timeout));
        wait
    }
}

/// The link between some hosts and all others.
#[derive(Debug)]
struct Bottleneck {
    hosts: BTreeSet<usize>,
    outbound: Queue,
    inbound: Queue,
    /// The longest delay since the last sample. A dropped packet waits forever.
    longest_wait: Duration,
    overloaded_until: Option<Time>,
}

/// What was offered to a link in both directions, including what the link dropped.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Offered {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
}

/// All limited links, by the numbers of their faults.
#[derive(Debug, Default)]
pub(crate) struct Bottlenecks {
    links: BTreeMap<usize, Bottleneck>,
    offered: BTreeMap<usize, Offered>,
}

impl Bottlenecks {
    pub(crate) fn add(
        &mut self,
        fault: usize,
        hosts: &[usize],
        kbit_per_s: u32,
        wait_max: Duration,
    ) {
        let queue = Queue { kbit_per_s, wait_max, idle_at: Time::ZERO, paced: Duration::ZERO };
        let hosts = hosts.iter().copied().collect();
        self.links.insert(
            fault,
            Bottleneck {
                hosts,
                outbound: queue,
                inbound: queue,
                longest_wait: Duration::ZERO,
                overloaded_until: None,
            },
        );
    }

    pub(crate) fn remove(&mut self, fault: usize) {
        self.links.remove(&fault);
    }

    pub(crate) fn offered_to(&self, fault: usize) -> Offered {
        self.offered.get(&fault).copied().unwrap_or_default()
    }

    /// Marks each link as overloaded for `hold` if it has dropped a packet, or delayed a packet by
    /// more than `delay_max`. Returns whether an overload has begun or ended.
    pub(crate) fn sample(&mut self, now: Time, delay_max: Duration, hold: Duration) -> bool {
        let mut has_changed = false;
        for link in self.links.values_mut() {
            let until = match std::mem::take(&mut link.longest_wait) > delay_max {
                true => Some(now + hold),
                false => link.overloaded_until.filter(|until| now < *until),
            };
            has_changed |= until.is_some() != link.overloaded_until.is_some();
            link.overloaded_until = until;
        }
        has_changed
    }

    pub(crate) fn is_overloaded(&self) -> bool {
        self.links.values().any(|link| link.overloaded_until.is_some())
    }

    pub(super) fn is_overloaded_between(&self, a: usize, b: usize) -> bool {
        let mut overloaded = self.links.values().filter(|link| link.overloaded_until.is_some());
        overloaded.any(|link| link.hosts.contains(&a) != link.hosts.contains(&b))
    }

    pub(crate) fn datagram_fate(
        &mut self,
        now: Time,
        from: usize,
        to: usize,
        bytes: usize,
    ) -> Fate {
        let packet = ETHERNET_HEADER_BYTES + PACKET_HEADER_BYTES + bytes;
        self.cross(from, to, packet, |queue| queue.push(now, packet))
    }

    /// The fate of one write to a stream. A full queue drops the first packet. The sender paces any
    /// further packets.
    pub(crate) fn segment_fate(
        &mut self,
        now: Time,
        (from, to): (usize, usize),
        bytes: usize,
        timeout: Duration,
    ) -> Fate {
        let first = bytes.min(SEGMENT_PAYLOAD_BYTES_MAX);
        let packet = SEGMENT_HEADER_BYTES + first;
        let fate = self.cross(from, to, packet, |queue| queue.push(now, packet));
        if !matches!(fate, Fate::Deliver(_)) {
            return fate;
        }
        self.acknowledge(now, to, from, 1);
        match bytes - first {
            0 => fate,
            rest => Fate::after(self.transfer_time(now, (from, to), rest, timeout)),
        }
    }

    /// How long the links take for stream data that its sender paces.
    pub(crate) fn transfer_time(
        &mut self,
        now: Time,
        (from, to): (usize, usize),
        bytes: usize,
        timeout: Duration,
    ) -> Duration {
        let packets = bytes.div_ceil(SEGMENT_PAYLOAD_BYTES_MAX).max(1);
        let bytes = bytes + packets * SEGMENT_HEADER_BYTES;
        self.acknowledge(now, to, from, packets.div_ceil(2));
        match self.cross(from, to, bytes, |queue| Some(queue.pace(now, bytes, timeout))) {
            Fate::Deliver(delivery) => delivery.after,
            Fate::Pass | Fate::Drop(_) => Duration::ZERO,
        }
    }

    /// TCP's acknowledgements take room in the queue. Their loss has no effect here.
    fn acknowledge(&mut self, now: Time, from: usize, to: usize, packets: usize) {
        let bytes = packets * SEGMENT_HEADER_BYTES;
        self.cross(from, to, bytes, |queue| queue.push(now, bytes));
    }

    /// Offers a message to each queue between two hosts, until a queue drops it.
    fn cross(
        &mut self,
        from: usize,
        to: usize,
        bytes: usize,
        enter: impl Fn(&mut Queue) -> Option<Duration>,
    ) -> Fate {
        let mut fate = Fate::Pass;
        for (fault, link) in &mut self.links {
            let queue = match (link.hosts.contains(&from), link.hosts.contains(&to)) {
                (true, false) => &mut link.outbound,
                (false, true) => &mut link.inbound,
                _ => continue,
            };
            let offered = self.offered.entry(*fault).or_default();
            offered.messages += 1;
            offered.bytes += bytes as u64;
            let wait = enter(queue);
            link.longest_wait = link.longest_wait.max(wait.unwrap_or(Duration::MAX));
            let Some(wait) = wait else { return Fate::Drop(DropReason::Overrun) };
            fate = fate.and(Fate::after(wait));
        }
        fate
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const SEC: Duration = Duration::from_secs(1);
    const FULL: Fate = Fate::Drop(DropReason::Overrun);

    /// With its headers, such a datagram has 1,000 bytes.
    const DATAGRAM_BYTES: usize = 958;

    /// Hosts 0 and 1 are behind a link of 10,000 bytes a second.
    fn link(wait_max: Duration) -> Bottlenecks {
        let mut links = Bottlenecks::default();
        links.add(0, &[0, 1], 80, wait_max);
        links
    }

    #[test]
    fn an_overloaded_link_delivers_at_its_rate_and_delays_by_its_queue() {
        for (wait_max, queued) in [(Duration::ZERO, 0), (2 * SEC, 20)] {
            let (mut links, mut waits) = (link(wait_max), Vec::new());
            for now in (0..=10_000).step_by(10).map(Time::from_millis) {
                if let Fate::Deliver(delivery) = links.datagram_fate(now, 0, 2, DATAGRAM_BYTES) {
                    waits.push(delivery.after);
                }
            }
            assert_eq!(waits.len(), 100 + BURST_BYTES / 1_000 + queued);
            assert!(wait_max - *waits.last().unwrap() < SEC / 100, "{waits:?}");
            assert_eq!(links.offered_to(0).bytes, 1_001_000);
        }
    }

    #[test]
    fn hosts_and_protocols_share_the_queue_of_one_direction() {
        let (mut links, now) = (link(SEC), Time::ZERO);
        while links.datagram_fate(now, 0, 2, 0) != FULL {}
        assert_eq!(links.segment_fate(now, (1, 3), 0, SEC), FULL);
        assert_eq!(links.datagram_fate(now, 2, 0, 0), Fate::after(Duration::ZERO));
        assert_eq!(links.datagram_fate(now, 0, 1, 0), Fate::Pass);
        assert_eq!(links.datagram_fate(now, 2, 3, 0), Fate::Pass);
    }

    #[test]
    fn a_long_transfer_delays_datagrams_until_it_ends() {
        let mut links = link(2 * SEC);
        assert_eq!(links.transfer_time(Time::ZERO, (0, 2), 100_000, 60 * SEC).as_secs(), 10);
        let during = links.datagram_fate(Time::ZERO + 5 * SEC, 1, 2, 0);
        assert_matches!(during, Fate::Deliver(it) if it.after > SEC / 2);
        assert_eq!(
            links.datagram_fate(Time::ZERO + 11 * SEC, 1, 2, 0),
            Fate::after(Duration::ZERO)
        );
    }
}
