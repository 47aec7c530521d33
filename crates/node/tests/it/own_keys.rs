//! The stream of the keys that a node owns. The random histories compare it with `Node::owns`.

use std::time::Duration;

use headcount::ownership::{Ownership, OwnershipChanges};
use headcount::testing::Cluster;
use headcount::{Doubt, Member, Node, Serving};
use tokio::time::{Instant, sleep, timeout};
use tracing::Level;

use crate::log::logged;

const SECOND: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(20);
const KEYS: usize = 64;

fn is_worker(member: &Member) -> bool {
    member.tags().get("role").is_some_and(|role| role == "worker")
}

async fn add_worker(cluster: &mut Cluster, name: &str) -> Node {
    cluster.add(name, |builder| builder.tag("role", "worker")).await
}

/// The workers `a` and `b`, which have long been in contact.
async fn pair() -> (Cluster, Node) {
    let mut cluster = Cluster::new(1);
    let node = add_worker(&mut cluster, "a").await;
    add_worker(&mut cluster, "b").await;
    sleep(30 * SECOND).await;
    (cluster, node)
}

fn count(owns: impl Fn(String) -> bool) -> usize {
    (0..KEYS).filter(|key| owns(key.to_string())).count()
}

/// The number of keys, and the name of the doubt.
fn summary(ownership: &Ownership) -> (usize, &'static str) {
    (count(|key| ownership.owns(key)), ownership.doubt().map_or("", Doubt::as_str))
}

/// Reads until an item has this summary, and returns how long that took. No last poll follows the
/// time limit, so a lost wake-up fails the test.
async fn until(changes: &mut OwnershipChanges, expected: (usize, &str)) -> Duration {
    let begun = Instant::now();
    let read = async { while summary(&changes.next().await.expect("it runs")) != expected {} };
    tokio::select! {
        biased;
        () = sleep(60 * SECOND) => panic!("no item is {expected:?}"),
        () = read => begun.elapsed(),
    }
}

/// All items of the next minute.
async fn items(changes: &mut OwnershipChanges) -> Vec<(usize, &'static str)> {
    let mut items = Vec::new();
    let read = async {
        while let Some(ownership) = changes.next().await {
            items.push(summary(&ownership));
        }
    };
    let _ = timeout(60 * SECOND, read).await;
    items
}

#[tokio::test(start_paused = true)]
async fn the_stream_begins_with_the_present_and_follows_only_the_selected_members() {
    let (mut cluster, node) = pair().await;
    let share = count(|key| node.owns(key, is_worker));
    assert!((20..44).contains(&share), "{share}");
    let mut changes = node.watch_ownership(is_worker);
    assert_eq!(items(&mut changes).await, [(share, "")]);
    assert_eq!(items(&mut node.watch_ownership(|_| false)).await, [(0, "")]);

    cluster.add("agent", |builder| builder).await;
    assert_eq!(items(&mut changes).await, []);
    cluster.node("b").set_serving(Serving::Draining).await.unwrap();
    assert_eq!(items(&mut changes).await, [(KEYS, "")]);
}

#[tokio::test(start_paused = true)]
async fn a_last_item_owns_nothing_when_the_node_stops() {
    let (_cluster, node) = pair().await;
    let mut changes = node.watch_ownership(is_worker).go_on_alone_after(Duration::ZERO);
    changes.next().await;
    node.shutdown().await;
    for mut changes in [changes, node.watch_ownership(is_worker)] {
        assert_eq!(changes.next().await.as_ref().map(summary), Some((0, "excluded")));
        assert!(changes.next().await.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_stalled_node_loses_its_keys_at_the_moment_of_its_doubt() {
    for contact_ms in [1, 30_000] {
        let mut cluster = Cluster::new(1);
        let node = add_worker(&mut cluster, "a").await;
        sleep(7 * SECOND).await;
        let mut changes = node.watch_ownership(is_worker);
        let reader = tokio::spawn(async move {
            until(&mut changes, (0, "alone")).await;
            Instant::now()
        });
        add_worker(&mut cluster, "b").await;
        cluster.until(|| node.members().live_len() == 2).await;
        sleep(Duration::from_millis(contact_ms)).await;

        cluster.freeze("a").await;
        cluster.until(|| node.doubt().is_some()).await;
        let noticed = Instant::now();
        assert!(reader.await.unwrap() <= noticed + SECOND / 500, "{contact_ms}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_goes_on_alone_in_each_silence_and_only_in_that_stream() {
    let (mut cluster, node) = pair().await;
    let share = count(|key| node.owns(key, is_worker));
    let mut changes = node.watch_ownership(is_worker).go_on_alone_after(PATIENCE);
    for is_stall in [false, true, false] {
        match is_stall {
            true => cluster.freeze("a").await,
            false => cluster.cut(["a"], ["b"]),
        }
        until(&mut changes, (0, "alone")).await;
        assert_eq!(until(&mut changes, (KEYS, "alone")).await.as_secs(), PATIENCE.as_secs());
        assert_eq!(count(|key| node.owns(key, is_worker)), 0);
        assert_eq!(items(&mut node.watch_ownership(is_worker)).await, [(0, "alone")]);

        cluster.heal();
        cluster.thaw("a");
        until(&mut changes, (share, "")).await;
        sleep(60 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_contact_that_a_slow_reader_has_missed_restarts_the_time_alone() {
    let (cluster, node) = pair().await;
    let mut changes = node.watch_ownership(is_worker).go_on_alone_after(PATIENCE);
    cluster.cut(["a"], ["b"]);
    until(&mut changes, (0, "alone")).await;
    cluster.heal();
    sleep(60 * SECOND).await;
    cluster.cut(["a"], ["b"]);
    cluster.until(|| node.doubt().is_some()).await;
    assert_eq!(until(&mut changes, (KEYS, "alone")).await.as_secs(), PATIENCE.as_secs());
}

#[tokio::test(start_paused = true)]
async fn only_a_selected_and_serving_member_goes_on_alone() {
    let (mut cluster, node) = pair().await;
    let agent = cluster.add("agent", |builder| builder).await;
    cluster.node("b").set_serving(Serving::Draining).await.unwrap();
    sleep(30 * SECOND).await;
    cluster.cut(["a", "b", "agent"], ["a", "b", "agent"]);
    sleep(30 * SECOND).await;

    for (node, time, expected) in [
        (&node, Duration::ZERO, (KEYS, "alone")),
        (&node, Duration::MAX, (0, "alone")),
        (cluster.node("b"), Duration::ZERO, (0, "alone")),
        (&agent, Duration::ZERO, (0, "alone")),
    ] {
        let mut changes = node.watch_ownership(is_worker).go_on_alone_after(time);
        assert_eq!(items(&mut changes).await, [expected], "{} {time:?}", node.name());
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_joining_or_excluded_does_not_go_on_alone() {
    let (mut cluster, evicted) = pair().await;
    cluster.node("b").evict("a", 3_600 * SECOND, "").await.unwrap();
    sleep(SECOND).await;
    cluster.freeze("a").await;
    cluster.freeze("b").await;
    let joining = add_worker(&mut cluster, "c").await;
    for (node, doubt) in [(evicted, "excluded"), (joining, "joining")] {
        let mut changes = node.watch_ownership(is_worker).go_on_alone_after(Duration::ZERO);
        assert_eq!(items(&mut changes).await, [(0, doubt)]);
    }
}

/// The workers `a`, `b` and `c`, which are also the voters, and the member `x`.
async fn three_voters() -> (Cluster, Node) {
    let mut cluster = Cluster::new(1);
    for name in ["a", "b", "c"] {
        cluster.add(name, |builder| builder.tag("role", "worker").voters(["a", "b", "c"])).await;
    }
    cluster.add("x", |builder| builder.voters(["a", "b", "c"])).await;
    sleep(30 * SECOND).await;
    let node = cluster.node("a").clone();
    (cluster, node)
}

#[tokio::test(start_paused = true)]
async fn a_required_quorum_takes_the_keys_of_a_minority_that_has_no_doubt() {
    let (cluster, node) = three_voters().await;
    let share = count(|key| node.owns(key, is_worker));
    let mut changes = node.watch_ownership(is_worker).require_quorum();
    assert_eq!(items(&mut changes).await, [(share, "")]);

    for _ in 0..2 {
        cluster.cut(["a", "x"], ["b", "c"]);
        assert!(until(&mut changes, (0, "")).await <= 5 * SECOND);
        assert!(items(&mut changes).await.iter().all(|item| *item == (0, "")));
        assert_eq!(count(|key| node.owns(key, is_worker)), KEYS);
        cluster.heal();
        until(&mut changes, (share, "")).await;
        items(&mut changes).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_node_gets_its_keys_as_soon_as_it_has_the_required_quorum() {
    let mut cluster = Cluster::new(1);
    let node = cluster.add("a", |builder| builder.tag("role", "worker").voters(["v"])).await;
    cluster.add("v", |builder| builder.voters(["v"])).await;
    sleep(SECOND).await;
    let mut changes = node.watch_ownership(is_worker).require_quorum();
    assert_eq!(summary(&changes.next().await.unwrap()), (0, ""));

    let majority = async {
        cluster.until(|| node.quorum().is_majority()).await;
        Instant::now()
    };
    let keys = async {
        until(&mut changes, (KEYS, "")).await;
        Instant::now()
    };
    let (majority_at, keys_at) = tokio::join!(majority, keys);
    assert!(keys_at <= majority_at, "{:?} late", keys_at - majority_at);
}

#[tokio::test(start_paused = true)]
async fn a_stalled_node_loses_its_keys_at_the_end_of_its_lease() {
    let (mut cluster, node) = three_voters().await;
    let mut changes = node.watch_ownership(is_worker).require_quorum();
    changes.next().await;
    cluster.freeze("a").await;
    sleep(SECOND / 100).await;
    let lease = node.quorum().lease().unwrap();
    let took = until(&mut changes, (0, "")).await;
    assert!((lease..lease + SECOND / 100).contains(&took), "{took:?}, not {lease:?}");
}

#[tokio::test(start_paused = true)]
async fn a_required_quorum_overrides_going_on_alone_even_on_the_only_voter() {
    let mut cluster = Cluster::new(1);
    let node = cluster.add("a", |builder| builder.tag("role", "worker").voters(["a"])).await;
    cluster.add("b", |builder| builder.voters(["a"])).await;
    sleep(30 * SECOND).await;
    let stream = || node.watch_ownership(is_worker);
    let mut streams = [
        stream().go_on_alone_after(Duration::ZERO).require_quorum(),
        stream().require_quorum().go_on_alone_after(Duration::ZERO),
    ];
    for changes in &mut streams {
        assert_eq!(items(changes).await, [(KEYS, "")]);
    }

    cluster.cut(["a"], ["b"]);
    for changes in &mut streams {
        assert_eq!(items(changes).await, [(0, "alone")]);
    }
    assert!(node.quorum().is_majority());
}

#[tokio::test(start_paused = true)]
async fn a_required_quorum_that_is_not_configured_gives_no_key_and_a_warning() {
    let lines = logged(Level::WARN, async {
        let (cluster, node) = pair().await;
        let mut changes = node.watch_ownership(is_worker).require_quorum();
        assert_eq!(items(&mut changes).await, [(0, "")]);

        let (configured, node) = three_voters().await;
        drop(node.watch_ownership(is_worker).require_quorum());
        (cluster, configured)
    })
    .await;
    let warnings = lines.iter().filter(|line| line["message"].to_string().contains("never own"));
    assert_eq!(warnings.count(), 1);
}
