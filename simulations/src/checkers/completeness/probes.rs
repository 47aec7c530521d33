//! Follows the pings of each process, and the acks and vouches that it gets, on the wire.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::Time;
use headcount_wire::{Body, ClusterId, DatagramMessage, Finding, Frame, FrameMessage, Process};

/// The number of the process that probes, and the process that it probes.
pub(super) type Pair = (usize, Process);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Probe {
    /// The first of the pings without an ack or a vouch, and the last.
    pub(super) unanswered: Option<(Time, Time)>,
    /// When the unanswered pings first spanned [`Probes::limit`].
    pub(super) overdue: Option<Time>,
    /// The first ack since the path and both processes became healthy.
    pub(super) answering: Option<Time>,
}

#[derive(Debug)]
pub(crate) struct Probes {
    cluster: ClusterId,
    /// A member is overdue once unanswered pings span this time.
    limit: Duration,
    /// Pings that are further apart than this do not count as continuous probing.
    gap: Duration,
    pub(super) pairs: BTreeMap<Pair, Probe>,
    /// The subjects of queries, by the process that asks and the nonce.
    queries: BTreeMap<(usize, u32), Process>,
}

impl Probes {
    pub(super) fn new(cluster: ClusterId, limit: Duration, gap: Duration) -> Probes {
        Probes { cluster, limit, gap, pairs: BTreeMap::new(), queries: BTreeMap::new() }
    }

    pub(crate) fn datagram_sent(&mut self, now: Time, process: usize, bytes: &[u8]) {
        match DatagramMessage::decode(self.cluster, bytes, None).map(|datagram| datagram.body) {
            Ok(Body::Ping { target: Some(target), .. }) => self.pinged(now, (process, target)),
            Ok(Body::Query { nonce, subject, link_test: false, .. }) => {
                self.queries.insert((process, nonce), subject.process);
            }
            _ => {}
        }
    }

    pub(crate) fn datagram_received(&mut self, now: Time, process: usize, bytes: &[u8]) {
        let Ok(datagram) = DatagramMessage::decode(self.cluster, bytes, None) else { return };
        match datagram.body {
            Body::Ack { responder: None, not_me: false, .. } => {
                self.acked(now, (process, datagram.heartbeat.sender.process));
            }
            // The relay of a ping vouches by passing the ack on.
            Body::Ack { responder: Some(responder), not_me: false, .. } => {
                self.vouched((process, responder.process));
            }
            Body::Opinion { nonce, finding: Finding::Vouch, .. } => {
                if let Some(subject) = self.queries.get(&(process, nonce)) {
                    self.vouched((process, *subject));
                }
            }
            _ => {}
        }
    }

    /// `frame` does not include its length prefix. Frames that a process sends need no such call:
    /// each ping on a stream repeats one that was sent as a datagram, and may leave long after that
    /// one was answered.
    pub(crate) fn frame_received(&mut self, now: Time, process: usize, frame: &[u8]) {
        let Ok(frame) = FrameMessage::decode(self.cluster, frame, None) else { return };
        if let Frame::Ack { not_me: false, .. } = frame.frame {
            self.acked(now, (process, frame.heartbeat.sender.process));
        }
        frame.datagrams.iter().for_each(|datagram| self.datagram_received(now, process, datagram));
    }

    pub(super) fn pinged(&mut self, now: Time, pair: Pair) {
        let probe = self.pairs.entry(pair).or_default();
        let earlier = probe.unanswered.filter(|(_, last)| now.since(*last) <= self.gap);
        let first = earlier.map_or(now, |(first, _)| first);
        probe.unanswered = Some((first, now));
        if now.since(first) >= self.limit {
            probe.overdue.get_or_insert(now);
        }
    }

    pub(super) fn acked(&mut self, now: Time, pair: Pair) {
        self.vouched(pair);
        self.pairs.entry(pair).or_default().answering.get_or_insert(now);
    }

    /// Forgets the unanswered pings of a process to the targets that match.
    pub(super) fn forget_pings(&mut self, process: usize, matches: impl Fn(Process) -> bool) {
        let own = (process, Process::from_u32(0))..=(process, Process::from_u32(u32::MAX));
        for (_, probe) in self.pairs.range_mut(own).filter(|((_, target), _)| matches(*target)) {
            (probe.unanswered, probe.overdue) = (None, None);
        }
    }

    pub(super) fn vouched(&mut self, pair: Pair) {
        if let Some(probe) = self.pairs.get_mut(&pair) {
            (probe.unanswered, probe.overdue) = (None, None);
        }
    }
}
