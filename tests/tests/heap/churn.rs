//! The soak test in virtual time: members come and go under new names.

use std::ops::Range;
use std::time::Duration;

use allocation_counter::measure;
use headcount::Node;
use headcount::testing::Network;
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use tokio::runtime::{Builder, Runtime};
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

/// The memory for each member that is gone, as `docs/operations.md` gives it.
pub(crate) const BYTES_PER_NAME_MAX: i64 = 2_048;

struct Cluster {
    nodes: [Node; 3],
    network: Network,
    runtime: Runtime,
    missing_ttl: Duration,
}

async fn start(network: &Network, number: u16, missing_ttl: Duration) -> Node {
    let builder = Node::builder("churn")
        .name(format!("n{number}"))
        .seeds((number > 1).then_some("127.0.0.1:1"));
    let builder = builder.missing_ttl(missing_ttl).tombstone_ttl(SECOND * 20);
    builder.start_on(network.bind(([127, 0, 0, 1], number).into())).await.expect("it starts")
}

impl Cluster {
    fn start(missing_ttl: Duration) -> Cluster {
        let runtime = Builder::new_current_thread().enable_all().start_paused(true).build();
        let (runtime, network) = (runtime.expect("a runtime"), Network::new(0));
        let nodes = [1, 2, 3].map(|number| runtime.block_on(start(&network, number, missing_ttl)));
        let cluster = Cluster { nodes, network, runtime, missing_ttl };
        cluster.rest();
        cluster
    }

    fn rest(&self) {
        self.runtime.block_on(async { sleep(SECOND * 90).await });
    }

    fn start_and_kill(&self, numbers: Range<u16>) {
        self.runtime.block_on(async {
            for number in numbers {
                let node = start(&self.network, number, self.missing_ttl).await;
                sleep(SECOND * 2).await;
                node.shutdown().await;
            }
        });
        self.rest();
    }

    /// The bytes that the idle cluster sends, and the bytes that it allocates, which stand for its
    /// CPU time.
    fn idle_cost(&self) -> [u64; 2] {
        let stats = || self.nodes.iter().map(|node| node.stats().protocol);
        let sent = || stats().map(|it| it.bytes_sent + it.stream_bytes_sent).sum::<u64>();
        let (before, allocated) = (sent(), measure(|| self.rest()).bytes_total);
        [sent() - before, allocated]
    }
}

#[test]
fn an_old_cluster_costs_about_what_a_young_one_does() {
    let cluster = Cluster::start(SECOND * 30);
    let young = cluster.idle_cost();
    // Queues and caches grow to their working size first.
    cluster.start_and_kill(10..50);
    let per_name = measure(|| cluster.start_and_kill(50..150)).bytes_current / (3 * 100);
    let old = cluster.idle_cost();
    eprintln!("sent and allocated: {young:?} young, {old:?} old; {per_name} bytes for each name");
    assert!(old.into_iter().zip(young).all(|(old, young)| old * 2 <= young * 3));
    assert!(per_name <= BYTES_PER_NAME_MAX);
}

#[test]
fn a_scrape_allocates_nothing_for_further_missing_members() {
    let (cluster, mut registry) = (Cluster::start(Duration::from_hours(24)), Registry::default());
    let _entered = cluster.runtime.enter();
    headcount::metrics::register(&cluster.nodes[0], &mut registry);
    let [few, many] = [10..30, 30..110].map(|numbers| {
        cluster.start_and_kill(numbers);
        measure(|| encode(&mut String::new(), &registry).expect("text")).count_total
    });
    assert_eq!(cluster.nodes[0].health().missing, 100);
    assert!(many < few + 80, "{many} allocations with 100 missing members, {few} with 20");
}
