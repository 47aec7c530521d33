//! Pending pings: one registry that knows, for every ack, which ping it answers and who asked.
//!
//! ```text
//!   sent ── ack in time ──────────────────> taken out, handed to its purpose
//!     └─ timeout ──> late, reported once
//!                      ├─ ack ────────────> taken out, handed to its purpose
//!                      └─ patience over ──> forgotten
//! ```
//! A census pings every member with one nonce and is not listed here.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{Life, MemberId, Time};
use headcount_wire::Target;

use crate::lifecycle::{LifeCycle, Size};
use crate::timers::{Timer, Timers};

/// The most pings pending at one node.
pub(crate) const PINGS_MAX: usize = 2_048;

/// Pings relayed for other members may fill the registry only up to here.
const RELAYED_MAX: usize = PINGS_MAX / 2;

/// The part that asked for a ping, and what the ack is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// `swim` and `lifeguard`: the probe of this protocol period.
    Probe,
    /// A ping of the detector `observers`, which excuses its pings when it stops judging.
    Observation(Observation),
    /// A claim that the member is dead is being verified.
    Verify,
    /// This process is displaced and checks whether the owner of its name is alive.
    NameConflict,
    /// Another member asked this node to ping the target; with a nack if it stays silent.
    Relay(RelayFor, bool),
    /// A datagram of this many bytes, to learn whether the network lets it through.
    Size(usize),
    /// The lease of a voter is about to run out.
    Lease,
    /// This node leaves and wants the member to acknowledge it.
    Leave,
}

/// What the detector `observers` wants to learn from a ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Observation {
    /// A scheduled probe. Silence opens an investigation.
    Watch,
    /// The second scheduled probe, after one sent at this time was lost.
    Again(Time),
    /// Evidence for an investigation or a will, which is judged at its own time.
    Evidence,
    /// Evidence for the query of another member.
    Query,
    /// This node has heard nobody for a while.
    ContactProbe,
    /// Over a stream, to learn whether the member accepts streams.
    StreamCheck,
    /// A ping whose result concerns only the part `links`.
    Links(LinkPing),
    /// A ping of the part `rejoin`: this node is in back-off, and measures its own links.
    Rejoin,
}

/// Why the detector's part `links` pings a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkPing {
    /// The member has long been silent, or others report that. Silence opens no investigation.
    Recheck,
    /// A recheck during congestion that decides whether the member becomes unreachable. It is never
    /// withheld.
    DecidingRecheck,
    /// One ping of a measurement.
    Measurement,
}

/// The sender of a ping-req.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RelayFor {
    pub(crate) id: MemberId,
    pub(crate) address: SocketAddr,
    /// The nonce of the ping-req, echoed in the ack or nack.
    pub(crate) nonce: u32,
}

/// One pending ping.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ping {
    pub(crate) id: MemberId,
    /// The life of the target when the ping was sent.
    pub(crate) life: Life,
    pub(crate) address: SocketAddr,
    pub(crate) sent: Time,
    /// An ack after this time is late.
    pub(crate) timeout: Duration,
    /// An ack after this time, since the ping was sent, is ignored.
    pub(crate) patience: Duration,
    pub(crate) purpose: Purpose,
    /// It goes over a stream, so that silence says nothing of datagrams.
    pub(crate) by_stream: bool,
}

impl Ping {
    /// The process that is meant.
    pub(crate) fn target(&self) -> Target {
        Target::of(self.id, self.life)
    }
}

/// An ack as it arrives.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ack {
    pub(crate) nonce: u32,
    /// The process that answered.
    pub(crate) responder: Target,
    /// Another process than the target answered.
    pub(crate) not_me: bool,
    pub(crate) via: Via,
}

/// How an ack arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Via {
    /// By datagram from this address.
    Datagram(SocketAddr),
    /// On a stream: that of a probe, or a tunnel.
    Stream,
    /// Passed on by a relay.
    Relay,
}

#[derive(Clone, Copy, Debug)]
struct Pending {
    ping: Ping,
    due: Time,
    late: bool,
}

/// The times of this many expired pings are remembered.
const EXPIRED_MAX: usize = 64;

/// The pending pings. Usually there are none or a few, so they are kept in lists that are searched
/// from end to end.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingPings {
    /// Parallel to `pending`.
    nonces: Vec<u32>,
    pending: Vec<Pending>,
    /// Sorted.
    due: Vec<(Time, u32)>,
    /// The nonce and the time of the latest pings whose patience is over.
    expired: VecDeque<(u32, Time)>,
}

impl PendingPings {
    /// Registers a ping. False if too many are pending.
    pub(crate) fn insert(&mut self, nonce: u32, ping: Ping) -> bool {
        let bound = match ping.purpose {
            Purpose::Relay(..) => RELAYED_MAX,
            _ => PINGS_MAX,
        };
        if self.len() >= bound || self.place(nonce).is_some() {
            return false;
        }
        self.put(nonce, Pending { ping, due: ping.sent + ping.timeout, late: false });
        true
    }

    /// Takes out the ping that an ack answers. The nonce shows that another process than the target
    /// got the ping, whatever its source address. If relays may know the nonce too, that process
    /// must answer from the address that was pinged.
    pub(crate) fn answered(&mut self, ack: &Ack) -> Option<Ping> {
        let ping = self.pending[self.place(ack.nonce)?].ping;
        let valid = match (ack.not_me, ack.via) {
            (false, _) => ping.id == ack.responder.id,
            (true, Via::Datagram(from)) => {
                from == ping.address || !matches!(ping.purpose, Purpose::Probe | Purpose::Verify)
            }
            (true, Via::Stream) => true,
            (true, Via::Relay) => false,
        };
        if valid { self.take(ack.nonce) } else { None }
    }

    /// The stream of a ping is open and the ping goes now: its answer proves that the target was
    /// alive at this time, not when the stream was wanted.
    pub(crate) fn sent_on_stream(&mut self, nonce: u32, now: Time) {
        let Some(place) = self.place(nonce) else { return };
        // The probe of `swim` goes both ways, and is timed from its datagram.
        if !self.pending[place].ping.by_stream {
            return;
        }
        self.pending[place].ping.sent = now;
        if self.pending[place].late
            && let Some(pending) = self.remove(nonce)
        {
            self.put(nonce, Pending { due: now + pending.ping.patience, ..pending });
        }
    }

    /// The ping is sent once more: its ack is late only after `timeout` from now.
    pub(crate) fn sent_again(&mut self, nonce: u32, now: Time, timeout: Duration) {
        if let Some(pending) = self.remove(nonce) {
            self.put(nonce, Pending { due: now + timeout, late: false, ..pending });
        }
    }

    pub(crate) fn take(&mut self, nonce: u32) -> Option<Ping> {
        self.remove(nonce).map(|pending| pending.ping)
    }

    /// The next ping whose timeout is over, with its nonce. Each is reported once.
    pub(crate) fn pop_late(&mut self, now: Time) -> Option<(u32, Ping)> {
        while let Some((_, nonce)) = self.due.first().copied().filter(|(due, _)| *due <= now) {
            let Pending { ping, late, .. } = self.remove(nonce)?;
            if !late {
                let due = (ping.sent + ping.patience).max(now);
                self.put(nonce, Pending { ping, due, late: true });
                return Some((nonce, ping));
            }
            self.expired.truncate(EXPIRED_MAX - 1);
            self.expired.push_front((nonce, ping.sent));
        }
        None
    }

    /// When an expired ping was sent. Its ack is of no use to the detector, but shows that this
    /// node can send.
    pub(crate) fn expired_sent_at(&self, nonce: u32) -> Option<Time> {
        self.expired.iter().find(|(expired, _)| *expired == nonce).map(|(_, sent)| *sent)
    }

    /// Whether the detector `observers` waits for an ack of `id` that is not late yet.
    pub(crate) fn awaits(&self, id: MemberId) -> bool {
        let awaited = |p: &Pending| {
            p.ping.id == id && !p.late && matches!(p.ping.purpose, Purpose::Observation(_))
        };
        self.pending.iter().any(awaited)
    }

    /// Whether the probe of this protocol period has time left (`swim` and `lifeguard`).
    #[cfg(feature = "calibration")]
    pub(crate) fn probe_runs(&self) -> bool {
        self.pending.iter().any(|pending| pending.ping.purpose == Purpose::Probe && !pending.late)
    }

    pub(crate) fn len(&self) -> usize {
        self.nonces.len()
    }

    pub(crate) fn clear(&mut self) {
        *self = PendingPings::default();
    }

    /// The pending pings of the detector `observers` are not reported as late. Their acks still
    /// count.
    pub(crate) fn excuse_observations(&mut self, now: Time) {
        let observation = |(_, pending): (&u32, &Pending)| {
            matches!(pending.ping.purpose, Purpose::Observation(_)) && !pending.late
        };
        let nonces = self.nonces.iter().zip(&self.pending).filter(|it| observation(*it));
        for nonce in nonces.map(|(nonce, _)| *nonce).collect::<Vec<u32>>() {
            if let Some(pending) = self.remove(nonce) {
                self.put(
                    nonce,
                    Pending { due: now + pending.ping.patience, late: true, ..pending },
                );
            }
        }
    }

    #[cfg(test)]
    pub(crate) fn nonces(&self) -> impl Iterator<Item = u32> {
        self.nonces.iter().copied()
    }

    fn place(&self, nonce: u32) -> Option<usize> {
        self.nonces.iter().position(|held| *held == nonce)
    }

    fn put(&mut self, nonce: u32, pending: Pending) {
        let due = (pending.due, nonce);
        self.nonces.push(nonce);
        self.pending.push(pending);
        self.due.insert(self.due.partition_point(|before| *before < due), due);
    }

    fn remove(&mut self, nonce: u32) -> Option<Pending> {
        let place = self.place(nonce)?;
        self.nonces.swap_remove(place);
        let pending = self.pending.swap_remove(place);
        if let Ok(at) = self.due.binary_search(&(pending.due, nonce)) {
            self.due.remove(at);
        }
        Some(pending)
    }
}

impl LifeCycle for PendingPings {
    fn set_timers(&self, timers: &mut Timers) {
        timers.set(Timer::Ping, self.due.first().map(|(due, _)| *due));
    }

    fn measure(&self, size: &mut Size) {
        size.bounded("pings", self.nonces.len(), PINGS_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headcount_state::Instance;

    const MS: Duration = Duration::from_millis(1);

    fn life() -> Life {
        Life { generation: 1, instance: Instance::from_u64(1).expect("not zero") }
    }

    fn ping(name: &str) -> Ping {
        Ping {
            id: MemberId::of(name),
            life: life(),
            address: ([127, 0, 0, 1], 1).into(),
            sent: Time::ZERO,
            timeout: 10 * MS,
            patience: 20 * MS,
            purpose: Purpose::Observation(Observation::Watch),
            by_stream: false,
        }
    }

    fn ack(nonce: u32, name: &str) -> Ack {
        let responder = Target::of(MemberId::of(name), life());
        Ack { nonce, responder, not_me: false, via: Via::Datagram(ping(name).address) }
    }

    fn due(part: &PendingPings) -> Option<Time> {
        part.due()
    }

    #[test]
    fn a_ping_is_reported_late_once_and_its_ack_counts_until_the_ping_expires() {
        let mut pings = PendingPings::default();
        let at = Time::from_millis;
        pings.insert(1, ping("x"));
        assert!(pings.awaits(MemberId::of("x")));
        assert!(pings.pop_late(at(9)).is_none());
        assert!(pings.pop_late(at(10)).is_some());
        assert!(!pings.awaits(MemberId::of("x")));
        assert!(pings.pop_late(at(10)).is_none());
        assert!(pings.answered(&ack(1, "y")).is_none(), "another member");
        assert!(pings.answered(&ack(1, "x")).is_some());
        assert_eq!((pings.len(), due(&pings)), (0, None));

        pings.insert(2, ping("x"));
        pings.pop_late(at(10));
        assert!(pings.pop_late(at(20)).is_none());
        assert!(pings.answered(&ack(2, "x")).is_none(), "out of patience");
        assert_eq!((pings.len(), due(&pings)), (0, None));
    }

    #[test]
    fn another_process_must_answer_from_the_address_that_was_pinged_if_relays_know_the_nonce() {
        let stranger = Ack { not_me: true, ..ack(1, "y") };
        let elsewhere = Via::Datagram(([127, 0, 0, 1], 2).into());
        for (via, counts) in
            [(stranger.via, true), (Via::Stream, true), (elsewhere, false), (Via::Relay, false)]
        {
            let mut pings = PendingPings::default();
            pings.insert(1, Ping { purpose: Purpose::Probe, ..ping("x") });
            assert_eq!(pings.answered(&Ack { via, ..stranger }).is_some(), counts, "{via:?}");
        }
        let mut pings = PendingPings::default();
        pings.insert(1, ping("x"));
        assert!(pings.answered(&Ack { via: elsewhere, ..stranger }).is_some());
    }

    #[test]
    fn a_ping_on_a_stream_counts_from_when_the_stream_is_open() {
        for (sent, answered) in [(Some(15), Some(15)), (None, None)] {
            let mut pings = PendingPings::default();
            let at = Time::from_millis;
            pings.insert(1, Ping { by_stream: true, ..ping("x") });
            assert!(pings.pop_late(at(10)).is_some());
            if let Some(sent) = sent {
                pings.sent_on_stream(1, at(sent));
            }
            assert!(pings.pop_late(at(34)).is_none());
            let pinged = pings.answered(&ack(1, "x")).map(|ping| ping.sent);
            assert_eq!(pinged, answered.map(at));
        }
        let mut pings = PendingPings::default();
        pings.insert(1, Ping { by_stream: true, ..ping("x") });
        pings.sent_on_stream(1, Time::from_millis(5));
        assert_eq!(due(&pings), Some(Time::from_millis(10)), "not late yet");
    }

    #[test]
    fn relayed_pings_leave_room_for_the_node_itself() {
        let mut pings = PendingPings::default();
        let asker = RelayFor { id: MemberId::of("a"), address: ping("a").address, nonce: 7 };
        let relayed = Ping { purpose: Purpose::Relay(asker, false), ..ping("x") };
        let accepted = (0..PINGS_MAX as u32).filter(|nonce| pings.insert(*nonce, relayed)).count();
        assert_eq!(accepted, 1_024);
        assert!(!pings.insert(0, ping("x")), "the nonce is in use");
        assert_eq!((2_000..4_000).filter(|nonce| pings.insert(*nonce, ping("x"))).count(), 1_024);
        pings.clear();
        assert_eq!(pings.len(), 0);
    }

    #[test]
    fn an_excused_ping_is_never_late_and_its_ack_still_counts() {
        let mut pings = PendingPings::default();
        pings.insert(1, ping("x"));
        pings.insert(2, Ping { purpose: Purpose::Lease, ..ping("x") });
        pings.excuse_observations(Time::from_millis(5));
        assert_eq!(pings.pop_late(Time::from_millis(11)).unwrap().0, 2, "not an observation");
        assert!(!pings.awaits(ping("x").id));
        assert!(pings.pop_late(Time::from_millis(11)).is_none());
        assert!(pings.take(1).is_some());
    }

    #[test]
    fn a_late_ping_that_is_sent_again_gets_a_new_timeout() {
        let (mut pings, at) = (PendingPings::default(), Time::from_millis);
        pings.insert(1, ping("x"));
        pings.pop_late(at(10));
        pings.sent_again(1, at(12), 5 * MS);
        assert_eq!([16, 17].map(|ms| pings.pop_late(at(ms)).is_some()), [false, true]);
    }
}
