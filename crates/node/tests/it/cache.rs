//! The example `cache` keeps its acknowledged writes through faults.

#[path = "../../examples/cache.rs"]
#[expect(dead_code, reason = "its `main`")]
mod example;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use example::Cache;
use headcount::Node;
use headcount::testing::Cluster;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

/// The first letter is the zone.
const MEMBERS: [&str; 4] = ["a1", "a2", "b1", "b2"];

const FAULTS: [&str; 4] = ["rolling restart", "kill", "stall", "partition"];

/// After each fault this many keys are not written again, so that later writes do not hide a loss.
const KEYS_PER_FAULT: usize = 10;

const KEYS: usize = KEYS_PER_FAULT * FAULTS.len();

/// Enough for a hand-over, a pause and a repair.
const REPAIR_TIME: Duration = Duration::from_secs(45);

#[derive(Default)]
struct Load {
    /// The members that take writes.
    caches: BTreeMap<&'static str, Cache>,
    /// The keys from this one on are written.
    first_key: usize,
    acknowledged: BTreeMap<usize, usize>,
}

struct Site {
    cluster: Cluster,
    load: Arc<Mutex<Load>>,
}

impl Site {
    fn load(&self) -> std::sync::MutexGuard<'_, Load> {
        self.load.lock().expect("no panic")
    }

    async fn start(&mut self, name: &'static str) {
        let node = self.cluster.add(name, |it| Cache::configure(it).zone(&name[..1])).await;
        let cache = Cache::start(node).await.expect("it runs");
        self.load().caches.insert(name, cache);
    }

    /// Makes hand-overs overlap with writes.
    fn slow_down(&self) {
        self.cluster.delay(SECOND / 10, MEMBERS, MEMBERS);
    }

    async fn until_assigned_to(&self, count: usize, observer: &str) {
        self.cluster
            .until(|| self.cluster.node(observer).assignment(|_| true).members().len() == count)
            .await;
    }

    async fn repair(&self) {
        for name in MEMBERS {
            self.until_assigned_to(MEMBERS.len(), name).await;
        }
        sleep(REPAIR_TIME).await;
    }

    async fn inject(&mut self, fault: &str) {
        match fault {
            "rolling restart" => {
                for name in MEMBERS {
                    let cache = self.load().caches.remove(name).expect("it runs");
                    cache.shut_down().await.expect("it runs");
                    self.start(name).await;
                    self.until_assigned_to(MEMBERS.len(), name).await;
                }
            }
            "kill" => {
                self.load().caches.remove("a1");
                self.cluster.kill("a1").await;
                self.until_assigned_to(3, "b1").await;
                sleep(3 * SECOND).await;
                self.start("a1").await;
            }
            "stall" => {
                self.cluster.freeze("b2").await;
                self.until_assigned_to(3, "b1").await;
                sleep(3 * SECOND).await;
                self.cluster.thaw("b2");
            }
            _ => {
                self.cluster.cut(["a1", "b1"], ["a2", "b2"]);
                self.until_assigned_to(2, "a1").await;
                sleep(10 * SECOND).await;
                self.cluster.heal();
                self.slow_down();
            }
        }
    }
}

/// Writes rising numbers to the keys in turn, through all members.
async fn write(load: Arc<Mutex<Load>>) {
    for number in 0.. {
        let (cache, key) = {
            let load = load.lock().expect("no panic");
            let keys = KEYS - load.first_key;
            let Some(offset) = usize::checked_rem(number, keys) else { return };
            let cache = load.caches.values().cycle().nth(number % 7).expect("one runs");
            (cache.clone(), load.first_key + offset)
        };
        let load = Arc::clone(&load);
        tokio::spawn(async move {
            if cache.put(&key.to_string(), &number.to_string()).await {
                let acknowledged = &mut load.lock().expect("no panic").acknowledged;
                acknowledged
                    .entry(key)
                    .and_modify(|last| *last = number.max(*last))
                    .or_insert(number);
            }
        });
        sleep(SECOND / 4).await;
    }
}

/// The number that a member holds itself.
async fn held(node: &Node, key: usize) -> Option<usize> {
    let entry = node.call(node.name(), "get", key.to_string()).await.expect("it runs");
    serde_json::from_slice::<serde_json::Value>(&entry).expect("JSON")["entry"]["value"]
        .as_str()?
        .parse()
        .ok()
}

#[tokio::test(start_paused = true)]
async fn both_replicas_hold_each_acknowledged_write_after_every_kind_of_fault() {
    let mut site = Site { cluster: Cluster::new(0), load: Arc::default() };
    for name in MEMBERS {
        site.start(name).await;
    }
    site.slow_down();
    tokio::spawn(write(Arc::clone(&site.load)));
    site.repair().await;
    for fault in FAULTS {
        site.inject(fault).await;
        site.load().first_key += KEYS_PER_FAULT;
        site.repair().await;

        let (settled, acknowledged) = {
            let load = site.load();
            (load.first_key, load.acknowledged.clone())
        };
        let assignment = site.cluster.node("a1").assignment(|_| true);
        for key in 0..settled {
            let replicas = assignment.replicas(key.to_string(), 2);
            assert_ne!(replicas[0].zone(), replicas[1].zone());
            for node in site.cluster.nodes() {
                let held = held(node, key).await;
                match replicas.iter().any(|replica| replica.name().as_str() == node.name()) {
                    true => assert!(
                        held >= Some(acknowledged[&key]),
                        "{fault}: key {key} at {}",
                        node.name()
                    ),
                    false => assert_eq!(held, None, "{fault}: key {key} stays at {}", node.name()),
                }
            }
        }
    }
    let reader = site.load().caches["a1"].clone();
    assert!(reader.put("key", "value").await);
    assert_eq!(reader.get("key").await.as_deref(), Some("value"));
}

/// Six members in three zones, with round trips of 250 ms between the zones.
struct Regions {
    cluster: Cluster,
    caches: BTreeMap<&'static str, Cache>,
}

impl Regions {
    const NAMES: [&str; 6] = ["a1", "b1", "c1", "a2", "b2", "c2"];

    /// The value of each key is its number, followed by spaces.
    async fn with_keys(keys: usize, padding_bytes: usize) -> Regions {
        let mut regions = Regions { cluster: Cluster::new(1), caches: BTreeMap::new() };
        for name in Regions::NAMES {
            regions.start(name).await;
        }
        regions.until_all_have_keys().await;
        let writer = &regions.caches["a1"];
        for key in 0..keys {
            assert!(
                writer.put(&key.to_string(), &format!("{key}{}", " ".repeat(padding_bytes))).await
            );
        }
        for from in Regions::NAMES {
            let others = Regions::NAMES.into_iter().filter(|to| to[..1] != from[..1]);
            regions.cluster.delay(SECOND / 8, [from], others);
        }
        regions
    }

    async fn start(&mut self, name: &'static str) {
        let node = self.cluster.add(name, |it| Cache::configure(it).zone(&name[..1])).await;
        self.caches.insert(name, Cache::start(node).await.expect("it runs"));
    }

    async fn until_all_have_keys(&self) {
        self.cluster.agreement().await;
        self.cluster.until(|| self.caches.values().all(Cache::has_keys)).await;
    }

    /// The number of keys whose values a member can read.
    async fn readable(&self, reader: &str, keys: usize) -> usize {
        let mut readable = 0;
        for first in (0..keys).step_by(100) {
            let mut reads = JoinSet::new();
            for key in (first..keys.min(first + 100)).map(|key| key.to_string()) {
                let cache = self.caches[reader].clone();
                reads
                    .spawn(async move { cache.get(&key).await.is_some_and(|it| it.trim() == key) });
            }
            readable += reads.join_all().await.into_iter().filter(|it| *it).count();
        }
        readable
    }
}

#[cfg(feature = "system-tests")]
#[tokio::test(start_paused = true)]
async fn a_rolling_restart_across_regions_loses_no_key() {
    let (mut regions, start) = (Regions::with_keys(3_000, 0).await, Instant::now());
    for name in Regions::NAMES {
        regions.caches[name].shut_down().await.expect("it runs");
        regions.start(name).await;
        regions.cluster.until(|| regions.caches[name].has_keys()).await;
    }
    // One round trip for each key would take 25 minutes.
    assert!(start.elapsed() < SECOND * 120, "{:?}", start.elapsed());
    assert_eq!(regions.readable("a1", 3_000).await, 3_000);
}

#[tokio::test(start_paused = true)]
async fn a_member_has_its_keys_only_after_the_last_batch_and_reads_skip_it_until_then() {
    // Two values fill a batch.
    let mut regions = Regions::with_keys(24, 130 << 10).await;
    regions.cluster.kill("a1").await;
    regions.start("a1").await;
    let restarted = &regions.caches["a1"];
    regions.cluster.until(|| restarted.node.assignment(|_| true).members().len() == 6).await;
    assert!(!restarted.has_keys());
    let assignment = restarted.node.assignment(|_| true);
    let is_own = |key: &usize| {
        assignment.replicas(key.to_string(), 2).iter().any(|it| it.name().as_str() == "a1")
    };
    let own: Vec<usize> = (0..24).filter(is_own).collect();
    // The restarted member's own answer arrives first.
    assert!(restarted.get(&own[0].to_string()).await.is_some());

    regions.cluster.until(|| restarted.has_keys()).await;
    for key in own {
        let answer = restarted.node.call("a1", "get", key.to_string()).await.expect("it runs");
        assert!(answer.len() > 130 << 10, "key {key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_replica_does_not_delay_reads() {
    let mut regions = Regions::with_keys(50, 0).await;
    regions.cluster.freeze("b1").await;
    let start = Instant::now();
    assert_eq!(regions.readable("a1", 50).await, 50);
    assert!(start.elapsed() < SECOND * 3 / 4, "{:?}", start.elapsed());
}
