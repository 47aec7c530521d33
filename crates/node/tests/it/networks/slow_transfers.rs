//! Large transfers over a link of 512 kbit/s, which carries a megabyte in 16 s.

use std::convert::Infallible;
use std::time::Duration;

use headcount::ownership::{Job, Jobs};
use headcount::store::{Batch, Published};
use headcount::testing::Cluster;
use headcount::{Node, Serving};
use tokio::time::{Instant, sleep, timeout};
use tracing::Level;

use super::faulty::{Faults, FaultyNetwork, address};
use super::slow_link::SlowLink;
use super::{problems, secs};
use crate::log::{logged, warns_of_loss};

const VALUE_BYTES: usize = 20_000;

/// Puts the nodes from `first_behind` on behind the slow link.
fn slow_down(network: &FaultyNetwork, first_behind: u8) {
    let slow_link = Some(SlowLink::new(address(first_behind), 512));
    network.set(Faults { slow_link, ..Faults::default() });
}

fn fill(node: &Node, entries: usize) {
    for number in 0..entries {
        let map = node.store().map("map", None);
        map.put(format!("k{number}"), vec![7; VALUE_BYTES]).expect("within the limits");
    }
}

fn entries(node: &Node) -> usize {
    node.store().map("map", None).entries().len()
}

async fn filled_cluster(size: u8, count: usize) -> (FaultyNetwork, Vec<Node>) {
    let network = FaultyNetwork::new();
    let nodes = network.cluster(size).await;
    fill(&nodes[0], count);
    within(secs(60), &nodes, || nodes.iter().all(|node| entries(node) == count)).await;
    (network, nodes)
}

/// Waits for a condition, while no node blames the MTU.
async fn within(limit: Duration, nodes: &[Node], condition: impl Fn() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < limit, "not within {limit:?}");
        for problem in nodes.iter().flat_map(Node::problems) {
            assert!(!problem.text.contains("MTU"), "{problem}");
        }
        sleep(secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_gets_a_shared_map_and_reports_its_progress() {
    for size in [1, 4] {
        let (network, mut nodes) = filled_cluster(size, 100).await;
        slow_down(&network, size);
        let node = network.start(size, |it| it.seeds([address(0)])).await;
        nodes.push(node.clone());
        sleep(secs(25)).await;
        let (reported, progress) = (problems(&node), node.catching_up().await);
        within(secs(75), &nodes, || entries(&node) == 100).await;
        assert_eq!(reported, [format!("keys_differ n{size}")]);
        assert!(progress.as_ref().is_some_and(|it| it.contains(" KiB in 2")), "{progress:?}");
        within(secs(60), &nodes, || node.problems().is_empty()).await;
        assert_eq!(node.catching_up().await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_had_caught_up_reports_a_long_transfer() {
    let network = FaultyNetwork::new();
    let nodes = network.cluster(3).await;
    slow_down(&network, 2);
    fill(&nodes[0], 100);
    within(secs(30), &nodes, || problems(&nodes[2]) == ["keys_differ n2"]).await;
    within(secs(100), &nodes, || entries(&nodes[2]) == 100).await;
}

#[tokio::test(start_paused = true)]
async fn bursts_of_writes_on_a_fast_link_are_no_problem() {
    let network = FaultyNetwork::new();
    let nodes = network.cluster(2).await;
    let map = nodes[0].store().map("map", None);
    for burst in 1..=7 {
        for number in 0..30 {
            map.put(format!("k{burst}-{number}"), vec![7; 3 * VALUE_BYTES]).unwrap();
        }
        sleep(secs(5)).await;
        assert_eq!(entries(&nodes[1]), 30 * burst);
        assert!(nodes[1].problems().is_empty(), "{:?}", problems(&nodes[1]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_whose_transfers_fail_reports_that_it_is_behind() {
    let (network, _nodes) = filled_cluster(1, 50).await;
    network.set(Faults { bytes_max: Some(1_280), ..Faults::default() });
    let node = network.start(1, |it| it.seeds([address(0)])).await;
    sleep(secs(40)).await;
    assert_eq!(problems(&node), ["keys_differ n1", "mtu n0"]);
}

#[tokio::test(start_paused = true)]
async fn the_full_keys_of_a_member_cross_in_either_direction() {
    for owner in [0, 2] {
        let network = FaultyNetwork::new();
        let nodes = network.cluster(3).await;
        slow_down(&network, 2);
        let mut batch = Batch::default();
        (0..50).for_each(|number| _ = batch.set(format!("k{number}"), vec![7; VALUE_BYTES]));
        nodes[owner].store().write(batch).unwrap();
        let has_all = |node: &Node| node.store().prefix("k").len() == 50;
        within(secs(40), &nodes, || nodes.iter().all(has_all)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn slow_sources_do_not_hold_up_a_newcomer_that_has_a_fast_source() {
    let (network, nodes) = filled_cluster(4, 500).await;
    slow_down(&network, 3);
    let node = network.start(4, |it| it.seeds([address(3)])).await;
    within(secs(30), &nodes, || entries(&node) == 500).await;
}

#[tokio::test(start_paused = true)]
async fn a_hand_over_that_runs_out_of_time_delivers_a_part() {
    let network = FaultyNetwork::new();
    let nodes = network.cluster(2).await;
    slow_down(&network, 1);
    fill(&nodes[1], 100);
    let leave = nodes[1].leave(secs(20)).await;
    assert!(!leave.writes_delivered && entries(&nodes[0]) > 0);
}

#[tokio::test(start_paused = true)]
async fn a_hand_over_finishes_if_its_deadline_allows() {
    let network = FaultyNetwork::new();
    let nodes = network.cluster(2).await;
    slow_down(&network, 1);
    fill(&nodes[1], 40);
    assert!(nodes[1].leave(secs(60)).await.writes_delivered);
    assert_eq!(entries(&nodes[0]), 40);
}

#[tokio::test(start_paused = true)]
async fn large_messages_follow_a_long_hand_over_with_any_deadline_that_allows_it() {
    for deadline in [secs(33), Duration::MAX] {
        let network = FaultyNetwork::new();
        let nodes = network.cluster(2).await;
        let mut messages = nodes[0].store().subscribe("topic");
        slow_down(&network, 1);
        fill(&nodes[1], 25);
        (0..8).for_each(|_| nodes[1].store().publish("topic", vec![7; 60_000]).unwrap());
        assert!(nodes[1].leave(deadline).await.writes_delivered, "{deadline:?}");
        for _ in 0..8 {
            assert!(matches!(messages.next().await, Some(Published::Message { .. })));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_distant_newcomer_gets_ten_megabytes_in_few_round_trips() {
    let mut cluster = Cluster::start(1).await;
    fill(cluster.node("n0"), 500);
    let node = cluster.add("far", |it| it).await;
    cluster.delay(Duration::from_millis(50), ["n0", "far"], ["n0", "far"]);
    timeout(secs(8), node.store().complete()).await.expect("within 80 round trips").unwrap();
    assert_eq!(entries(&node), 500);
}

#[tokio::test(start_paused = true)]
async fn an_agent_stops_serving_and_hands_everything_to_one_peer_for_up_to_30_seconds() {
    for (count, is_enough) in [(25, true), (200, false)] {
        let lines = logged(Level::WARN, async {
            let network = FaultyNetwork::new();
            let nodes = network.cluster(3).await;
            slow_down(&network, 2);
            fill(&nodes[2], count);
            let start = Instant::now();
            let (leave, serving) = tokio::join!(nodes[2].leave(secs(33)), async {
                sleep(secs(3)).await;
                nodes[0].member(nodes[2].name()).unwrap().serving()
            });
            assert_eq!((leave.writes_delivered, serving), (is_enough, Serving::NotServing));
            assert_eq!(nodes[..2].iter().any(|node| entries(node) == count), is_enough);
            assert!(leave.complete && start.elapsed() < secs(33), "{:?}", start.elapsed());
            nodes
        });
        assert_eq!(warns_of_loss(&lines.await), !is_enough);
    }
}

#[tokio::test(start_paused = true)]
async fn agents_that_stop_together_hand_over_to_the_one_that_stays() {
    let network = FaultyNetwork::new();
    let nodes = network.cluster(3).await;
    slow_down(&network, 2);
    // Both agents send their copy over the same link.
    fill(&nodes[0], 12);
    within(secs(5), &nodes, || entries(&nodes[1]) == 12).await;
    let stop = async |node: &Node| {
        let leave = node.leave(secs(33)).await;
        node.shutdown().await;
        leave.writes_delivered
    };
    assert_eq!(tokio::join!(stop(&nodes[0]), stop(&nodes[1])), (true, true));
    assert_eq!(entries(&nodes[2]), 12);
}

const JOBS: usize = 40;

fn run_jobs(nodes: &[Node]) -> Vec<Jobs> {
    let keys = Vec::from_iter((0..JOBS).map(|key| key.to_string()));
    let work = async |job: Job| {
        job.stopping().await;
        Ok::<_, Infallible>(())
    };
    nodes.iter().map(|node| node.watch_ownership(|_| true).spawn_jobs(&keys, work)).collect()
}

/// Nine nodes with jobs. The last one is behind the slow link, and all have its many entries.
async fn workers_with_spread_writes() -> (Vec<Node>, Vec<Jobs>) {
    let network = FaultyNetwork::new();
    let nodes = network.cluster(9).await;
    let runners = run_jobs(&nodes);
    sleep(secs(5)).await;
    let map = nodes[8].store().map("map", None);
    (0..3_000).for_each(|key| map.put(format!("k{key}"), "value").expect("within the limits"));
    sleep(secs(30)).await;
    slow_down(&network, 8);
    (nodes, runners)
}

#[tokio::test(start_paused = true)]
async fn the_jobs_of_a_drained_member_do_not_wait_for_writes_that_have_spread() {
    let (nodes, runners) = workers_with_spread_writes().await;
    assert!(!runners[8].running().is_empty());
    nodes[8].set_serving(Serving::Draining).await.unwrap();
    sleep(secs(1)).await;
    assert_eq!(runners[..8].iter().map(|jobs| jobs.running().len()).sum::<usize>(), JOBS);
}

#[tokio::test(start_paused = true)]
async fn a_leave_does_not_wait_for_writes_that_have_spread() {
    let (nodes, _runners) = workers_with_spread_writes().await;
    let began = Instant::now();
    let leave = nodes[8].leave(secs(33)).await;
    assert!(leave.complete && leave.writes_delivered);
    assert!(began.elapsed() < secs(1), "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn the_transfers_to_the_next_owners_of_keys_pause_during_a_long_hand_over() {
    let mut times = Vec::new();
    for workers in [0, 4] {
        let network = FaultyNetwork::new();
        let nodes = network.cluster(4).await;
        let _runners = run_jobs(&nodes[..workers]);
        sleep(secs(5)).await;
        slow_down(&network, 3);
        fill(&nodes[3], 10);
        let began = Instant::now();
        assert!(nodes[3].leave(secs(33)).await.writes_delivered);
        times.push(began.elapsed());
    }
    // Their first pages are under way by then, and take a second each.
    assert!(times[1] < times[0] + secs(3 + 1), "{times:?}");
}

#[tokio::test(start_paused = true)]
async fn peers_can_download_again_after_a_leave_is_cancelled_during_the_long_hand_over() {
    let network = FaultyNetwork::new();
    let nodes = network.cluster(2).await;
    slow_down(&network, 1);
    fill(&nodes[1], 50);
    assert!(timeout(secs(5), nodes[1].leave(secs(33))).await.is_err());
    within(secs(60), &nodes, || entries(&nodes[0]) == 50).await;
}
