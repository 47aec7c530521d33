//! When a running node is ready, and when it takes requests.

use std::time::Duration;

use headcount::ownership::{Job, Jobs, OwnershipChanges};
use headcount::testing::{Cluster, Network};
use headcount::{Doubt, Node, Serving};
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_node_founds_no_cluster_while_the_name_of_a_seed_does_not_resolve() {
    // The label is too long for DNS, so the lookup fails without a name server.
    let (own, unresolved) = ("127.0.0.1:7946", format!("{}.invalid:7946", "x".repeat(64)));
    let mut cluster = Cluster::new(1);
    let node =
        cluster.add("a", |it| it.plain().bootstrap_expect(1).seeds([own, &unresolved])).await;
    sleep(30 * SECOND).await;
    assert_eq!((node.is_ready(), node.doubt()), (false, Some(Doubt::Joining)));

    node.set_seeds([own]).await.unwrap();
    sleep(SECOND).await;
    assert_eq!((node.is_ready(), node.doubt()), (true, None));
}

#[tokio::test(start_paused = true)]
async fn a_node_is_not_ready_while_it_waits_for_its_address() {
    let transport = Network::new(1).bind(([0, 0, 0, 0], 7_946).into());
    let builder = Node::builder("testing").name("a").plain().advertise("interface:absent0");
    let node = builder.start_on(transport).await.unwrap();
    for second in 0..30 {
        assert_eq!((node.is_ready(), node.doubt()), (false, Some(Doubt::Joining)), "{second} s");
        sleep(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_is_not_ready_once_it_has_begun_to_leave() {
    let mut cluster = Cluster::start(2).await;
    sleep(15 * SECOND).await;
    cluster.freeze("n1").await;
    let node = cluster.node("n0").clone();
    assert!(!node.leave(SECOND / 10).await.complete);
    assert_eq!((node.is_ready(), node.doubt()), (false, Some(Doubt::Excluded)));

    cluster.thaw("n1");
    assert!(timeout(30 * SECOND, node.ready()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_leaves_during_its_ban_is_not_ready_after_the_ban() {
    let cluster = Cluster::start(2).await;
    let node = cluster.node("n1");
    cluster.node("n0").evict("n1", 10 * SECOND, "test").await.unwrap();
    cluster.until(|| !node.is_ready()).await;
    node.leave(SECOND).await;
    assert!(timeout(60 * SECOND, node.ready()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_the_data_ends_with_all_entries_or_with_the_node() {
    let mut cluster = Cluster::start(1).await;
    let map = cluster.node("n0").store().map("m", None);
    (0..100).for_each(|key| map.put(key.to_string(), vec![7; 50_000]).unwrap());
    sleep(10 * SECOND).await;
    let node = cluster.add("a", |it| it).await;
    cluster.delay(SECOND / 20, ["a", "n0"], ["a", "n0"]);
    timeout(20 * SECOND, node.ready_with_data()).await.unwrap().unwrap();
    assert_eq!(node.store().map("m", None).len(), 100);

    let node = cluster.add("b", |it| it).await;
    cluster.delay(SECOND / 20, ["b"], ["a", "n0"]);
    node.ready().await.unwrap();
    assert!(tokio::join!(node.ready_with_data(), node.shutdown()).0.is_err());
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_the_data_is_short_in_a_new_cluster() {
    let (mut cluster, began) = (Cluster::new(0), Instant::now());
    for name in ["a", "b", "c"] {
        cluster.add(name, |it| it).await;
    }
    for node in cluster.nodes() {
        timeout(20 * SECOND, node.ready_with_data()).await.unwrap().unwrap();
    }
    assert!(began.elapsed() < 3 * SECOND, "{:?}", began.elapsed());
}

fn idle_jobs(changes: OwnershipChanges) -> Jobs {
    changes.spawn_jobs(["job"], |_: Job| std::future::pending::<std::io::Result<()>>())
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_that_is_alone_is_ready_but_takes_no_requests() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::new(0);
    cluster.add("a", |it| it.state_file(folder.path().join("a"))).await;
    cluster.add("b", |it| it).await;
    sleep(20 * SECOND).await;
    cluster.cut(["a"], ["b"]);
    cluster.kill("a").await;
    let builder = Node::builder("testing").name("a").state_file(folder.path().join("a"));
    let node = cluster.add("a", |_| builder).await;
    let jobs = idle_jobs(node.watch_ownership(|_| true).go_on_alone_after(Duration::ZERO));
    timeout(20 * SECOND, node.ready_with_data()).await.unwrap().unwrap();
    sleep(60 * SECOND).await;
    assert!(!jobs.running().is_empty() && !jobs.takes_requests());
    cluster.heal();
    cluster.until(|| jobs.takes_requests()).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_takes_requests_while_it_serves_and_its_policy_gives_keys_an_owner() {
    let cluster = Cluster::start(2).await;
    let node = cluster.node("n0");
    let jobs = [
        idle_jobs(node.watch_ownership(|_| true)),
        idle_jobs(node.watch_ownership(|_| true).go_on_alone_after(10 * SECOND)),
        idle_jobs(node.watch_ownership(|member| member.name() == "n1")),
        idle_jobs(node.watch_ownership(|_| false)),
    ];
    let after_a_minute = async || {
        sleep(60 * SECOND).await;
        jobs.each_ref().map(Jobs::takes_requests)
    };
    assert_eq!(after_a_minute().await, [true, true, true, false]);
    cluster.cut(["n0"], ["n1"]);
    assert_eq!(after_a_minute().await, [false, true, false, false]);
    assert!(node.is_ready_with_data());
    cluster.heal();
    jobs[1].stop(Duration::ZERO).await;
    assert_eq!(after_a_minute().await, [true, false, true, false]);
    node.set_serving(Serving::Draining).await.unwrap();
    assert_eq!(after_a_minute().await, [false; 4]);
}

#[tokio::test(start_paused = true)]
async fn with_a_required_quorum_a_new_voter_takes_requests_only_once_it_votes() {
    let (mut cluster, voters) = (Cluster::new(0), ["a", "b", "c"]);
    for name in ["a", "b"] {
        cluster.add(name, |it| it.voters(voters)).await;
    }
    sleep(20 * SECOND).await;
    let node = cluster.add("c", |it| it.voters(voters)).await;
    let stream = || node.watch_ownership(|_| true);
    let jobs = [idle_jobs(stream()), idle_jobs(stream().require_quorum())];
    sleep(3 * SECOND).await;
    assert!(node.quorum().is_majority());
    assert_eq!(jobs.each_ref().map(Jobs::takes_requests), [true, false]);
    sleep(4 * SECOND).await;
    assert!(jobs[1].takes_requests());
}
