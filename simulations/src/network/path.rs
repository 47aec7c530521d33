//! What the faults in force let through between two nodes. Checkers use this as the ground truth.

use std::time::Duration;

use super::{Effect, Latency, Network, PACKET_HEADER_BYTES};
use crate::checkers::link_history::LinkState;
use crate::scenario::Protocol;

/// The state of both protocols between two nodes: the worse of the two directions. It leaves out the network's own loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Path {
    pub(crate) udp: LinkState,
    pub(crate) tcp: LinkState,
}

impl Network {
    /// The path between two nodes for datagrams of up to `bytes`. It is poor if faults may add more than `delay` to a
    /// round trip.
    pub(crate) fn path(&self, a: usize, b: usize, bytes: usize, delay: Duration) -> Path {
        use LinkState::{Cut, Poor, Sound};
        if self.sides.as_ref().is_some_and(|sides| sides.separate(a, b)) {
            return Path { udp: Cut, tcp: Cut };
        }
        let best = if self.bottlenecks.lies_between(a, b) { Poor } else { Sound };
        let (mut udp, mut tcp) = (best, best);
        let (mut added, mut held_back) = (Duration::ZERO, Duration::ZERO);
        for (from, to) in [(a, b), (b, a)] {
            for rule in self.rules.values().filter(|rule| rule.scope.covers(from, to)) {
                let (for_udp, for_tcp) = match rule.effect {
                    Effect::Cut => (Cut, Cut),
                    Effect::Loss(_) | Effect::Bursts(_) | Effect::Corrupt(_) => (Poor, Poor),
                    Effect::Latency(
                        Latency::Constant(most) | Latency::Uniform { to: most, .. },
                    )
                    | Effect::Latency(Latency::Pareto { most, .. }) => {
                        added += most;
                        (Sound, Sound)
                    }
                    Effect::Latency(Latency::LogNormal { .. }) => (Poor, Poor),
                    Effect::Reorder { by, .. } => {
                        held_back += by;
                        (Sound, Sound)
                    }
                    Effect::Mtu(most) if most < bytes + PACKET_HEADER_BYTES => (Poor, Sound),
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
        let in_time = |added: Duration| if added <= delay { Sound } else { Poor };
        Path { udp: udp.max(in_time(added + held_back)), tcp: tcp.max(in_time(added)) }
    }

    /// What the firewall of a host lets in. A stateful one lets some flows pass.
    pub(super) fn datagrams_past_firewall(&self, host: usize) -> LinkState {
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
    use crate::network::{Firewall, Rule, Scope};
    use LinkState::{Cut, Poor, Sound};

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_path_is_as_bad_as_its_worse_direction() {
        for (effect, udp, tcp) in [
            (Effect::Cut, Cut, Cut),
            (Effect::Loss(0.1), Poor, Poor),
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
            assert_eq!(network.path(1, 0, 1_000, 100 * MS), Path { udp, tcp }, "{effect:?}");
            assert_eq!(network.path(2, 0, 1_000, 100 * MS), Path { udp: Sound, tcp: Sound });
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
            assert_eq!(network.path(1, 0, 1_000, MS), Path { udp, tcp });
        }
    }
}
