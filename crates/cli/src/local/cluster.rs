//! The nodes of a demo cluster, on loopback sockets in this process.

use std::collections::BTreeSet;
use std::time::Duration;

use headcount::config::Detector;
use headcount::member::Life;
use headcount::{Builder, Leave, Members, Node};

use crate::agent::not_started;
use crate::failure::Failure;
use crate::local::observations::Observations;
use crate::local::snapshot::Snapshot;

/// Larger clusters do without wills. Those take six file descriptors a node, and a process often has only 1,024.
const WILLS_UP_TO: usize = 50;

const CLUSTER: &str = "local";

/// Real nodes. The first one is the seed of the others.
pub(crate) struct Cluster {
    slots: Vec<Slot>,
    period: Duration,
    detector: Detector,
    observations: Observations,
}

/// A member name, and its node if it is running.
struct Slot {
    name: String,
    node: Option<Node>,
}

impl Cluster {
    /// Creates slots for `len` nodes without starting them.
    pub(crate) fn new(len: usize, period: Duration, detector: Detector) -> Cluster {
        let digits = len.to_string().len();
        let slot = |number| Slot { name: format!("n{number:0digits$}"), node: None };
        let observations = Observations::default();
        Cluster { slots: (1..=len).map(slot).collect(), period, detector, observations }
    }

    /// Starts the first node that is not running.
    pub(crate) async fn start_next(&mut self) -> Result<(), Failure> {
        match self.slots.iter().position(|slot| slot.node.is_none()) {
            Some(slot) => self.start(slot).await,
            None => Ok(()),
        }
    }

    /// Options for a node of this cluster. Name and address are still missing.
    pub(crate) fn template(&self) -> Builder {
        Node::builder(CLUSTER).period(self.period).detector(self.detector)
    }

    async fn start(&mut self, slot: usize) -> Result<(), Failure> {
        let seed = self.first().map(Node::address);
        let name = self.slots[slot].name.clone();
        let node = self.template().name(&name).bind("127.0.0.1:0").seeds(seed);
        let node = node.will(self.slots.len() <= WILLS_UP_TO).start().await.map_err(not_started)?;
        tokio::spawn(self.observations.clone().record(name, node.events()));
        self.slots[slot].node = Some(node);
        Ok(())
    }

    /// Stops the last node without a leave. Returns its name and life.
    pub(crate) async fn kill_last(&mut self) -> Option<(String, Life)> {
        let slot = self.slots.last_mut()?;
        let node = slot.node.take()?;
        let life = node.own()?.life();
        node.shutdown().await;
        Some((slot.name.clone(), life))
    }

    /// Makes one node leave and stops it: not the seed, and the last one only if there is no other.
    pub(crate) async fn leave_one(&mut self, deadline: Duration) -> Option<(String, Life, Leave)> {
        let (last, others) = self.slots.split_last_mut()?;
        let mut slots = others.iter_mut().skip(1).rev().chain([last]);
        let slot = slots.find(|slot| slot.node.is_some())?;
        let node = slot.node.take()?;
        let life = node.own()?.life();
        let left = node.leave(deadline).await;
        node.shutdown().await;
        Some((slot.name.clone(), life, left))
    }

    /// Stops all nodes.
    pub(crate) async fn stop(self) {
        for node in self.slots.into_iter().filter_map(|slot| slot.node) {
            node.shutdown().await;
        }
    }

    /// The first node, which is the seed of the others.
    pub(crate) fn first(&self) -> Option<&Node> {
        self.slots.first()?.node.as_ref()
    }

    /// The name of every slot, with the view of its node if it is running.
    pub(crate) fn views(&self) -> Vec<(&str, Option<Members>)> {
        let view = |slot: &Slot| slot.node.as_ref().map(Node::members);
        self.slots.iter().map(|slot| (slot.name.as_str(), view(slot))).collect()
    }

    /// The events that the nodes have reported.
    pub(crate) fn observations(&self) -> &Observations {
        &self.observations
    }

    /// The running nodes.
    pub(crate) fn running(&self) -> impl Iterator<Item = &Node> {
        self.slots.iter().filter_map(|slot| slot.node.as_ref())
    }

    /// The names of the running nodes.
    pub(crate) fn running_names(&self) -> BTreeSet<String> {
        self.running().map(|node| node.name().to_owned()).collect()
    }

    /// The current views of all running nodes.
    pub(crate) fn snapshot(&self) -> Snapshot {
        Snapshot::new(self.running())
    }
}
