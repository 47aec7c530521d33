//! The world: time, hosts, the network, and what watches them. Every part may use it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use headcount_seal::SEAL_BYTES_MAX;
use headcount_state::Time;
use headcount_swim::{Config, Engine};
use headcount_wire::MIN_BUDGET;

use crate::checkers::Checkers;
use crate::ground_truth::GroundTruth;
use crate::network::{FIRST_RETRY, Fate, Network, SegmentKind};
use crate::record::Recorder;
use crate::scenario::{ExtraFaultKind, Fault, Protocol, Scenario};
use crate::simulation::action::Action;
use crate::simulation::addresses::Addresses;
use crate::simulation::event_queue::EventQueue;
use crate::simulation::node::Node;
use crate::simulation::trace_hash::TraceHash;
use crate::simulation::translation::Translations;
use crate::util::random::{derive, fraction};

/// The periods in which each observer of a member has its turn.
const PROBE_CYCLE: u32 = 8;

/// A caller gives up after this time.
pub(crate) const DEADLINE: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct World {
    pub(crate) scenario: Scenario,
    pub(crate) config: Arc<Config>,
    pub(crate) seed: u64,
    pub(crate) now: Time,
    pub(crate) queue: EventQueue<Action>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) addresses: Addresses,
    pub(crate) translations: Translations,
    pub(crate) network: Network,
    pub(crate) trace: TraceHash,
    pub(crate) ground_truth: GroundTruth,
    pub(crate) checkers: Checkers,
    pub(crate) recorder: Recorder,
}

impl World {
    /// A world at time zero, without hosts.
    pub(crate) fn new(scenario: &Scenario, seed: u64) -> World {
        let mut config = scenario.engine.config();
        if scenario.sealed {
            let budget = config.datagram_budget.saturating_sub(SEAL_BYTES_MAX);
            config.datagram_budget = budget.max(MIN_BUDGET);
        }
        let config = Arc::new(config);
        let mut network = Network::new(scenario.network.latency, scenario.network.loss, seed);
        if scenario
            .faults
            .iter()
            .filter_map(Fault::as_extra)
            .any(|it| it.kind == ExtraFaultKind::RejectNewFlows)
        {
            network.firewalls.track_flows();
        }
        World {
            scenario: scenario.clone(),
            checkers: Checkers::new(scenario),
            config,
            seed,
            now: Time::ZERO,
            queue: EventQueue::new(),
            nodes: Vec::with_capacity(scenario.nodes),
            addresses: Addresses::default(),
            translations: Translations::new(seed),
            network,
            trace: TraceHash::new(seed),
            ground_truth: GroundTruth::default(),
            recorder: Recorder::default(),
        }
    }

    /// How far the probe schedule has advanced when a process starts. Without this shift, a fault
    /// at a given time would meet each member at the same point between two probes, whatever the
    /// seed.
    pub(crate) fn probe_phase(&self) -> Duration {
        let share = fraction(derive(self.seed, "probe phase", 0));
        self.scenario.probe_phase.unwrap_or((self.config.period * PROBE_CYCLE).mul_f64(share))
    }

    /// The engine of a node, while its process runs.
    pub(crate) fn engine(&self, node: usize) -> Option<&Engine> {
        self.nodes.get(node)?.running.as_ref().map(|running| &running.engine)
    }

    /// The current or last owner of an address.
    pub(crate) fn owner_of(&self, address: SocketAddr) -> Option<usize> {
        let number = self.addresses.number(address)?;
        self.addresses.owner(number).filter(|_| !self.addresses.is_released(number))
    }

    /// The advertised address at which a packet of `node` to `to` arrives.
    pub(crate) fn destination(&mut self, node: usize, to: SocketAddr, by: Protocol) -> SocketAddr {
        self.translations.destination(self.now, (&self.nodes, &self.addresses), node, to, by)
    }

    /// Whether the network or a firewall refuses a new stream. A host without power has no
    /// firewall.
    pub(crate) fn refuses_stream(&mut self, from: usize, to: usize) -> bool {
        self.network.refuses_stream(from, to)
            || (!self.nodes[to].silent && self.network.firewalls.rejects(to, Protocol::Tcp, false))
    }

    /// How long these segments take to another node. `None`: too long.
    pub(crate) fn transit(
        &mut self,
        from: usize,
        to: usize,
        segments: &[SegmentKind],
    ) -> Option<Duration> {
        self.transfer(from, to, segments, 0)
    }

    /// The same for segments that carry this many bytes.
    pub(crate) fn transfer(
        &mut self,
        from: usize,
        to: usize,
        segments: &[SegmentKind],
        bytes: usize,
    ) -> Option<Duration> {
        let mut after = Duration::ZERO;
        for kind in segments {
            let mut retry = FIRST_RETRY;
            loop {
                match self.network.segment_fate(from, to, *kind, FIRST_RETRY) {
                    Fate::Drop(_) if after < DEADLINE => after += retry,
                    Fate::Drop(_) => break,
                    Fate::Deliver(delivery) => {
                        after += delivery.after;
                        break;
                    }
                    Fate::Pass => break,
                }
                retry *= 2;
            }
        }
        if let Some(left) = DEADLINE.checked_sub(after) {
            after += self.network.bottlenecks.transfer_time(self.now, (from, to), bytes, left);
        }
        (after < DEADLINE && !self.network.breaks_stream(from, to)).then_some(after)
    }
}
