//! What the faults in force let through between two nodes. Checkers use this as the ground truth.

use std::time::Duration;

use super::{Effect, Network, PACKET_HEADER_BYTES};
use crate::checkers::link_history::LinkState;
use crate::scenario::Protocol;

/// The state of both protocols between two nodes: the worse of the two directions. It leaves out
/// the network's own loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Path {
    pub(crate) udp: LinkState,
    pub(crate) tcp: LinkState,
}

/// What faults may do to a path that still counts as sound.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tolerance {
    /// Datagrams of this size must pass.
    pub(crate) datagram_bytes: usize,
    pub(crate) round_trip: Duration,
    /// The loss in each direction.
    pub(crate) loss: f64,
}

impl Network {
    /// The path between two nodes. It is poor if faults exceed the tolerance.
    pub(crate) fn path(&self, a: usize, b: usize, tolerance: Tolerance) -> Path {
        use LinkState::{Cut, Poor, Sound};
        if self.sides.as_ref().is_some_and(|sides| sides.separate(a, b)) {
            return Path { udp: Cut, tcp: Cut };
        }

        let best = if self.bottlenecks.is_overloaded_between(a, b) { Poor } else { Sound };
        let (mut udp, mut tcp) = (best, best);
        let (mut added, mut held_back) = (Duration::ZERO, Duration::ZERO);
        for (from, to) in [(a, b), (b, a)] {
            let mut loss = 0.0;
            let mut add_loss = |rate: f64| {
                loss += rate;
                if loss <= tolerance.loss { (Sound, Sound) } else { (Poor, Poor) }
            };

            for rule in self.rules.values().filter(|rule| rule.scope.covers(from, to)) {
                let (for_udp, for_tcp) = match rule.effect {
                    Effect::Cut => (Cut, Cut),
                    Effect::Loss(rate) | Effect::Corrupt(rate) => add_loss(rate),
                    // A burst may last for any number of pings.
                    Effect::Bursts(ref bursts) => add_loss(bursts.loss_good.max(bursts.loss_bad)),
                    Effect::Latency(latency) => {
                        added += latency.usual_max();
                        (Sound, Sound)
                    }
                    Effect::Reorder { by, .. } => {
                        held_back += by;
                        (Sound, Sound)
                    }
                    Effect::Mtu(most) if most < tolerance.datagram_bytes + PACKET_HEADER_BYTES => {
                        (Poor, Sound)
                    }
                    Effect::Mtu(_) | Effect::Duplicate(_) => (Sound, Sound),
                    Effect::BlockDatagrams => (Cut, Sound),
                    Effect::BlockStreams
                    | Effect::StallStreams
                    | Effect::CutStreams
                    | Effect::RefuseStreams => (Sound, Cut),
                };
                (udp, tcp) = (udp.max(for_udp), tcp.max(for_tcp));
            }

            udp = udp.max(self.datagrams_past_firewall(to));
            if self.firewalls.rejecting(to, Protocol::Tcp, false).is_some() {
                tcp = Cut;
            }
        }

        let in_time = |added: Duration| if added <= tolerance.round_trip { Sound } else { Poor };
        Path { udp: udp.max(in_time(added + held_back)), tcp: tcp.max(in_time(added)) }
    }

    /// What the firewall of a host lets in. A stateful one lets some flows pass.
    fn datagrams_past_firewall(&self, host: usize) -> LinkState {
        let rejects = |established| self.firewalls.rejecting(host, Protocol::Udp, established);
        match (rejects(true), rejects(false)) {
            (Some(_), _) => LinkState::Cut,
            (None, Some(_)) => LinkState::Poor,
            (None, None) => LinkState::Sound,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::{Firewall, Latency, Rule, Scope};
    use LinkState::{Cut, Poor, Sound};

    const MS: Duration = Duration::from_millis(1);
    const MILD: Tolerance =
        Tolerance { datagram_bytes: 1_000, round_trip: Duration::from_millis(100), loss: 0.1 };

    #[test]
    fn a_path_is_as_bad_as_its_worse_direction() {
        for (effect, udp, tcp) in [
            (Effect::Cut, Cut, Cut),
            (Effect::Loss(0.1), Sound, Sound),
            (Effect::Loss(0.11), Poor, Poor),
            (Effect::BlockDatagrams, Cut, Sound),
            (Effect::RefuseStreams, Sound, Cut),
            (Effect::Mtu(1_027), Poor, Sound),
            (Effect::Mtu(1_028), Sound, Sound),
            (Effect::Latency(Latency::Constant(100 * MS)), Sound, Sound),
            (Effect::Latency(Latency::Constant(101 * MS)), Poor, Poor),
            (Effect::Reorder { rate: 0.1, by: 101 * MS }, Poor, Sound),
        ] {
            let mut network = Network::new(Latency::Constant(MS), 0.0, 1);
            network.add((0, 0), Rule { scope: Scope::Into(vec![1]), effect: effect.clone() });
            assert_eq!(network.path(1, 0, MILD), Path { udp, tcp }, "{effect:?}");
            assert_eq!(network.path(2, 0, MILD), Path { udp: Sound, tcp: Sound });
        }
    }

    #[test]
    fn firewalls_close_the_protocols_that_they_reject() {
        for (protocol, stateful, udp, tcp) in [
            (None, false, Cut, Cut),
            (Some(Protocol::Tcp), false, Sound, Cut),
            (Some(Protocol::Udp), true, Poor, Sound),
        ] {
            let mut network = Network::new(Latency::Constant(MS), 0.0, 1);
            network.firewalls.add(0, Firewall { hosts: Some(vec![1]), protocol, stateful });
            assert_eq!(network.path(1, 0, MILD), Path { udp, tcp });
        }
    }
}
