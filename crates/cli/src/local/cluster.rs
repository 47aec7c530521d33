//! The nodes of a local cluster, on loopback sockets in this process.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use headcount::config::Detector;
use headcount::internal::NodeInternals;
use headcount::member::Life;
use headcount::{Builder, Leave, Node, NodeError, Status};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::net::TcpSocket;
use tokio::time::Instant;

use crate::agent::serving::ServingControl;
use crate::assessment::{Seen, Views};
use crate::local::impairment::Impairment;
use crate::local::network::{FIRST_SIDE, HostId, Network, Power};
use crate::local::observations::Observations;
use crate::local::snapshot::Snapshot;
use crate::local::transport::FaultyTransport;
use crate::show::format::plural;
use crate::show::names::ranges;

pub(crate) const CLUSTER: &str = "local";

/// Each node needs three file descriptors, and many systems allow 1,024 per process.
pub(crate) const NODES_MAX: usize = 256;

/// A list of names in a message takes at most this many columns.
pub(crate) const NAMES_WIDTH: usize = 40;

/// File descriptors that a node with fast crash detection needs: nine permanently, and some for
/// short connections.
const FILES_PER_NODE: u64 = 20;

/// Number of peers that watch each node for fast crash detection.
const WATCHERS: usize = 3;

/// Number of seeds of a node that starts after the demo. One of them may be stopped at the same
/// moment.
const SEEDS: usize = 3;

const FREE_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Real nodes. The first one is the seed of the others.
pub(crate) struct Cluster {
    slots: Vec<Slot>,
    period: Duration,
    detector: Detector,
    /// The other settings that all nodes share.
    builder: Builder,
    files_max: u64,
    /// Names are padded to this many digits, so that they sort.
    digits: usize,
    network: Network,
    observations: Observations,
}

/// A member name, and its process.
pub(crate) struct Slot {
    pub(crate) name: String,
    pub(crate) state: State,
    /// When the state was set.
    pub(crate) since: Instant,
    /// The gossip address of its latest process.
    pub(crate) address: SocketAddr,
    /// Present while the process has its sockets: it runs, is paused, or is powered off.
    node: Option<Node>,
    /// Present after the process has stopped. See [`reserve_port`].
    reserved_port: Option<TcpSocket>,
}

/// What has been done to a node. Its peers may not know yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum State {
    NotStarted,
    Running,
    Paused,
    PoweredOff,
    Killed,
    Left,
}

impl State {
    pub(crate) fn words(self) -> &'static str {
        match self {
            State::NotStarted => "not started",
            State::Running => "running",
            State::Paused => "paused",
            State::PoweredOff => "powered off",
            State::Killed => "killed",
            State::Left => "stopped after a leave",
        }
    }
}

impl Slot {
    /// The node, if it runs.
    pub(crate) fn running(&self) -> Option<&Node> {
        self.node.as_ref().filter(|_| self.state == State::Running)
    }

    /// The node, if it runs or is paused.
    pub(crate) fn process(&self) -> Option<&Node> {
        self.node.as_ref().filter(|_| self.state != State::PoweredOff)
    }

    fn set(&mut self, state: State) {
        (self.state, self.since) = (state, Instant::now());
        self.reserved_port = None;
        if matches!(state, State::Killed | State::Left) {
            self.reserved_port = reserve_port(self.address);
        }
    }
}

/// Keeps the system from giving the port of a stopped node to a node of another local cluster.
/// Peers keep contacting that port, and all local clusters have the same name, so the two clusters
/// would merge.
///
/// The socket does not listen. Linux still refuses connections to it, and lets a listener that
/// names the port bind it. Other systems may do neither.
fn reserve_port(address: SocketAddr) -> Option<TcpSocket> {
    let socket = cfg!(target_os = "linux").then(TcpSocket::new_v4)?.ok()?;
    socket.set_reuseaddr(true).and_then(|()| socket.bind(address)).ok()?;
    Some(socket)
}

impl Cluster {
    /// Creates slots for `len` nodes without starting them. `builder` already has the period.
    pub(crate) fn new(
        len: usize,
        period: Duration,
        detector: Detector,
        builder: Builder,
    ) -> Cluster {
        let mut cluster = Cluster {
            slots: Vec::new(),
            period,
            detector,
            builder,
            files_max: raise_file_limit(),
            digits: len.to_string().len(),
            network: Network::default(),
            observations: Observations::default(),
        };
        (0..len).for_each(|_| cluster.add_slot());
        cluster
    }

    fn add_slot(&mut self) {
        let name = format!("n{:01$}", self.slots.len() + 1, self.digits);
        self.slots.push(Slot {
            name,
            state: State::NotStarted,
            since: Instant::now(),
            address: FREE_PORT,
            node: None,
            reserved_port: None,
        });
    }

    /// Options for a node of this cluster. Name and address are still missing.
    pub(crate) fn template(&self) -> Builder {
        self.builder.clone().detector(self.detector)
    }

    pub(crate) fn period(&self) -> Duration {
        self.period
    }

    pub(crate) fn detector(&self) -> Detector {
        self.detector
    }

    /// Why the nodes have no fast crash detection. `None` if they have it.
    pub(crate) fn why_no_fast_detection(&self) -> Option<&'static str> {
        if self.detector != Detector::Observers {
            Some("it needs the detector observers")
        } else if self.slots.len() as u64 * FILES_PER_NODE > self.files_max {
            Some("this process may open too few files (ulimit -n)")
        } else {
            None
        }
    }

    /// Whether the nodes have opened as many connections for fast crash detection as they need.
    pub(crate) fn has_watchers(&self) -> bool {
        let nodes = self.running().count();
        let taken: u64 = self.running().map(|node| node.stats().protocol.wills_taken).sum();
        taken >= (nodes * WATCHERS.min(nodes.saturating_sub(1))) as u64
    }

    /// Starts the first node that is not running, on a free port.
    pub(crate) async fn start_next(&mut self) -> Result<(), NodeError> {
        let Some(host) = self.slots.iter().position(|slot| slot.node.is_none()) else {
            return Ok(());
        };
        let transport = FaultyTransport::bind(&self.network, host, FREE_PORT).await?;
        self.start(host, transport, 1).await
    }

    /// Starts a node with a new name.
    pub(crate) async fn add(&mut self) -> Result<HostId, NodeError> {
        let host = self.slots.len();
        let transport = FaultyTransport::bind(&self.network, host, FREE_PORT).await?;
        self.add_slot();
        self.start(host, transport, SEEDS).await.map(|()| host)
    }

    /// Kills a node if it has a process, and starts a new one. It keeps its port, unless another
    /// program has taken it.
    pub(crate) async fn restart(&mut self, host: HostId) -> Result<(), NodeError> {
        self.kill(host).await;
        let bind = |address| FaultyTransport::bind(&self.network, host, address);
        let transport = match bind(self.slots[host].address).await {
            Ok(transport) => transport,
            Err(_) => bind(FREE_PORT).await?,
        };
        self.start(host, transport, SEEDS).await
    }

    async fn start(
        &mut self,
        host: HostId,
        transport: FaultyTransport,
        seeds: usize,
    ) -> Result<(), NodeError> {
        let builder = self.template().name(&self.slots[host].name).seeds(self.seeds(host, seeds));
        // Enabled whatever the detector, because `headcount set` may switch to a detector that uses
        // it.
        let will = self.slots.len() as u64 * FILES_PER_NODE <= self.files_max;
        let node = if will { builder } else { builder.will(false) }.start_on(transport).await?;
        // As an agent does, the node answers when `headcount explain` asks for its checks.
        ServingControl::without_checks(&node);
        let slot = &mut self.slots[host];
        tokio::spawn(self.observations.clone().record(slot.name.clone(), node.events()));
        slot.address = node.address();
        slot.node = Some(node);
        slot.set(State::Running);
        Ok(())
    }

    /// The addresses of up to `count` running nodes. Those that `host` can reach come first.
    fn seeds(&self, host: HostId, count: usize) -> Vec<SocketAddr> {
        let hosts = self.network.hosts();
        let mut running: Vec<HostId> =
            (0..self.slots.len()).filter(|other| self.slots[*other].running().is_some()).collect();
        running.sort_by_key(|other| hosts.separates(host, Some(*other)));
        running.into_iter().take(count).map(|other| self.slots[other].address).collect()
    }

    /// Stops a node without a leave, and closes its sockets. Returns its life, if it had a process.
    pub(crate) async fn kill(&mut self, host: HostId) -> Option<Life> {
        let node = self.slots[host].node.take()?;
        let life = node.own().map(|own| own.life());
        self.network.set_power(host, Power::Stopping);
        node.shutdown().await;
        self.network.set_power(host, Power::On);
        self.slots[host].set(State::Killed);
        life
    }

    /// Stops a node, and keeps its sockets open and silent.
    pub(crate) fn power_off(&mut self, host: HostId) {
        self.network.set_power(host, Power::Off);
        self.slots[host].set(State::PoweredOff);
    }

    /// Stops a node as SIGSTOP does.
    pub(crate) fn pause(&mut self, host: HostId) {
        self.network.set_power(host, Power::Paused);
        self.slots[host].set(State::Paused);
    }

    /// Lets a paused node continue.
    pub(crate) fn resume(&mut self, host: HostId) {
        self.network.set_power(host, Power::On);
        self.slots[host].set(State::Running);
    }

    /// Stops the last node without a leave. Returns its name and life.
    pub(crate) async fn kill_last(&mut self) -> Option<(String, Life)> {
        let host = self.slots.len().checked_sub(1)?;
        let life = self.kill(host).await?;
        Some((self.slots[host].name.clone(), life))
    }

    /// Makes one node leave and stops it: not the seed, and the last one only if there is no other.
    pub(crate) async fn leave_one(&mut self, deadline: Duration) -> Option<(String, Life, Leave)> {
        let last = self.slots.len().checked_sub(1)?;
        let host = (1..last).rev().chain([last]).find(|host| self.slots[*host].node.is_some())?;
        let (life, left) = self.leave(host, deadline).await?;
        Some((self.slots[host].name.clone(), life, left))
    }

    /// Makes a node leave gracefully, and stops it.
    pub(crate) async fn leave(
        &mut self,
        host: HostId,
        deadline: Duration,
    ) -> Option<(Life, Leave)> {
        let node = self.slots[host].node.as_ref()?;
        let life = node.own().map(|own| own.life());
        let left = node.leave(deadline).await;
        self.kill(host).await;
        self.slots[host].set(State::Left);
        Some((life?, left))
    }

    /// Stops a node if it has left by itself, as an agent ends after `headcount leave`.
    pub(crate) async fn stop_if_left(&mut self, host: HostId) {
        let own = self.slots[host].process().and_then(Node::own);
        if own.is_some_and(|own| own.status() == Status::Left) {
            self.kill(host).await;
            self.slots[host].set(State::Left);
        }
    }

    /// Stops all nodes.
    pub(crate) async fn stop(&mut self) {
        for host in 0..self.slots.len() {
            self.kill(host).await;
        }
    }

    /// All nodes, by the number of their host.
    pub(crate) fn slots(&self) -> &[Slot] {
        &self.slots
    }

    pub(crate) fn network(&self) -> &Network {
        &self.network
    }

    /// The views of the nodes. They are read from memory, so a partition hides none of them. The
    /// prompt, the HTTP API and the web UI all take their verdict from here.
    pub(crate) fn views(&self) -> Views {
        let mut views = Views::default();
        let mut running = Vec::new();
        for (host, slot) in self.slots.iter().enumerate() {
            match slot.running() {
                Some(node) => {
                    views.add(&slot.name, node.listed_members().iter().map(Seen::from));
                    running.push(host);
                }
                None if slot.state == State::NotStarted => {}
                None => views.add_silent(&slot.name, slot.state.words()),
            }
        }

        let has_outsiders = views.unheard().iter().any(|name| !views.silent().contains_key(*name));
        let islands = self.network.hosts().islands(running, has_outsiders);
        for (side, island) in islands.iter().enumerate() {
            island.iter().for_each(|host| views.set_side(&self.slots[*host].name, side));
        }

        let is_partitioned = self.present().any(|it| self.network.hosts().side(it) != FIRST_SIDE);
        let place = if is_partitioned { " on this side of the partition" } else { "" };
        let fault = self.link_fault().map(|fault| format!(", but {fault}")).unwrap_or_default();
        views.set_caveat(format!("{place}{fault}"));
        views
    }

    /// The cuts, or else the packet loss, or else the delays, in words.
    pub(crate) fn link_fault(&self) -> Option<String> {
        let hosts = self.network.hosts();
        let present: BTreeSet<HostId> = self.present().collect();
        let ends = present.iter().flat_map(|host| hosts.cut_from(*host));
        let cuts = ends.filter(|peer| present.contains(peer)).count() as u64 / 2;
        if cuts > 0 {
            let verb = if cuts == 1 { "is" } else { "are" };
            return Some(format!("{} {verb} cut", plural(cuts, "link")));
        }
        let packets = |what: &str, applies: fn(Impairment) -> bool| {
            let impaired = present.iter().filter(|host| applies(hosts.link(**host)));
            let names: Vec<&str> = impaired.map(|host| &*self.slots[*host].name).collect();
            (!names.is_empty())
                .then(|| format!("packets of {} are {what}", ranges(names, NAMES_WIDTH)))
        };
        packets("lost", |link| link.loss_percent > 0)
            .or_else(|| packets("delayed", |link| !link.delay.is_zero()))
    }

    /// The hosts of the nodes that have not left.
    fn present(&self) -> impl Iterator<Item = HostId> {
        (0..self.slots.len()).filter(|host| self.slots[*host].state != State::Left)
    }

    /// The events that the nodes have reported.
    pub(crate) fn observations(&self) -> &Observations {
        &self.observations
    }

    /// The running nodes.
    pub(crate) fn running(&self) -> impl Iterator<Item = &Node> {
        self.slots.iter().filter_map(Slot::running)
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

/// Lets this process open as many files as the largest cluster needs, if the system allows it.
/// Returns the limit.
fn raise_file_limit() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let current = current.unwrap_or(u64::MAX);
    let raised = maximum.unwrap_or(u64::MAX).min(NODES_MAX as u64 * FILES_PER_NODE).max(current);
    let limit = Rlimit { current: Some(raised), maximum };
    setrlimit(Resource::Nofile, limit).map_or(current, |()| raised)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::impairment::LinkChange;

    const PERIOD: Duration = Duration::from_millis(100);

    async fn until(condition: impl Fn() -> bool) {
        let poll = async {
            while !condition() {
                tokio::time::sleep(PERIOD).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), poll).await.expect("the condition is met");
    }

    async fn three_nodes() -> Cluster {
        let builder = Node::builder(CLUSTER).period(PERIOD).tombstone_ttl(PERIOD * 20);
        let mut cluster = Cluster::new(3, PERIOD, Detector::Observers, builder);
        for _ in 0..3 {
            cluster.start_next().await.unwrap();
        }
        until(|| cluster.snapshot().is_stable()).await;
        cluster
    }

    fn json(cluster: &Cluster) -> serde_json::Value {
        serde_json::to_value(cluster.views()).unwrap()
    }

    /// The nodes share the test's thread, so they notice nothing between its steps.
    #[tokio::test]
    async fn the_verdict_knows_of_link_faults_before_the_nodes_do() {
        let cluster = three_nodes().await;
        let network = cluster.network();
        let assert_verdict = |verdict: &str, words: &str| {
            let views = json(&cluster);
            assert_eq!(views["summary"], format!("1 view among 3 nodes: {words}"));
            assert_eq!(views["verdict"], verdict);
        };
        network.cut(0, 1);
        assert_verdict("converged", "converged, but 1 link is cut");
        network.cut(0, 2);
        assert_verdict("converging", "still converging, the network was cut");
        network.heal();
        assert_verdict("converged", "converged");
        network.change_link(2, LinkChange::LossPercent(99));
        assert_verdict("converged", "converged, but packets of n3 are lost");
        network.change_link(2, LinkChange::LossPercent(100));
        assert_verdict("converging", "still converging, the network was cut");
        network.heal();
        network.partition(&[0, 1, 2]);
        assert_verdict("converged", "converged on this side of the partition");
    }

    #[tokio::test]
    async fn a_member_stays_down_in_the_views_after_its_record_has_expired() {
        let mut cluster = three_nodes().await;
        cluster.kill(2).await;
        until(|| cluster.running().all(|node| node.members().get("n3").is_none())).await;
        let member = &json(&cluster)["members"][2];
        assert!(member["name"] == "n3" && member["status"] == "failed", "{member}");
    }
}
