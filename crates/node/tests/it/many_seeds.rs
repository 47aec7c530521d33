//! Joins through many seed addresses, as those of a headless service.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use headcount::Node;
use headcount::testing::{Cluster, Network};
use tokio::time::{Instant, sleep, timeout};

const MILLISECOND: Duration = Duration::from_millis(1);

fn address(host: u16) -> SocketAddr {
    let [high, low] = host.to_be_bytes();
    ([10, 0, high, low], 7_946).into()
}

async fn start(network: &Network, host: u16, seeds: Range<u16>) -> Node {
    let builder = Node::builder("seeds").name(format!("n{host}")).plain().seeds(seeds.map(address));
    builder.start_on(network.bind(address(host))).await.expect("it starts")
}

/// The time until each node sees this many members.
async fn time_to_see(nodes: &[Node], members: usize) -> Duration {
    let begun = Instant::now();
    let all_see = async {
        while !nodes.iter().all(|node| node.is_ready() && node.members().live_len() == members) {
            sleep(MILLISECOND * 5).await;
        }
    };
    timeout(Duration::from_secs(60), all_see).await.expect("they form one cluster");
    begun.elapsed()
}

/// A cluster that has been quiet for a while.
async fn cluster(network: &Network, hosts: Range<u16>) -> Vec<Node> {
    let mut nodes = Vec::new();
    for host in hosts.clone() {
        nodes.push(start(network, host, hosts.start..hosts.start + 1).await);
    }
    time_to_see(&nodes, hosts.len()).await;
    sleep(Duration::from_secs(3)).await;
    nodes
}

/// The addresses of the first nodes of a [`Cluster`].
fn all_of_cluster(size: u8) -> impl Iterator<Item = SocketAddr> {
    (1..=size).map(|host| ([127, 0, 0, host], 7_946).into())
}

#[tokio::test(start_paused = true)]
async fn a_join_through_all_members_takes_three_streams() {
    let mut cluster = Cluster::start(30).await;
    sleep(Duration::from_secs(3)).await;
    let node = cluster.add("new", |builder| builder.seeds(all_of_cluster(31))).await;
    cluster.agreement().await;
    sleep(Duration::from_secs(1)).await;
    let stats = node.stats();
    assert_eq!(stats.sockets.streams_opened - stats.protocol.exchanges_stream, 3);
}

#[tokio::test(start_paused = true)]
async fn one_live_seed_among_190_silent_ones_admits_a_node_within_a_second() {
    for live in [0, 95, 190] {
        let network = Network::new(0);
        let silent = (0..=190).filter(|host| *host != live);
        let _silent: Vec<_> = silent.map(|host| network.bind(address(host))).collect();
        let nodes = [start(&network, live, 0..0).await, start(&network, 200, 0..191).await];
        let time = time_to_see(&nodes, 2).await;
        assert!(time < Duration::from_secs(1), "{time:?}");
        sleep(Duration::from_secs(2)).await;
        assert_eq!(nodes[1].stats().sockets.streams_refused, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn the_search_goes_on_after_refusals_foreign_clusters_and_the_node_itself() {
    let (network, mut foreign) = (Network::new(0), Vec::new());
    for host in 0..20 {
        let builder = Node::builder("other").name("other").plain();
        foreign.push(builder.start_on(network.bind(address(host))).await.expect("it starts"));
    }
    let nodes = [start(&network, 298, 0..0).await, start(&network, 299, 0..300).await];
    assert!(time_to_see(&nodes, 2).await < Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn a_node_merges_all_clusters_that_its_seeds_belong_to() {
    let (network, mut nodes) = (Network::new(0), Vec::new());
    for island in 0..6 {
        nodes.extend(cluster(&network, island * 3..island * 3 + 3).await);
    }
    let newcomer = start(&network, 18, 0..19).await;
    let time = time_to_see(std::slice::from_ref(&newcomer), 19).await;
    assert!(time < MILLISECOND * 200, "{time:?}");
    time_to_see(&nodes, 19).await;
}

#[tokio::test(start_paused = true)]
async fn fifty_nodes_that_start_together_form_one_cluster_within_half_a_second() {
    for random_seed in headcount_tiers::seeds(0..1, 10) {
        for pause_ms in [0, 20] {
            let mut cluster = Cluster::new(random_seed);
            for number in 0..50 {
                sleep(MILLISECOND * pause_ms).await;
                cluster.add(&format!("n{number}"), |it| it.seeds(all_of_cluster(50))).await;
            }
            let time = time_to_see(&Vec::from_iter(cluster.nodes().cloned()), 50).await;
            assert!(time < MILLISECOND * 500, "{time:?} with {random_seed} and {pause_ms} ms");
        }
    }
}
