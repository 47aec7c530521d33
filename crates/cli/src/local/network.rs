//! The faults of a local cluster's network: each host's power, side of a partition and link, and
//! the cuts between hosts.
//!
//! Each node has a host of its own. Every other address belongs to the outside, which is on the
//! first side.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::watch;

use crate::local::impairment::{Impairment, LinkChange};

/// The side of all hosts while there is no partition, and always that of the outside.
pub(crate) const FIRST_SIDE: usize = 0;

/// The number of a host, which is that of its node's slot.
pub(crate) type HostId = usize;

/// What a host does with its process and its packets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Power {
    /// The process runs. Without a process, the host refuses datagrams and connections.
    #[default]
    On,
    /// The process is frozen. Its sockets still accept datagrams and connections.
    Paused,
    /// The process is frozen, and nothing arrives.
    Off,
    /// The process runs only to release its sockets. Nothing arrives or leaves.
    Stopping,
}

#[derive(Clone, Copy, Debug, Default)]
struct Host {
    power: Power,
    side: usize,
    link: Impairment,
}

/// The hosts at one moment.
#[derive(Debug, Default)]
pub(crate) struct Hosts {
    hosts: BTreeMap<HostId, Host>,
    addresses: BTreeMap<SocketAddr, HostId>,
    /// The pairs of hosts between which nothing passes, each in both orders.
    cuts: BTreeSet<(HostId, HostId)>,
}

impl Hosts {
    /// The host that has this gossip address. `None` is the outside.
    pub(crate) fn at(&self, address: SocketAddr) -> Option<HostId> {
        self.addresses.get(&address).copied()
    }

    pub(crate) fn power(&self, host: HostId) -> Power {
        self.get(Some(host)).power
    }

    pub(crate) fn side(&self, host: HostId) -> usize {
        self.get(Some(host)).side
    }

    pub(crate) fn link(&self, host: HostId) -> Impairment {
        self.get(Some(host)).link
    }

    /// The hosts to which the link of this host is cut.
    pub(crate) fn cut_from(&self, host: HostId) -> impl Iterator<Item = HostId> {
        self.cuts.range((host, 0)..=(host, HostId::MAX)).map(|(_, other)| *other)
    }

    /// Whether a partition or a cut link separates `own` from the host `peer`.
    pub(crate) fn separates(&self, own: HostId, peer: Option<HostId>) -> bool {
        self.get(Some(own)).side != self.get(peer).side
            || peer.is_some_and(|peer| self.cuts.contains(&(own, peer)))
    }

    /// Splits the running hosts into groups between which nothing passes, even through a third
    /// member. Partitions, cuts and total packet loss all count. `has_outsiders`: a member that
    /// joined from outside connects the hosts of the first side.
    pub(crate) fn islands(
        &self,
        mut running: Vec<HostId>,
        has_outsiders: bool,
    ) -> Vec<Vec<HostId>> {
        let are_linked = |pair @ [one, other]: [HostId; 2]| {
            let is_bridged = has_outsiders && pair.iter().all(|it| self.side(*it) == FIRST_SIDE);
            (is_bridged || !self.separates(one, Some(other)))
                && pair.iter().all(|host| self.link(*host).loss_percent < 100)
        };
        let mut islands = Vec::new();
        while let Some(first) = running.pop() {
            let (mut island, mut visited) = (vec![first], 0);
            while let Some(&host) = island.get(visited) {
                island.extend(running.extract_if(.., |other| are_linked([host, *other])));
                visited += 1;
            }
            islands.push(island);
        }
        islands
    }

    /// Whether the process of this host is paused or powered off.
    pub(crate) fn is_frozen(&self, host: HostId) -> bool {
        matches!(self.power(host), Power::Paused | Power::Off)
    }

    /// Whether the process of `own` can exchange packets with the host `peer`.
    pub(crate) fn connects(&self, own: HostId, peer: Option<HostId>) -> bool {
        let is_up = matches!(self.get(peer).power, Power::On | Power::Paused);
        self.power(own) == Power::On && is_up && !self.separates(own, peer)
    }

    fn get(&self, host: Option<HostId>) -> Host {
        host.and_then(|host| self.hosts.get(&host)).copied().unwrap_or_default()
    }
}

/// The network. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Network {
    hosts: watch::Sender<Hosts>,
    /// The callers of connections between hosts that were not accepted yet, by source and
    /// destination. On loopback, the source address alone does not identify a host.
    callers: Arc<Mutex<BTreeMap<(SocketAddr, SocketAddr), HostId>>>,
}

impl Network {
    /// The hosts as they are now. Changes wait until the result is dropped.
    pub(crate) fn hosts(&self) -> watch::Ref<'_, Hosts> {
        self.hosts.borrow()
    }

    /// Waits until the hosts meet a condition. Cancel safe.
    pub(crate) async fn until(&self, condition: impl FnMut(&Hosts) -> bool) {
        // Fails only if there is no sender, and this is one.
        let _ = self.hosts.subscribe().wait_for(condition).await;
    }

    /// Gives a host a gossip address in place of its previous one.
    pub(crate) fn set_address(&self, host: HostId, address: SocketAddr) {
        self.hosts.send_modify(|hosts| {
            let previous = hosts.addresses.extract_if(.., |_, known| *known == host).next();
            self.callers().retain(|(_, to), _| previous.is_none_or(|(old, _)| old != *to));
            hosts.addresses.insert(address, host);
        });
    }

    pub(crate) fn set_power(&self, host: HostId, power: Power) {
        self.hosts.send_modify(|hosts| hosts.hosts.entry(host).or_default().power = power);
    }

    /// Moves these hosts to a new side.
    pub(crate) fn partition(&self, moved: &[HostId]) {
        self.hosts.send_modify(|hosts| {
            let last = hosts.hosts.values().map(|host| host.side).max().unwrap_or(FIRST_SIDE);
            for host in moved {
                hosts.hosts.entry(*host).or_default().side = last + 1;
            }
        });
    }

    /// Cuts the link between two hosts in both directions.
    pub(crate) fn cut(&self, one: HostId, other: HostId) {
        self.hosts.send_modify(|hosts| hosts.cuts.extend([(one, other), (other, one)]));
    }

    pub(crate) fn change_link(&self, host: HostId, change: LinkChange) {
        self.hosts.send_modify(|hosts| hosts.hosts.entry(host).or_default().link.change(change));
    }

    /// Ends all partitions, cuts, packet loss and delays.
    pub(crate) fn heal(&self) {
        self.hosts.send_modify(|hosts| {
            hosts.cuts.clear();
            for host in hosts.hosts.values_mut() {
                (host.side, host.link) = (FIRST_SIDE, Impairment::default());
            }
        });
    }

    /// Records who has opened a connection. Call this before the first byte is written.
    pub(crate) fn add_caller(&self, from: SocketAddr, to: SocketAddr, caller: HostId) {
        self.callers().insert((from, to), caller);
    }

    /// The host that has opened a connection. `None` is the outside.
    pub(crate) fn take_caller(&self, from: SocketAddr, to: SocketAddr) -> Option<HostId> {
        self.callers().remove(&(from, to))
    }

    fn callers(&self) -> MutexGuard<'_, BTreeMap<(SocketAddr, SocketAddr), HostId>> {
        // No code panics while it holds the lock.
        self.callers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn each_partition_makes_another_side() {
        let network = Network::default();
        network.partition(&[1, 2, 3]);
        network.partition(&[4]);
        network.partition(&[3]);
        let hosts = network.hosts();
        let reached = |own: HostId| -> Vec<HostId> {
            (0..5).filter(|peer| hosts.connects(own, Some(*peer))).collect()
        };
        assert_eq!([0, 1, 3, 4].map(reached), [vec![0], vec![1, 2], vec![3], vec![4]]);
    }

    #[test]
    fn cuts_make_islands_only_if_no_member_bridges_them() {
        let network = Network::default();
        network.cut(0, 1);
        let islands = |running: &[HostId], has_outsiders| {
            network.hosts().islands(running.to_vec(), has_outsiders).len()
        };
        assert_eq!(islands(&[0, 1], false), 2);
        assert_eq!((islands(&[2, 0, 1], false), islands(&[0, 1], true)), (1, 1));
    }

    #[test]
    fn heal_ends_loss_and_delay_together_and_leaves_a_host_powered_off() {
        let network = Network::default();
        network.set_power(0, Power::Off);
        network.change_link(1, LinkChange::LossPercent(60));
        network.change_link(1, LinkChange::Delay(Duration::from_secs(1)));
        assert_eq!(network.hosts().link(1).to_string(), "60% loss, 1s delay");
        network.heal();
        let hosts = network.hosts();
        assert_eq!((hosts.power(0), hosts.link(1)), (Power::Off, Impairment::default()));
    }
}
