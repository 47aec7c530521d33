//! Voters in one process, and a network between them that fails on demand.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use headcount_arbiter::{Client, Network, StartError, Voter, Voters};
use tempfile::TempDir;
use tokio::time::sleep;

use crate::suite::LEASE;

/// The limit of calls between nodes.
const REQUEST_BYTES_MAX: usize = 4 << 20;

/// Calls take 1 ms in each direction, unless a test delays them.
#[derive(Clone)]
pub(crate) struct Link {
    from: String,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Default)]
struct Shared {
    running: BTreeMap<String, Voter<Link>>,
    /// Nothing reaches these, and nothing they send arrives.
    cut: BTreeSet<String>,
    /// No other voter reaches these. Clients do.
    apart: BTreeSet<String>,
    delay: Duration,
    /// Every so many messages one gets lost.
    lossy: Option<u64>,
    messages: u64,
    /// The number of calls, by their sender.
    calls: BTreeMap<String, usize>,
    /// The time that one byte of a request takes.
    byte_time: Duration,
    /// The voters cannot read the parts of a snapshot.
    refuses_parts: bool,
}

impl Link {
    /// One message. A lost one is never answered.
    async fn carry(&self, to: &str) -> io::Result<Voter<Link>> {
        let delay = self.shared.lock().unwrap().delay.max(Duration::from_millis(1));
        sleep(delay).await;
        let found = {
            let mut shared = self.shared.lock().unwrap();
            shared.messages += 1;
            let lost = shared.lossy.is_some_and(|every| shared.messages.is_multiple_of(every));
            let ends = [to, &self.from];
            let voters = shared.running.contains_key(&self.from);
            let cut = ends
                .iter()
                .any(|name| shared.cut.contains(*name) || voters && shared.apart.contains(*name));
            (!lost && !cut).then(|| shared.running.get(to).cloned())
        };
        match found {
            Some(voter) => voter.ok_or_else(|| io::ErrorKind::ConnectionRefused.into()),
            None => std::future::pending().await,
        }
    }
}

impl Network for Link {
    async fn call(&self, voter: &str, request: Vec<u8>) -> io::Result<Vec<u8>> {
        if request.len() > REQUEST_BYTES_MAX {
            return Err(io::Error::other("the request is too large"));
        }
        *self.shared.lock().unwrap().calls.entry(self.from.clone()).or_default() += 1;
        let Shared { byte_time, refuses_parts, .. } = *self.shared.lock().unwrap();
        if !byte_time.is_zero() {
            sleep(byte_time * request.len() as u32).await;
        }
        let is_unknown =
            refuses_parts && String::from_utf8_lossy(&request).contains("SnapshotPart");
        let request = if is_unknown { Vec::new() } else { request };
        let answer = self.carry(voter).await?.answer(&request).await;
        self.carry(voter).await?;
        Ok(answer)
    }
}

pub(crate) struct Cluster {
    pub(crate) voters: Voters,
    disks: BTreeMap<String, TempDir>,
    shared: Arc<Mutex<Shared>>,
}

impl Cluster {
    /// Starts all voters, and waits until a new log grants seats.
    pub(crate) async fn start(names: &[&str]) -> Cluster {
        let cluster = Cluster::begin(names).await;
        cluster.leader().await;
        sleep(LEASE * 2).await;
        cluster
    }

    /// Starts all voters.
    pub(crate) async fn begin(names: &[&str]) -> Cluster {
        let disks = names.iter().map(|name| ((*name).to_owned(), tempfile::tempdir().unwrap()));
        let cluster = Cluster {
            voters: Voters::new(names.iter().copied()).unwrap(),
            disks: disks.collect(),
            shared: Arc::default(),
        };
        for name in names {
            cluster.restart(name).await;
        }
        cluster
    }

    pub(crate) fn link(&self, from: &str) -> Link {
        Link { from: from.to_owned(), shared: self.shared.clone() }
    }

    pub(crate) fn client(&self, name: &str) -> Client<Link> {
        Client::new(self.voters.clone(), self.link(name))
    }

    /// `None` while it does not run.
    pub(crate) fn voter(&self, name: &str) -> Option<Voter<Link>> {
        self.shared.lock().unwrap().running.get(name).cloned()
    }

    /// Kills a voter.
    pub(crate) fn kill(&self, name: &str) {
        self.shared.lock().unwrap().running.remove(name);
    }

    /// Starts a voter from its disk, after killing it if it runs.
    pub(crate) async fn restart(&self, name: &str) {
        self.kill(name);
        let voter = loop {
            let (voters, disk) = (self.voters.clone(), self.disks[name].path());
            match Voter::start(name, voters, disk, self.link(name)).await {
                // The last one still uses the file.
                Err(StartError::File { .. }) => sleep(Duration::from_millis(10)).await,
                started => break started.unwrap(),
            }
        };
        self.shared.lock().unwrap().running.insert(name.to_owned(), voter);
    }

    /// Kills a voter and wipes its disk.
    pub(crate) fn lose(&self, name: &str) {
        self.kill(name);
        std::fs::remove_file(self.disks[name].path().join("arbiter.redb")).unwrap();
    }

    pub(crate) fn cut(&self, name: &str) {
        self.shared.lock().unwrap().cut.insert(name.to_owned());
    }

    pub(crate) fn set_apart(&self, name: &str) {
        self.shared.lock().unwrap().apart.insert(name.to_owned());
    }

    /// Ends all faults of the network.
    pub(crate) fn heal(&self) {
        let mut shared = self.shared.lock().unwrap();
        shared.cut.clear();
        shared.apart.clear();
        shared.lossy = None;
    }

    /// Messages take this long from now on, in each direction.
    pub(crate) fn delay(&self, delay: Duration) {
        self.shared.lock().unwrap().delay = delay;
    }

    pub(crate) fn calls_from(&self, name: &str) -> usize {
        self.shared.lock().unwrap().calls[name]
    }

    pub(crate) fn limit_rate(&self, bytes_per_s: u32) {
        self.shared.lock().unwrap().byte_time = Duration::from_secs(1) / bytes_per_s;
    }

    pub(crate) fn refuse_snapshot_parts(&self, refuses: bool) {
        self.shared.lock().unwrap().refuses_parts = refuses;
    }

    pub(crate) fn lose_one_in(&self, messages: u64) {
        self.shared.lock().unwrap().lossy = Some(messages);
    }

    /// The next voter that most voters follow.
    pub(crate) async fn leader_after(&self, last: &str) -> String {
        loop {
            let leader = self.leader().await;
            if leader != last {
                return leader;
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// The voter that most voters follow.
    pub(crate) async fn leader(&self) -> String {
        loop {
            let mut followers = BTreeMap::new();
            for voter in self.shared.lock().unwrap().running.values() {
                *followers.entry(voter.leader()).or_insert(0) += 1;
            }
            let found = followers.into_iter().find(|(_, n)| *n > self.disks.len() / 2);
            if let Some((Some(leader), _)) = found {
                return leader;
            }
            sleep(Duration::from_millis(10)).await;
        }
    }
}
