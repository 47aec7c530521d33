//! Random histories of writes to a shared map, cuts, slow links, rolling restarts and full stops.
//! Every host has a state file, and remembers only a few hundred deletions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headcount::internal::{BuilderInternals, StoreInternals};
use headcount::store::SharedMap;
use headcount::testing::Cluster;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;
use tokio::time::{Instant, sleep, timeout};

use super::horizons::{SHARED_BYTES, forget_deletions};
use super::{AGENT_LEAVE, SECOND, SETTLE, address, crash};
use crate::histories::in_virtual_time;

const HOSTS: [&str; 4] = ["a", "b", "c", "d"];
const KEYS: [&str; 5] = ["p", "q", "r", "s", "t"];

/// A node saves its own write within this time.
const SAVED_AFTER: Duration = Duration::from_millis(1_100);

/// A node that is catching up saves what it receives within this time.
const COPY_SAVED_AFTER: Duration = Duration::from_secs(15);

#[derive(Debug)]
struct Write {
    host: &'static str,
    at: Instant,
    value: Option<String>,
    confirmation: Confirmation,
    /// The hosts that were killed, perhaps before they had saved the write.
    killed: BTreeSet<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Confirmation {
    None,
    AtPeer,
    InFile,
}

impl Write {
    fn must_hold(&self) -> bool {
        !self.killed.contains(self.host)
            || self.confirmation == Confirmation::InFile
            || self.confirmation == Confirmation::AtPeer && self.killed.len() == 1
    }
}

struct World {
    rng: Xoshiro256PlusPlus,
    cluster: Cluster,
    folder: TempDir,
    hosts: Vec<&'static str>,
    has_kills: bool,
    writes: BTreeMap<&'static str, Vec<Write>>,
}

impl World {
    fn map(&self, host: &str) -> SharedMap {
        self.cluster.node(host).store().map("m", None)
    }

    async fn start(&mut self, host: &str) {
        let seeds = (1..=self.hosts.len() as u8).map(address);
        let file = self.folder.path().join(host);
        self.cluster
            .add(host, |it| it.seeds(seeds).state_file(file).shared_bytes(SHARED_BYTES))
            .await;
    }

    async fn leave(&mut self, host: &str) {
        self.cluster.node(host).leave(AGENT_LEAVE).await;
        self.cluster.kill(host).await;
    }

    async fn stop(&mut self, host: &'static str) {
        if !(self.has_kills && self.rng.random_bool(0.6)) {
            return self.leave(host).await;
        }

        crash(&mut self.cluster, self.folder.path(), host).await;
        for write in self.writes.values_mut().flatten() {
            if write.at.elapsed() < if write.host == host { SAVED_AFTER } else { COPY_SAVED_AFTER }
            {
                write.killed.insert(host);
            }
        }
    }

    /// Writes or deletes some entries through running hosts.
    async fn write(&mut self) {
        let runs = |host: &&str| self.cluster.node(host).condition().running;
        let running = Vec::from_iter(self.hosts.iter().copied().filter(runs));
        for _ in 0..self.rng.random_range(0..3) {
            let Some(&host) = running.choose(&mut self.rng) else { return };
            let key = KEYS[self.rng.random_range(0..KEYS.len())];
            let number = self.writes.values().flatten().count();
            // The longer values do not fit into a datagram.
            let padding = " ".repeat([0, 5_000][self.rng.random_range(0..2)]);
            let value = self.rng.random_bool(0.7).then(|| number.to_string());
            let (map, at) = (self.map(host), Instant::now());
            map.update(key, |_| Some(format!("{}{padding}", value.as_ref()?).into()))
                .expect("it fits");

            let is_alone = self.cluster.node(host).members().live_len() == 1;
            let waits = self.rng.random_bool(0.6);
            let confirmation = match waits && map.delivered(SECOND).await.is_ok() {
                true if is_alone => Confirmation::InFile,
                true => Confirmation::AtPeer,
                false => Confirmation::None,
            };
            let write = Write { host, at, value, confirmation, killed: BTreeSet::new() };
            self.writes.entry(key).or_default().push(write);
            // Writes in the same millisecond have no order.
            sleep(Duration::from_millis(2)).await;
        }
    }

    async fn write_and_wait(&mut self) {
        self.write().await;
        let longest = [0, 0, 1, 8][self.rng.random_range(0..4)];
        sleep((SECOND * longest).mul_f64(self.rng.random())).await;
    }

    fn shuffled(&mut self) -> Vec<&'static str> {
        let mut hosts = self.hosts.clone();
        hosts.shuffle(&mut self.rng);
        hosts
    }

    async fn step(&mut self) {
        let hosts = self.shuffled();
        let (one, other) = hosts.split_at(self.rng.random_range(1..=hosts.len()));
        match self.rng.random_range(0..10) {
            7..10 if !other.is_empty() => self.outdate_files(one, other).await,
            0 => self.cluster.cut(one, other),
            1 => self.cluster.delay(SECOND / self.rng.random_range(4..50), one, &hosts),
            2 => self.cluster.heal(),
            3 | 4 => {
                for host in hosts {
                    self.stop(host).await;
                    self.start(host).await;
                    let node = self.cluster.node(host);
                    // Behind a cut, a deploy stops here.
                    if timeout(SETTLE, self.cluster.until(|| node.is_ready_with_data()))
                        .await
                        .is_err()
                    {
                        break;
                    }
                    self.write().await;
                }
            }
            _ => {
                for host in hosts {
                    self.stop(host).await;
                    self.write_and_wait().await;
                }
                for host in self.shuffled() {
                    self.start(host).await;
                    self.write_and_wait().await;
                }
            }
        }
        self.write_and_wait().await;
    }

    /// The hosts `away` miss deletions, which the others then forget. Then they return.
    async fn outdate_files(&mut self, staying: &[&'static str], away: &[&'static str]) {
        // A running member that misses a forgotten deletion brings the entry back.
        self.cluster.heal();
        self.cluster.agreement().await;
        sleep(SETTLE).await;
        for host in away {
            self.leave(host).await;
        }
        for _ in 0..3 {
            self.write().await;
        }
        sleep(SETTLE).await;
        forget_deletions(self.cluster.node(staying[0]));
        sleep(SETTLE).await;

        let (mut first, mut then) = (away, &[][..]);
        let mut pause = Duration::ZERO;
        let all = self.shuffled();
        match self.rng.random_range(0..4) {
            // Their network comes up late.
            0 => {
                self.cluster.cut(away, &all);
                pause = SECOND * 7;
            }
            // All hosts start together, or an old one starts first.
            case @ (1 | 2) => {
                for host in staying {
                    self.leave(host).await;
                }
                let others = Vec::from_iter(staying.iter().chain(&away[1..]).copied());
                if case == 1 {
                    first = &all;
                } else {
                    self.start(away[0]).await;
                    sleep(SECOND * 12).await;
                    for host in others {
                        self.start(host).await;
                    }
                    first = &[];
                }
            }
            // The others crash during the catch-up.
            _ => {
                self.cluster.delay(SECOND / 20, away, staying);
                pause = SECOND.mul_f64(self.rng.random());
                then = staying;
            }
        }
        for host in first {
            self.start(host).await;
        }
        sleep(pause).await;
        for host in then {
            crash(&mut self.cluster, self.folder.path(), host).await;
        }
        for host in then {
            self.start(host).await;
        }
        self.cluster.heal();
        sleep(SETTLE).await;
    }

    /// Each entry must have the last write that must hold, or a later one.
    fn check(&self, host: &str) {
        for (key, writes) in &self.writes {
            let found = self.map(host).get(key);
            let found = found.as_deref().map(|value| str::from_utf8(value).expect("text").trim());
            let last = writes.iter().rposition(Write::must_hold);
            let is_allowed = last.is_none() && found.is_none()
                || writes[last.unwrap_or(0)..].iter().any(|write| write.value.as_deref() == found);
            assert!(is_allowed, "{host} has {key} = {found:?} after {writes:#?}");
        }
    }
}

async fn history(seed: u64) {
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut world = World {
        cluster: Cluster::new(seed),
        folder: tempfile::tempdir().expect("a folder"),
        hosts: HOSTS[..rng.random_range(1..=HOSTS.len())].to_vec(),
        has_kills: seed % 2 == 1,
        writes: BTreeMap::new(),
        rng,
    };
    for host in world.hosts.clone() {
        world.start(host).await;
    }
    for _ in 0..6 {
        world.step().await;
    }

    world.cluster.heal();
    world.cluster.agreement().await;
    sleep(SETTLE).await;
    let first = world.map(HOSTS[0]).entries();
    for host in &world.hosts {
        world.check(host);
        assert!(world.map(host).entries() == first, "{host} differs");
        assert!(world.cluster.node(host).store().is_synchronized(), "{host}");
    }
}

#[test]
fn confirmed_writes_hold_in_random_histories() {
    for seed in headcount_tiers::seeds(0..20, 500) {
        let outcome = std::panic::catch_unwind(|| in_virtual_time(history(seed)));
        assert!(
            outcome.is_ok(),
            "replay with: HEADCOUNT_TEST_SEED={seed} cargo test -p headcount --test it confirmed_writes_hold"
        );
    }
}
