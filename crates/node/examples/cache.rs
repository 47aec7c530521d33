//! A sharded cache with two replicas of each key, in different zones. Run it in at least two
//! terminals:
//!
//! ```sh
//! cargo run -p headcount --example cache -- NAME ZONE 127.0.0.1:PORT   # one of them on port 7946
//! ```
//!
//! Type `KEY VALUE` to write, and `KEY` to read. Ctrl-D, Ctrl-C and SIGTERM shut the member down.
//! The latest write wins, by the writers' clocks. In a rolling restart, stop the next member only
//! when the restarted one has printed that it has its keys.
//!
//! On several hosts, give each member the same `HEADCOUNT_TICKET`, with one DNS name as the seed:
//!
//! ```sh
//! export HEADCOUNT_TICKET=$(headcount ticket --new --cluster cache --seed cache.internal:7946)
//! ```
//!
//! The name must list all instances, also those that are not ready. An instance that finds only
//! itself starts a cluster.
//!
//! These rules keep each key on its replicas:
//!
//! - **Hand over** each key to `change.new_replicas(key, 2)`, for each change from
//!   `watch_assignment`. The new replicas include a member that has restarted, or has dropped out
//!   and returned. Send batches, or each key costs a round trip.
//! - **Mark the last batch**, and send it to every member, even if it is empty. A member has its
//!   keys once it has received the last batch of every other member, for the current assignment.
//! - **In a rolling restart, wait until the restarted member has its keys.** `catching_up` does not
//!   know about your data.
//! - **Skip a replica that does not have its keys yet** when you read.
//! - **Repair periodically**, by copying each key to all its replicas. A hand-over alone is not
//!   enough: a copy can fail, and a write from a node with an outdated assignment can arrive after
//!   the hand-over.
//! - **Give each value a version**, so that a late copy does not replace a later write.
//! - **To shut down**, drain, repair once more, and then leave.

#![expect(clippy::print_stdout, reason = "it shows the outcome")]

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{env, io, thread};

use headcount::ownership::Assignment;
use headcount::{Builder, Member, Name, Node, NodeError, Serving};
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const REPLICAS: usize = 2;
const CALL_TIME: Duration = Duration::from_secs(1);
const BATCH_BYTES: usize = 256 << 10;
const BATCH_TIME: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const REPAIR_INTERVAL: Duration = Duration::from_secs(10);
const SHUTDOWN_TIME: Duration = Duration::from_secs(30);

/// Later writes are greater, so copies may arrive in any order and more than once.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Entry {
    written: Duration,
    value: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Batch {
    entries: Vec<(String, Entry)>,
    /// Set in the last batch of a hand-over.
    completes: Option<HandOver>,
}

/// Identifies a hand-over, so that an outdated one, or one to an earlier process, does not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct HandOver {
    assignment_id: u64,
    receiver_generation: u64,
}

impl HandOver {
    fn new(assignment: &Assignment, receiver: &Member) -> HandOver {
        HandOver { assignment_id: assignment.id(), receiver_generation: receiver.life().generation }
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Lookup {
    entry: Option<Entry>,
    has_keys: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Cache {
    pub(crate) node: Node,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    entries: BTreeMap<String, Entry>,
    /// The last complete hand-over from each member.
    received: BTreeMap<Name, HandOver>,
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
        let cache = Cache { node, state: Arc::default() };
        let (writer, reader) = (cache.clone(), cache.clone());
        cache.node.try_serve("put", move |call| {
            let stored = serde_json::from_slice(&call.body).map(|batch| {
                writer.store(call.caller, batch);
                writer.node.assignment(is_cache).id().to_string().into()
            });
            async { stored }
        });
        cache.node.try_serve("get", move |call| {
            let has_keys = reader.has_keys();
            let entry = reader.state().entries.get(&*String::from_utf8_lossy(&call.body)).cloned();
            async move { serde_json::to_vec(&Lookup { entry, has_keys }).map(Into::into) }
        });
        cache.node.ready().await?;
        cache.node.set_serving(Serving::Serving).await?;
        tokio::spawn(cache.clone().follow_assignment());
        Ok(cache)
    }

    /// Whether every other member has handed over the keys of which this member is a replica.
    pub(crate) fn has_keys(&self) -> bool {
        let assignment = self.node.assignment(is_cache);
        let Some(own) = assignment.members().find(|it| self.is_own(it)) else { return false };
        let expected = HandOver::new(&assignment, own);
        let state = self.state();
        assignment
            .members()
            .all(|it| self.is_own(it) || state.received.get(it.name()) == Some(&expected))
    }

    /// Returns whether both replicas have the value. If not, one of them may have it.
    pub(crate) async fn put(&self, key: &str, value: &str) -> bool {
        let written = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let entries = vec![(key.to_owned(), Entry { written, value: value.to_owned() })];
        let request = serde_json::json!(Batch { entries, completes: None }).to_string();
        let assignment = self.node.assignment(is_cache);
        let replicas = assignment.replicas(key, REPLICAS);
        let answers = self.node.call_all(replicas, "put", request, CALL_TIME).await;
        answers.values().flatten().count() == REPLICAS
    }

    /// Returns at the first answer of a replica that has its keys. Without one, returns the latest
    /// value of any replica.
    pub(crate) async fn get(&self, key: &str) -> Option<String> {
        let assignment = self.node.assignment(is_cache);
        let replicas = assignment.replicas(key, REPLICAS);
        let mut answers = self.node.call_each(replicas, "get", key.to_owned(), CALL_TIME);
        let mut latest = None;
        while let Some((name, answer)) = answers.next().await {
            let lookup = answer.ok().and_then(|it| serde_json::from_slice::<Lookup>(&it).ok());
            let Some(Lookup { entry, has_keys }) = lookup else { continue };
            latest = latest.max(entry);
            // A member that is recovering from a failure may not know yet that it has missed
            // writes.
            if has_keys && self.node.member(name.as_str()).is_some_and(|it| it.is_serving()) {
                break;
            }
        }
        latest.map(|entry| entry.value)
    }

    /// Takes no new keys, gives its own away, and lets the running calls finish.
    pub(crate) async fn shut_down(&self) -> Result<(), NodeError> {
        self.node.set_serving(Serving::Draining).await?;
        let give_away = async {
            // The assignment lags behind the change by a moment.
            while self.node.assignment(is_cache).members().any(|it| self.is_own(it)) {
                sleep(POLL_INTERVAL).await;
            }
            self.repair().await
        };
        // Keys that are not given away in time still have their other replica.
        let _ = timeout(SHUTDOWN_TIME, give_away).await;
        self.node.leave(Duration::from_secs(3)).await;
        self.node.shutdown().await;
        Ok(())
    }

    async fn follow_assignment(self) {
        let mut changes = self.node.watch_assignment(is_cache);
        let mut is_complete = true;
        loop {
            is_complete = match timeout(REPAIR_INTERVAL, changes.next()).await {
                Ok(None) => return, // The node has stopped.
                // Copying only to the new replicas is enough if the old ones have their keys.
                Ok(Some(change)) if is_complete => {
                    let new_replicas = |key: &str| change.new_replicas(key, REPLICAS);
                    self.hand_over(&change.new, new_replicas).await.is_empty()
                }
                _ => self.repair().await,
            };
        }
    }

    /// Copies each key to all its replicas, because a copy can fail and a writer can use an
    /// outdated assignment. Then drops the keys that belong to other members. Returns whether all
    /// members have confirmed their copies.
    async fn repair(&self) -> bool {
        let assignment = self.node.assignment(is_cache);
        let copied = self.state().entries.clone();
        let unconfirmed =
            self.hand_over(&assignment, |key| assignment.replicas(key, REPLICAS)).await;
        // Members with different assignments could each drop a key because the other has it.
        let is_current = self.node.assignment(is_cache).id() == assignment.id();
        let is_elsewhere = |key: &str| {
            let replicas = assignment.replicas(key, REPLICAS);
            replicas.len() == REPLICAS
                && replicas.iter().all(|it| !self.is_own(it) && !unconfirmed.contains(it.name()))
        };
        self.state().entries.retain(|key, entry| {
            !(is_current && is_elsewhere(key) && copied.get(key) == Some(entry))
        });
        unconfirmed.is_empty()
    }

    /// Copies each key to its `receivers`, in batches. A member without keys to receive gets an
    /// empty batch, so that it does not wait for any. Returns the members that have not confirmed
    /// all batches, or have another assignment.
    async fn hand_over<'a>(
        &self,
        assignment: &Assignment,
        receivers: impl Fn(&str) -> Vec<&'a Member>,
    ) -> BTreeSet<Name> {
        let mut shares: BTreeMap<&Name, Vec<(String, Entry)>> = BTreeMap::new();
        for (key, entry) in &self.state().entries {
            for receiver in receivers(key) {
                shares.entry(receiver.name()).or_default().push((key.clone(), entry.clone()));
            }
        }
        let mut transfers = JoinSet::new();
        for member in assignment.members().filter(|it| !self.is_own(it)) {
            let share = shares.remove(member.name()).unwrap_or_default();
            let cache = self.clone();
            let name = member.name().clone();
            let id = HandOver::new(assignment, member);
            transfers.spawn(async move { (!cache.send(&name, share, id).await).then_some(name) });
        }
        transfers.join_all().await.into_iter().flatten().collect()
    }

    /// Returns whether the member has confirmed all entries, and has the same assignment.
    async fn send(&self, member: &Name, entries: Vec<(String, Entry)>, id: HandOver) -> bool {
        let mut entries = entries.into_iter().peekable();
        let mut is_agreed = true;
        loop {
            let mut batch = Batch::default();
            let mut bytes = 0;
            while let Some(entry) = entries.next_if(|_| bytes < BATCH_BYTES) {
                bytes += serde_json::json!(entry).to_string().len();
                batch.entries.push(entry);
            }
            batch.completes = entries.peek().is_none().then_some(id);
            let request = serde_json::json!(batch).to_string();
            let answer =
                self.node.try_call_within(member.as_str(), "put", request, BATCH_TIME).await;
            let Ok(assignment_id) = answer else { return false };
            is_agreed &= assignment_id == id.assignment_id.to_string();
            if batch.completes.is_some() {
                return is_agreed;
            }
        }
    }

    fn store(&self, sender: Option<Name>, batch: Batch) {
        let mut state = self.state();
        for (key, entry) in batch.entries {
            let kept = state.entries.entry(key).or_default();
            *kept = entry.max(std::mem::take(kept));
        }
        state.received.extend(sender.zip(batch.completes));
    }

    fn is_own(&self, member: &Member) -> bool {
        member.name().as_str() == self.node.name()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs the commands of the standard input, until its end.
async fn run_commands(cache: &Cache) -> io::Result<()> {
    // A read cannot be cancelled, so on one of tokio's threads it would hold up the exit.
    let (sender, mut lines) = mpsc::channel(1);
    thread::spawn(move || io::stdin().lines().try_for_each(|line| sender.blocking_send(line)));
    while let Some(line) = lines.recv().await.transpose()? {
        match line.split_once(' ') {
            Some((key, value)) => println!("acknowledged: {}", cache.put(key, value).await),
            None => println!("{:?}", cache.get(&line).await),
        }
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [name, zone, bind] = &arguments[..] else {
        return Err("usage: cache NAME ZONE IP:PORT".into());
    };
    let builder = match env::var("HEADCOUNT_TICKET") {
        Ok(ticket) => Node::builder("cache").ticket(ticket).bootstrap_expect(1),
        Err(_) => Node::builder("cache").seeds(["127.0.0.1:7946"]),
    };
    let node = Cache::configure(builder).name(name).zone(zone).bind(bind).start().await?;
    let cache = Cache::start(node).await?;
    // Until the node has joined, it has no keys to give away, so a signal may simply end it.
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;

    let starting = cache.clone();
    tokio::spawn(async move {
        while !starting.has_keys() {
            sleep(POLL_INTERVAL).await;
        }
        println!("{} has its keys", starting.node.name());
    });
    let result = tokio::select! {
        result = run_commands(&cache) => result,
        _ = terminate.recv() => Ok(()),
        _ = interrupt.recv() => Ok(()),
    };

    // Also after an error, or the peers would see a crash.
    cache.shut_down().await?;
    Ok(result?)
}
