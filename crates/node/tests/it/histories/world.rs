//! A cluster, and the truth about its hosts and links.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use headcount::Node;
use headcount::testing::Cluster;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

use super::owner::Owner;
use super::setup::Setup;
use super::wrong::Wrong;
use super::{BAN, PERIOD, SAMPLE, SETTLE};

/// The timers of `watch_ownership` are exact to a millisecond.
const TIMER_LAG: Duration = Duration::from_millis(2);

#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd)]
pub(super) enum Link {
    #[default]
    Open,
    Drops,
    Rejects,
}

/// What a host has had the chance to learn about a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Knowledge {
    #[default]
    Unsure,
    Runs,
    Ended(Instant),
}

/// The truth about one host and one peer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pair {
    pub(super) link: Link,
    pub(super) knowledge: Knowledge,
    /// For how long both have been awake, with an open link.
    pub(super) connected: Duration,
    pub(super) last_connected: Option<Instant>,
    /// For how long the host has been able to see that the peer's port is closed.
    pub(super) closed: Duration,
    /// A cut may have hidden the peer's end from this process.
    pub(super) was_cut: bool,
    pub(super) was_rejected: bool,
    /// This process has had the time to meet the peer.
    pub(super) has_met: bool,
    /// The peer has left while the host ran, and they have not met since.
    pub(super) has_left: bool,
    /// The host has stalled until the peer could declare it failed, and they have not met since.
    pub(super) has_stalled: bool,
    /// Only the closed port has shown the peer's end.
    pub(super) has_only_refused: bool,
    /// The process that saw the closed port had met no peer.
    pub(super) has_refused_lone_process: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Host {
    pub(super) started: Option<Instant>,
    pub(super) is_frozen: bool,
    /// The last process has ended without a leave.
    pub(super) has_crashed: bool,
    /// An operator has forgotten or evicted the host, so its peers may have dropped its address.
    pub(super) is_forgotten: bool,
    /// When the host was last evicted.
    pub(super) evicted: Option<Instant>,
    pub(super) sessions: Vec<String>,
    /// When the host could last exchange anything with another.
    pub(super) last_contact: Option<Instant>,
    /// When the host could last receive from another.
    pub(super) last_heard: Option<Instant>,
}

pub(super) struct World {
    pub(super) cluster: Cluster,
    folder: TempDir,
    pub(super) setup: Setup,
    pub(super) hosts: Vec<Host>,
    pub(super) pairs: Vec<Vec<Pair>>,
    pub(super) sessions: usize,
    /// One for the latest process of each host.
    pub(super) owners: Vec<Owner>,
    begun: Instant,
    pub(super) log: Vec<String>,
    pub(super) wrong: BTreeSet<Wrong>,
    /// The samples with either answer, with a required doubt, and with a forbidden one.
    pub(super) samples: [usize; 3],
}

pub(super) fn name(host: usize) -> String {
    format!("n{host}")
}

impl World {
    pub(super) async fn new(seed: u64, setup: Setup) -> World {
        let size = setup.size;
        let mut world = World {
            cluster: Cluster::new(seed),
            folder: tempfile::tempdir().expect("a folder"),
            setup,
            hosts: vec![Host::default(); size],
            pairs: vec![vec![Pair::default(); size]; size],
            sessions: 0,
            owners: Vec::new(),
            begun: Instant::now(),
            log: vec![format!("{setup:?}")],
            wrong: BTreeSet::new(),
            samples: [0; 3],
        };
        for host in 0..size {
            let file = world.file(host);
            let node =
                world.cluster.add(&name(host), |it| setup.configure(it).state_file(file)).await;
            world.owners.push(Owner::new(node));
            world.hosts[host].started = Some(Instant::now());
        }
        world.wait(SETTLE + PERIOD).await;
        world
    }

    pub(super) fn file(&self, host: usize) -> PathBuf {
        self.folder.path().join(name(host))
    }

    pub(super) fn node(&self, host: usize) -> &Node {
        self.cluster.node(&name(host))
    }

    /// A host's agent and its sessions, which share their fate.
    pub(super) fn names(&self, host: usize) -> Vec<String> {
        self.hosts[host].sessions.iter().cloned().chain([name(host)]).collect()
    }

    pub(super) fn peers(&self, host: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.hosts.len()).filter(move |peer| *peer != host)
    }

    pub(super) fn runs(&self, host: usize) -> bool {
        self.hosts[host].started.is_some()
    }

    pub(super) fn is_awake(&self, host: usize) -> bool {
        self.runs(host) && !self.hosts[host].is_frozen
    }

    pub(super) fn is_banned(&self, host: usize) -> bool {
        self.hosts[host].evicted.is_some_and(|at| at.elapsed() < BAN)
    }

    pub(super) fn passes(&self, from: usize, to: usize) -> bool {
        self.pairs[from][to].link == Link::Open
    }

    pub(super) fn is_open(&self, host: usize, peer: usize) -> bool {
        self.passes(host, peer) && self.passes(peer, host)
    }

    pub(super) fn note(&mut self, text: String) {
        self.log.push(format!("{:6.1} {text}", self.begun.elapsed().as_secs_f64()));
    }

    /// Also covers frozen and stopped nodes.
    async fn check_owners(&mut self) {
        for host in 0..self.owners.len() {
            if !self.owners[host].agrees() {
                sleep(TIMER_LAG).await;
                assert!(self.owners[host].agrees(), "the ownership of {host}: {:#?}", self.log);
            }
        }
    }

    pub(super) async fn wait(&mut self, time: Duration) {
        let end = Instant::now() + time;
        while Instant::now() < end {
            let pause = SAMPLE.min(end - Instant::now());
            sleep(pause).await;
            self.observe(pause);
            for host in 0..self.hosts.len() {
                if self.is_awake(host) {
                    self.check(host);
                }
            }
            self.check_owners().await;
        }
    }
}
