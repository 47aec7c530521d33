//! A balancer and all watchers of a node show its member list, whatever changes during cuts and
//! stalls.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use headcount::store::ServingChange;
use headcount::testing::Cluster;
use headcount::{Event, Member, Name, Node, Serving};
use headcount_tower::{Damping, ServingMembers};
use tokio::time::sleep;
use tower::discover::Change;

const NAMES: [&str; 6] = ["n0", "n1", "n2", "n3", "n4", "n5"];
const SECOND: Duration = Duration::from_secs(1);

/// What a reader is to know of a member. `None` if the reader omits the member.
type Describe = fn(&Member) -> Option<String>;
type Shown = BTreeMap<Name, String>;

/// What one reader has been told. Each reader has its own task, so that a missing wake-up is
/// noticed.
#[derive(Clone)]
struct Mirror {
    reader: &'static str,
    node: Node,
    describe: Describe,
    shown: Arc<Mutex<Shown>>,
}

impl Mirror {
    fn describe_all<'a>(&self, members: impl IntoIterator<Item = &'a Member>) -> Shown {
        members
            .into_iter()
            .filter_map(|it| Some((it.name().clone(), (self.describe)(it)?)))
            .collect()
    }

    fn replace<'a>(&self, members: impl IntoIterator<Item = &'a Member>) {
        *self.shown.lock().expect("no reader has panicked") = self.describe_all(members);
    }

    fn set(&self, name: &Name, text: Option<String>) {
        let mut shown = self.shown.lock().expect("no reader has panicked");
        shown.remove(name);
        shown.extend(text.map(|text| (name.clone(), text)));
    }

    fn difference(&self) -> Option<String> {
        let (listed, shown) = (
            self.describe_all(&self.node.members()),
            self.shown.lock().expect("no reader has panicked"),
        );
        (listed != *shown)
            .then(|| format!("{} at {}: {shown:?}, not {listed:?}", self.reader, self.node.name()))
    }
}

fn everything(member: &Member) -> Option<String> {
    let attributes = (member.address(), member.tags(), member.zone(), member.serving());
    Some(format!(
        "{:?}",
        (member.status(), member.is_serving(), member.is_live().then_some(attributes))
    ))
}

fn endpoint(member: &Member) -> Option<String> {
    member.is_serving().then(|| format!("{} {:?}", member.address(), member.tags()))
}

fn placement(member: &Member) -> Option<String> {
    (member.is_live() && member.serving() == Serving::Serving).then(|| member.zone().to_owned())
}

fn follow(node: &Node) -> Vec<Mirror> {
    let mut mirrors = Vec::new();
    let mut add = |reader, describe: Describe| {
        let mirror = Mirror { reader, node: node.clone(), describe, shown: Arc::default() };
        mirrors.push(mirror.clone());
        mirror
    };
    let (mut events, mirror) = (node.events(), add("events", everything));
    tokio::spawn(async move {
        while let Some(event) = events.next().await {
            match (&event, event.member()) {
                (Event::Snapshot(members), _) => mirror.replace(members),
                (Event::Forgotten(id), _) => mirror
                    .shown
                    .lock()
                    .expect("no reader has panicked")
                    .retain(|name, _| name.id() != *id),
                (_, Some(member)) => mirror.set(member.name(), everything(member)),
                _ => {}
            }
        }
    });
    let (mut watch, mirror) = (node.watch(), add("watch", everything));
    watch.mark_changed();
    tokio::spawn(async move {
        while watch.changed().await.is_ok() {
            mirror.replace(&*watch.borrow());
        }
    });
    let (mut changes, mirror) =
        (node.watch_assignment(|_| true), add("watch_assignment", placement));
    tokio::spawn(async move {
        while let Some(change) = changes.next().await {
            mirror.replace(change.new.members());
        }
    });
    let (mut changes, mirror) = (node.store().watch_serving(&[]), add("watch_serving", endpoint));
    tokio::spawn(async move {
        while let Some(change) = changes.next().await {
            match change {
                ServingChange::Added(it) | ServingChange::Updated { current: it, .. } => {
                    mirror.set(it.member.name(), endpoint(&it.member));
                }
                ServingChange::Removed(it) => mirror.set(it.member.name(), None),
                _ => {}
            }
        }
    });
    let mut changes = ServingMembers::builder(node).damping(Damping::off()).endpoint(endpoint);
    let mirror = add("tower", endpoint);
    tokio::spawn(async move {
        while let Some(change) = changes.next().await {
            match change {
                Change::Insert(name, replica) => {
                    mirror.set(&name, Some(replica.endpoint().clone()))
                }
                Change::Remove(name) => mirror.set(&name, None),
            }
        }
    });
    mirrors
}

async fn start(seed: u64) -> (Cluster, Vec<Mirror>) {
    let mut cluster = Cluster::new(seed);
    for name in NAMES {
        cluster.add(name, |it| it).await;
    }
    cluster.agreement().await;
    let mirrors = cluster.nodes().flat_map(follow).collect();
    (cluster, mirrors)
}

/// Compares the mirrors once a second.
async fn compare_for(seconds: u64, mirrors: &[Mirror]) {
    for _ in 0..seconds {
        sleep(SECOND).await;
        let behind: Vec<_> = mirrors.iter().filter(|it| it.difference().is_some()).collect();
        // A change of this instant may still be on its way to the reader.
        sleep(SECOND / 100).await;
        let stale: Vec<_> = behind.into_iter().filter_map(Mirror::difference).collect();
        assert!(stale.is_empty(), "{}", stale.join("\n"));
    }
}

#[tokio::test(start_paused = true)]
async fn readers_learn_of_changes_made_during_cuts_and_stalls() {
    for seed in headcount_tiers::seeds(0..3, 100) {
        eprintln!("seed {seed}");
        let (mut cluster, mirrors) = start(seed).await;
        for (round, seconds) in [2, 2, 3, 8, 2, 3].into_iter().enumerate() {
            let (changing, stalled) = (NAMES[round], NAMES[(round + 1 + seed as usize % 5) % 6]);
            cluster.cut([changing], NAMES);
            if round % 2 == 1 {
                cluster.freeze(stalled).await;
            }
            compare_for(1, &mirrors).await;
            match round % 3 {
                0 => cluster.node(changing).set_serving(Serving::Draining).await.unwrap(),
                _ => cluster.node(changing).set_tag("port", round.to_string()).await.unwrap(),
            }
            compare_for(seconds, &mirrors).await;
            cluster.heal();
            compare_for(1, &mirrors).await;
            cluster.thaw(stalled);
            compare_for(6, &mirrors).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn readers_learn_that_their_own_node_is_evicted_returns_and_leaves() {
    let (cluster, mirrors) = start(0).await;
    let node = cluster.node("n1");
    let is_listed = || node.member("n1").is_some_and(|own| own.is_serving());
    cluster.node("n0").evict("n1", SECOND * 5, "").await.unwrap();
    compare_for(2, &mirrors).await;
    assert!(!is_listed());
    node.set_tag("port", "1").await.unwrap();
    cluster.until(is_listed).await;
    compare_for(2, &mirrors).await;
    node.leave(SECOND).await;
    compare_for(2, &mirrors).await;
    assert!(!is_listed());
}

#[tokio::test(start_paused = true)]
async fn readers_learn_that_a_failed_member_is_evicted() {
    let (mut cluster, mirrors) = start(0).await;
    cluster.kill("n1").await;
    cluster.agreement().await;
    cluster.node("n0").evict("n1", SECOND * 60, "").await.unwrap();
    compare_for(3, &mirrors).await;
}
