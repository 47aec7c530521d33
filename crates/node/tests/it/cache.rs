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
use tokio::time::sleep;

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

    /// Makes a hand-over take longer than failure detection.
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
    serde_json::from_slice::<serde_json::Value>(&entry).expect("JSON")["value"]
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
