use std::time::Duration;

use headcount::health::Standing;
use headcount::member::Reason;
use headcount::testing::freeze;
use headcount::{Event, Node, NodeError, Serving, Status};
use tokio::net::{TcpListener, UdpSocket};

use super::harness::{
    PERIOD, loopback_builder, start_on_sockets, wait_for_status, wait_until, with_timeout,
};
use super::in_memory::{cluster, start, started};

async fn wait_until_free(address: std::net::SocketAddr) {
    with_timeout(async {
        while TcpListener::bind(address).await.is_err() || UdpSocket::bind(address).await.is_err() {
            tokio::time::sleep(PERIOD / 10).await;
        }
    })
    .await;
}

#[tokio::test]
async fn dropping_the_last_handle_stops_the_node_and_frees_its_port() {
    let node = start_on_sockets("a", &[]).await;
    let (address, clone) = (node.bound(), node.clone());
    let mut events = node.events();
    drop(node);
    clone.set_load(Some(1)).await.expect("a clone keeps it running");
    drop(clone);
    wait_until_free(address).await;
    with_timeout(async { while events.next().await.is_some() {} }).await;
}

#[tokio::test]
async fn after_a_shutdown_the_port_is_free_and_calls_return_stopped() {
    let seed = start_on_sockets("a", &[]).await;
    let node = start_on_sockets("b", &[&seed]).await;
    wait_until(|| node.is_ready() && node.members().live_len() == 2).await;
    with_timeout(node.shutdown()).await;
    UdpSocket::bind(node.bound()).await.expect("free at once");
    TcpListener::bind(node.bound()).await.expect("free at once");
    let condition = node.condition();
    assert!(!condition.running && !condition.is_healthy() && !condition.ready);
    assert!(matches!(node.set_serving(Serving::Draining).await, Err(NodeError::Stopped)));
    assert!(matches!(node.ready().await, Err(NodeError::Stopped)));
    assert!(!node.join([seed.address()], Duration::from_secs(3_600)).await.joined());
    assert!(!node.leave(Duration::from_secs(3_600)).await.complete);
    with_timeout(node.shutdown()).await;
    assert_eq!(node.members().live_len(), 2, "the last view stays readable");
}

#[tokio::test(start_paused = true)]
async fn a_crash_right_after_the_join_is_known_by_the_refused_port() {
    assert_early_crashes_are_refused(cluster).await;
}

#[cfg(feature = "system-tests")]
#[tokio::test]
async fn a_crash_right_after_the_join_is_known_by_the_refused_socket() {
    assert_early_crashes_are_refused(super::harness::cluster).await;
}

async fn assert_early_crashes_are_refused(
    cluster: impl AsyncFn(&'static [&'static str]) -> Vec<Node>,
) {
    for (survivor, crashed, name) in [(0, 1, "b"), (1, 0, "a")] {
        let nodes = cluster(&["a", "b"]).await;
        with_timeout(nodes[crashed].shutdown()).await;
        wait_for_status(&nodes[survivor], name, Status::Failed).await;
        let evidence = nodes[survivor].member(name).and_then(|member| member.evidence().copied());
        assert_eq!(evidence.map(|evidence| evidence.reason), Some(Reason::Refused));
    }
}

#[tokio::test(start_paused = true)]
async fn a_blocked_runtime_is_shown_as_stalled() {
    let node = start("a", &[]).await;
    wait_until(|| node.condition().is_healthy()).await;
    let frozen = freeze(&node).await;
    tokio::time::sleep(PERIOD * 4).await;
    let condition = node.condition();
    assert!(condition.running && condition.stalled && !condition.is_healthy());
    assert!(condition.last_tick >= PERIOD * 3);
    drop(frozen);
    wait_until(|| node.condition().is_healthy()).await;
}

#[cfg(feature = "system-tests")]
#[tokio::test]
async fn a_repeatedly_blocked_node_does_not_suspect_its_peers() {
    use super::harness::{cluster, cluster_name, start};

    // The peers run on a separate thread, like other processes.
    let mut elsewhere = tokio::runtime::Builder::new_multi_thread();
    let elsewhere = elsewhere.worker_threads(1).thread_name(cluster_name()).enable_all();
    let elsewhere = elsewhere.build().expect("a runtime");
    let peers = elsewhere.spawn(cluster(&["a", "b"])).await.expect("they start");
    let node = start("n", &[&peers[0]]).await;
    wait_until(|| node.members().live_len() == 3).await;

    let before = node.stats().protocol.probes;
    while node.stats().protocol.probes < before + 10 {
        std::thread::sleep(PERIOD * 2);
        tokio::task::yield_now().await;
    }
    assert_eq!(node.stats().protocol.probes_failed, 0);
    // The peers may well fail the blocked node, whose acks come too late to count.
    for peer in ["a", "b"] {
        assert_eq!(node.member(peer).map(|member| member.status()), Some(Status::Alive));
    }
    elsewhere.shutdown_background();
}

#[tokio::test]
async fn stopped_returns_once_the_node_has_stopped() {
    let node = start_on_sockets("a", &[]).await;
    let waiting = {
        let node = node.clone();
        tokio::spawn(async move { node.stopped().await })
    };
    node.set_load(None).await.expect("it runs");
    assert!(!waiting.is_finished());
    node.shutdown().await;
    with_timeout(waiting).await.expect("it ends");
    UdpSocket::bind(node.bound()).await.expect("the port is free");
    with_timeout(node.stopped()).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stops_without_leaving_is_shown_as_failed() {
    let nodes = cluster(&["a", "b", "c"]).await;
    let mut events = nodes[0].events();
    assert!(matches!(events.next().await, Some(Event::Snapshot(_))));
    nodes[1].leave(Duration::from_secs(20)).await;
    wait_until(|| nodes[1].condition().standing == Standing::Left).await;
    nodes[1].shutdown().await;
    nodes[2].shutdown().await;
    wait_until(|| nodes[0].members().live_len() == 1).await;
    let status = |name| nodes[0].member(name).map(|member| member.status());
    assert_eq!(status("b"), Some(Status::Left));
    assert_eq!(status("c"), Some(Status::Failed));
}

#[tokio::test(start_paused = true)]
async fn attributes_set_in_the_builder_are_visible_to_others() {
    let builder = loopback_builder("a")
        .zone("rack-1")
        .tags([("role", "api"), ("version", "7")])
        .serving(Serving::Starting)
        .load(40);
    let first = started(builder).await;
    let second = start("b", &[&first]).await;
    wait_until(|| second.member("a").is_some()).await;
    let seen = second.member("a").expect("shown");
    assert_eq!((seen.zone(), seen.serving()), ("rack-1", Serving::Starting));
    assert_eq!(seen.tags().len(), 2);
    assert_eq!(second.members().serving().count(), 1, "a starting member gets no work");
}

#[tokio::test(start_paused = true)]
async fn the_loser_of_a_name_conflict_returns_when_the_winner_stops() {
    let seed = start("a", &[]).await;
    let twins = [start("b", &[&seed]).await, start("b", &[&seed]).await];
    let displaced = |node: &Node| matches!(node.condition().standing, Standing::Displaced { .. });
    wait_until(|| twins.iter().any(displaced)).await;
    let (loser, winner) =
        if displaced(&twins[0]) { (&twins[0], &twins[1]) } else { (&twins[1], &twins[0]) };
    wait_until(|| !loser.is_ready() && winner.is_ready()).await;
    assert_eq!(loser.own(), None, "another process has the name");
    wait_until(|| seed.member("b").is_some_and(|b| b.address() == winner.address())).await;

    winner.shutdown().await;
    with_timeout(loser.ready()).await.expect("it runs");
    wait_until(|| seed.member("b").is_some_and(|b| b.is_live() && b.address() == loser.address()))
        .await;
}
