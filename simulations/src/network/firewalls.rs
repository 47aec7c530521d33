//! Firewalls that reject packets, and the flows of datagrams that stateful ones remember.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::Time;

use crate::scenario::Protocol;

/// How long a stateful firewall remembers an idle flow: the default of Linux.
const FLOW_TIMEOUT: Duration = Duration::from_secs(120);

/// A rule for the inbound packets of some hosts.
#[derive(Clone, Debug)]
pub(crate) struct Firewall {
    /// `None`: all hosts.
    pub(crate) hosts: Option<Vec<usize>>,
    /// `None`: both protocols.
    pub(crate) protocol: Option<Protocol>,
    /// It lets established flows pass.
    pub(crate) stateful: bool,
}

/// The firewalls in force, by the numbers of their faults.
#[derive(Debug, Default)]
pub(crate) struct Firewalls {
    rules: BTreeMap<usize, Firewall>,
    /// By host and peer: when a datagram between them last passed the host's firewall. `None` if
    /// flows are not tracked.
    flows: Option<BTreeMap<(usize, usize), Time>>,
    /// Number of packets that each fault rejected.
    rejected: BTreeMap<usize, u64>,
}

impl Firewalls {
    /// Remembers flows from now on, since they may be older than the rule that lets them pass.
    pub(crate) fn track_flows(&mut self) {
        self.flows.get_or_insert_default();
    }

    pub(crate) fn add(&mut self, fault: usize, firewall: Firewall) {
        self.rules.insert(fault, firewall);
    }

    pub(crate) fn remove(&mut self, fault: usize) {
        self.rules.remove(&fault);
    }

    pub(crate) fn rejected_by(&self, fault: usize) -> u64 {
        self.rejected.get(&fault).copied().unwrap_or_default()
    }

    /// A datagram between a host and a peer has passed the firewall of the host, in either
    /// direction.
    pub(crate) fn passed(&mut self, now: Time, host: usize, peer: usize) {
        if let Some(flows) = &mut self.flows {
            flows.insert((host, peer), now);
        }
    }

    /// Whether the host rejects a datagram from the advertised port of the peer.
    pub(crate) fn rejects_datagram(&mut self, now: Time, peer: usize, host: usize) -> bool {
        let last = self.flows.as_ref().and_then(|flows| flows.get(&(host, peer)));
        let established = last.is_some_and(|last| now.since(*last) < FLOW_TIMEOUT);
        self.rejects(host, Protocol::Udp, established)
    }

    /// Whether the host rejects a packet. Counts it if so.
    pub(crate) fn rejects(&mut self, host: usize, protocol: Protocol, established: bool) -> bool {
        let Some(fault) = self.rejecting(host, protocol, established) else { return false };
        *self.rejected.entry(fault).or_default() += 1;
        true
    }

    /// The fault by which the host would reject a packet.
    pub(crate) fn rejecting(
        &self,
        host: usize,
        protocol: Protocol,
        established: bool,
    ) -> Option<usize> {
        let matches = |rule: &Firewall| {
            rule.hosts.as_ref().is_none_or(|hosts| hosts.contains(&host))
                && rule.protocol.is_none_or(|only| only == protocol)
                && !(rule.stateful && established)
        };
        self.rules.iter().find(|(_, rule)| matches(rule)).map(|(fault, _)| *fault)
    }

    /// Whether a rule names this host.
    pub(crate) fn singles_out(&self, host: usize) -> bool {
        self.rules.values().any(|rule| rule.hosts.as_ref().is_some_and(|it| it.contains(&host)))
    }
}
