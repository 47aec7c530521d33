use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use headcount::discovery::Discovery;
use headcount::join::{SeedError, SeedOutcome};
use headcount::testing::Network;
use headcount::transport::Transport;
use headcount::{Node, NodeError};
use tokio::net::{TcpListener, UdpSocket};
use tokio::time::{Instant, sleep, timeout};

use super::harness::{
    PERIOD, closed_port, loopback_builder, start_on_sockets, wait_until, with_timeout,
};
use super::in_memory::{self, start, started};

#[tokio::test(start_paused = true)]
async fn a_join_does_not_wait_for_dead_seeds_and_reports_each_seed() {
    let good = start("a", &[]).await;
    let node = start("b", &[]).await;
    // These seeds accept connections and never send anything.
    let holes: Vec<_> = (0..20).map(|_| in_memory::bind()).collect();
    let closed = in_memory::bind().local();
    // The empty label makes the lookup fail without a name server.
    let mut seeds: Vec<String> = holes
        .iter()
        .map(|hole| hole.local().to_string())
        .chain([closed.to_string(), "no-such-host..invalid:1".to_owned()])
        .collect();
    seeds.push(good.address().to_string());

    let report = timeout(PERIOD, node.join(&seeds, Duration::from_secs(3_600))).await;
    let report = report.expect("it returns before any seed times out");
    assert!(report.joined());
    assert_eq!(report.seeds.len(), seeds.len(), "one report for each seed");
    for seed in &report.seeds {
        let expected = if seed.address == Some(good.address()) {
            matches!(seed.outcome, SeedOutcome::Joined { members: 2 })
        } else if seed.address == Some(closed) {
            matches!(seed.outcome, SeedOutcome::Failed(SeedError::Refused) | SeedOutcome::Pending)
        } else if seed.seed.starts_with("no-such-host") {
            matches!(seed.outcome, SeedOutcome::Unresolved(_) | SeedOutcome::Pending)
        } else {
            seed.outcome == SeedOutcome::Pending
        };
        assert!(expected, "{seed}");
    }
    wait_until(|| good.members().live_len() == 2).await;
}

#[tokio::test]
async fn a_failed_join_names_the_reason() {
    let node = start_on_sockets("a", &[]).await;
    let closed = closed_port();
    let report = with_timeout(node.join([closed], Duration::from_secs(3_600))).await;
    assert!(!report.joined());
    assert_eq!(report.seeds[0].outcome, SeedOutcome::Failed(SeedError::Refused));
    assert!(report.seeds[0].to_string().contains("start the seed"), "{}", report.seeds[0]);
}

#[tokio::test(start_paused = true)]
async fn a_join_ends_at_its_deadline_or_when_dropped() {
    let node = start("a", &[]).await;
    let hole = in_memory::bind();
    let (seed, began) = ([hole.local()], Instant::now());
    let report = with_timeout(node.join(seed, Duration::from_millis(50))).await;
    assert_eq!(report.seeds[0].outcome, SeedOutcome::Pending);
    assert_eq!(began.elapsed(), Duration::from_millis(50));

    let endless = node.join(seed, Duration::from_secs(3_600));
    assert!(tokio::time::timeout(Duration::from_millis(50), endless).await.is_err());
    assert!(node.condition().is_healthy());
}

#[tokio::test]
async fn a_node_with_seeds_is_ready_once_a_seed_lets_it_in() {
    let closed = closed_port();
    let node = loopback_builder("b").seeds([closed]).start().await.expect("it starts");
    wait_until(|| node.stats().sockets.streams_failed >= 3).await;
    assert!(!node.is_ready(), "failing seeds do not make it start a cluster of its own");

    let seed = loopback_builder("a").bind(closed).start().await.expect("the port is free");
    assert!(seed.is_ready(), "without seeds it begins the cluster");
    with_timeout(node.ready()).await.expect("it runs");
    wait_until(|| seed.members().live_len() == 2 && node.members().live_len() == 2).await;
}

#[tokio::test]
async fn all_nodes_can_share_one_list_of_seeds() {
    let addresses = [closed_port(), closed_port(), closed_port()];
    let mut nodes: Vec<Node> = Vec::new();
    for (name, address) in ["a", "b", "c"].into_iter().zip(addresses) {
        let builder = loopback_builder(name).bind(address).seeds(addresses);
        nodes.push(builder.start().await.expect("the port is free"));
    }
    for node in &nodes {
        with_timeout(node.ready()).await.expect("it runs");
        wait_until(|| node.members().live_len() == 3).await;
    }
}

#[tokio::test]
async fn a_node_whose_only_seed_is_itself_begins_the_cluster() {
    let address = closed_port();
    let node =
        loopback_builder("a").bind(address).seeds([address]).start().await.expect("it starts");
    assert!(node.is_ready());

    let SocketAddr::V4(v4) = address else { panic!("it is IPv4") };
    let mapped = SocketAddr::from((v4.ip().to_ipv6_mapped(), v4.port()));
    node.shutdown().await;
    let again =
        loopback_builder("a").bind(address).seeds([mapped]).start().await.expect("it starts");
    assert!(again.is_ready(), "also with an IPv4-mapped address");
}

#[tokio::test(start_paused = true)]
async fn joining_fails_at_once_on_a_leaving_node() {
    let seed = start("a", &[]).await;
    let node = start("b", &[]).await;
    node.leave(Duration::from_secs(20)).await;
    let began = Instant::now();
    let report = with_timeout(node.join([seed.address()], Duration::from_secs(3_600))).await;
    assert!(began.elapsed() < PERIOD / 10, "{:?}", began.elapsed());
    assert!(!report.joined());
    assert!(report.seeds[0].to_string().contains("this node is leaving"), "{}", report.seeds[0]);
}

#[tokio::test]
async fn a_failed_start_names_the_setting_and_binds_nothing() {
    let free = closed_port();
    let long = "x".repeat(300);
    let wrong = [
        (loopback_builder("a").bind(free).tag("blob", &long), "256"),
        (loopback_builder("a").bind(free).zone(&long), "zone"),
        (loopback_builder(&long).bind(free), "name"),
        (loopback_builder("a").bind(free).period(Duration::from_nanos(1)), "period"),
        (loopback_builder("a").bind(free).advertise("0.0.0.0"), "advertise"),
        (loopback_builder("a").bind(free).seeds(["host:no-port"]), "seeds"),
        (loopback_builder("a").bind(free).event_buffer(0), "event_buffer"),
        (loopback_builder("a").bind("nonsense:no-port"), "bind"),
    ];
    for (builder, named) in wrong {
        let error = builder.start().await.expect_err(named).to_string();
        assert!(error.contains(named), "{named}: {error}");
        drop(TcpListener::bind(free).await.expect("the stream port is free"));
        drop(UdpSocket::bind(free).await.expect("the datagram port is free"));
    }
}

#[tokio::test]
async fn the_error_for_a_port_in_use_names_the_address() {
    let first = start_on_sockets("a", &[]).await;
    let error = loopback_builder("b").bind(first.bound()).start().await.expect_err("taken");
    assert!(matches!(error, NodeError::Bind { address, .. } if address == first.bound()));
    assert!(first.condition().running);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_finds_its_cluster_without_seeds() {
    let folder = tempfile::tempdir().expect("a folder");
    let state = |name: &str| loopback_builder(name).state_file(folder.path().join(name));
    let first = started(state("a")).await;
    let second = started(state("b").seeds([first.address()])).await;
    wait_until(|| first.members().live_len() == 2 && second.members().live_len() == 2).await;
    first.evict("c", Duration::from_secs(3_600), "slow").await.expect("there is room");
    wait_until(|| !second.bans().is_empty()).await;
    let life = first.own().expect("a member").life();
    first.shutdown().await;
    assert!(folder.path().join("a").exists(), "it is written before the node has stopped");
    let again = started(state("a")).await;
    assert!(again.own().expect("a member").life().generation > life.generation);
    wait_until(|| again.members().live_len() == 2).await;
    again.shutdown().await;
    second.shutdown().await;

    // All others are gone: it begins a cluster, and still knows the ban.
    let alone = started(state("b")).await;
    assert!(!alone.is_ready(), "it looks for the others first");
    with_timeout(alone.ready()).await.expect("it runs");
    assert_eq!(alone.bans()[0].reason, "slow");
}

#[tokio::test(start_paused = true)]
async fn halves_that_lost_power_in_turn_find_each_other_without_seeds() {
    let (network, folder) = (Network::new(0), tempfile::tempdir().expect("a folder"));
    let start = async |number: u8, seeds: &[SocketAddr]| {
        let name = format!("n{number}");
        let builder = Node::builder("power").state_file(folder.path().join(&name));
        let memory = network.bind(([127, 0, 0, number], 7_946).into());
        builder.name(name).seeds(seeds).start_on(memory).await.expect("it starts")
    };
    let meet = async |nodes: &[Node]| {
        let all = || nodes.iter().all(|node| node.members().live_len() == nodes.len());
        let met = async {
            while !all() {
                sleep(Duration::from_millis(100)).await;
            }
        };
        assert!(timeout(Duration::from_secs(60), met).await.is_ok(), "they have not met");
    };
    let first: [SocketAddr; 1] = [([127, 0, 0, 1], 7_946).into()];
    let mut nodes = Vec::new();
    for number in 1..=4 {
        nodes.push(start(number, &first).await);
    }
    meet(&nodes).await;
    // Each half runs alone for longer than the file needs to follow.
    for half in nodes.chunks(2) {
        for node in half {
            node.shutdown().await;
        }
        sleep(Duration::from_secs(12)).await;
    }
    let half = [start(1, &[]).await, start(2, &[]).await];
    meet(&half).await;
    sleep(Duration::from_secs(12)).await;
    for node in &half {
        node.shutdown().await;
    }
    let mut nodes = Vec::new();
    for number in 1..=4 {
        nodes.push(start(number, &[]).await);
    }
    meet(&nodes).await;
}

#[derive(Debug)]
struct Late(Arc<Mutex<Vec<String>>>);

impl Discovery for Late {
    async fn find(&self) -> std::io::Result<Vec<String>> {
        Ok(self.0.lock().expect("not poisoned").clone())
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_waits_for_seeds_that_are_found_later() {
    let seeds = Arc::default();
    let node = started(loopback_builder("a").discover(Late(Arc::clone(&seeds)))).await;
    assert!(!node.is_ready(), "it must not begin a cluster of its own");
    let other = start("b", &[]).await;
    seeds.lock().expect("not poisoned").push(other.address().to_string());
    with_timeout(node.ready()).await.expect("it runs");
    assert_eq!(node.members().live_len(), 2);

    seeds.lock().expect("not poisoned").clear();
    tokio::time::sleep(PERIOD * 10).await;
    assert_eq!(node.members().live_len(), 2, "a seed that is no longer listed stays a member");
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_is_ready_when_all_expected_members_have_met() {
    let expecting = |name: &str, seeds: Vec<SocketAddr>| {
        started(loopback_builder(name).seeds(seeds).bootstrap_expect(3))
    };
    let a = expecting("a", vec![]).await;
    let b = expecting("b", vec![a.address()]).await;
    wait_until(|| a.members().live_len() == 2 && b.members().live_len() == 2).await;
    tokio::time::sleep(PERIOD * 5).await;
    assert!(!a.is_ready() && !b.is_ready());
    let c = expecting("c", vec![a.address()]).await;
    for node in [&a, &b, &c] {
        with_timeout(node.ready()).await.expect("it runs");
    }
    c.shutdown().await;
    wait_until(|| a.members().live_len() == 2).await;
    assert!(a.is_ready(), "it counts only once");
}
