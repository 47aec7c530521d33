//! A sharded cache with two replicas of each key, in different zones. Run it in at least two terminals:
//!
//! ```sh
//! cargo run -p headcount --example cache -- NAME ZONE 127.0.0.1:PORT   # one of them on port 7946
//! ```
//!
//! Type `KEY VALUE` to write, `KEY` to read, and Ctrl-D to shut down. The latest write wins, by the writers' clocks.
//! While keys are being copied, a read can miss a value or return an older one.

#![expect(clippy::print_stdout, reason = "it shows the outcome")]

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use headcount::ownership::Change;
use headcount::{Builder, Member, Node, NodeError, Serving};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

const REPLICAS: usize = 2;
const CALL_TIME: Duration = Duration::from_secs(1);
const REPAIR_INTERVAL: Duration = Duration::from_secs(10);
const SHUTDOWN_TIME: Duration = Duration::from_secs(30);

/// Later writes are greater, so copies may arrive in any order and more than once.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Entry {
    written: Duration,
    value: String,
}

#[derive(Clone, Debug)]
pub(crate) struct Cache {
    pub(crate) node: Node,
    entries: Arc<Mutex<BTreeMap<String, Entry>>>,
}

fn is_cache(member: &Member) -> bool {
    member.tags().get("role").is_some_and(|role| role == "cache")
}

impl Cache {
    /// The node gets no keys until its handlers are registered.
    pub(crate) fn configure(builder: Builder) -> Builder {
        builder.tag("role", "cache").serving(Serving::Starting)
    }

    pub(crate) async fn start(node: Node) -> Result<Cache, NodeError> {
        let cache = Cache { node, entries: Arc::default() };
        let (writer, reader) = (cache.clone(), cache.clone());
        cache.node.try_serve("put", move |call| {
            let stored = serde_json::from_slice(&call.body).map(|(key, entry)| {
                writer.keep_latest(key, entry);
                writer.node.assignment(is_cache).id().to_string().into()
            });
            async { stored }
        });
        cache.node.try_serve("get", move |call| {
            let entry =
                serde_json::to_vec(&reader.entries().get(&*String::from_utf8_lossy(&call.body)));
            async { entry.map(Into::into) }
        });
        cache.node.ready().await?;
        cache.node.set_serving(Serving::Serving).await?;
        tokio::spawn(cache.clone().follow_assignment());
        Ok(cache)
    }

    /// Returns whether both replicas have the value. If not, one of them may have it.
    pub(crate) async fn put(&self, key: &str, value: &str) -> bool {
        let written = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let (entry, assignment) =
            (Entry { written, value: value.to_owned() }, self.node.assignment(is_cache));
        self.copy(key, &entry, assignment.replicas(key, REPLICAS)).await.len() == REPLICAS
    }

    pub(crate) async fn get(&self, key: &str) -> Option<String> {
        let assignment = self.node.assignment(is_cache);
        let answers = self
            .node
            .call_all(assignment.replicas(key, REPLICAS), "get", key.to_owned(), CALL_TIME)
            .await;
        let entries =
            answers.values().flatten().filter_map(|it| serde_json::from_slice::<Entry>(it).ok());
        entries.max().map(|entry| entry.value)
    }

    /// Takes no new keys, gives its own away, and lets the running calls finish.
    pub(crate) async fn shut_down(&self) -> Result<(), NodeError> {
        self.node.set_serving(Serving::Draining).await?;
        // Keys that are not given away in time still have their other replica.
        let _ = timeout(SHUTDOWN_TIME, self.repair()).await;
        self.node.leave(Duration::from_secs(3)).await;
        self.node.shutdown().await;
        Ok(())
    }

    async fn follow_assignment(self) {
        let mut changes = self.node.watch_assignment(is_cache);
        loop {
            match timeout(REPAIR_INTERVAL, changes.next()).await {
                Ok(Some(change)) => self.hand_over(&change).await,
                Ok(None) => return, // The node has stopped.
                Err(_) => self.repair().await,
            }
        }
    }

    /// Copies each key to the members that have just become its replicas.
    async fn hand_over(&self, change: &Change) {
        for (key, entry) in self.snapshot() {
            self.copy(&key, &entry, change.new_replicas(&key, REPLICAS)).await;
        }
    }

    /// Copies each key to all its replicas, because a copy can fail and a writer can use an outdated assignment.
    async fn repair(&self) {
        for (key, entry) in self.snapshot() {
            let assignment = self.node.assignment(is_cache);
            let replicas = assignment.replicas(&key, REPLICAS);
            let is_replica =
                replicas.iter().any(|replica| replica.name().as_str() == self.node.name());
            // Members with different assignments could each drop the key because the other has it.
            let is_agreed = self.copy(&key, &entry, replicas).await == [assignment.id(); REPLICAS]
                && self.node.assignment(is_cache).id() == assignment.id();
            let mut entries = self.entries();
            if is_agreed && !is_replica && entries.get(&key) == Some(&entry) {
                entries.remove(&key);
            }
        }
    }

    /// Returns the assignment id of each member that has confirmed the copy.
    async fn copy(&self, key: &str, entry: &Entry, members: Vec<&Member>) -> Vec<u64> {
        let request = serde_json::json!([key, entry]).to_string();
        let answers = self.node.call_all(members, "put", request, CALL_TIME).await;
        answers.values().flatten().filter_map(|id| serde_json::from_slice(id).ok()).collect()
    }

    fn keep_latest(&self, key: String, entry: Entry) {
        let mut entries = self.entries();
        let kept = entries.entry(key).or_default();
        *kept = entry.max(std::mem::take(kept));
    }

    fn snapshot(&self) -> BTreeMap<String, Entry> {
        self.entries().clone()
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<String, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [name, zone, bind] = &arguments[..] else {
        return Err("usage: cache NAME ZONE IP:PORT".into());
    };
    let builder = Node::builder("cache").name(name).zone(zone).bind(bind).seeds(["127.0.0.1:7946"]);
    let cache = Cache::start(Cache::configure(builder).start().await?).await?;
    // Blocking is harmless here, because the node runs on the other threads.
    for line in std::io::stdin().lines() {
        let line = line?;
        match line.split_once(' ') {
            Some((key, value)) => println!("acknowledged: {}", cache.put(key, value).await),
            None => println!("{:?}", cache.get(&line).await),
        }
    }
    Ok(cache.shut_down().await?)
}
