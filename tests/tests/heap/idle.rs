//! What jobs and maps add to the work of an idle node. Allocations stand for its CPU time.

use std::convert::Infallible;
use std::time::Duration;

use allocation_counter::measure;
use headcount::Node;
use headcount::testing::Network;
use tokio::runtime::Builder;
use tokio::time::sleep;

/// The allocations of three idle nodes in ten minutes, while each has the result of `add`.
fn idle_allocations<T>(add: impl Fn(&Node) -> T) -> u64 {
    let runtime = Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let network = Network::new(0);
    let start = async |port: u16| {
        let builder = Node::builder("idle").name(format!("n{port}"));
        let builder = builder.seeds((port > 1).then_some("127.0.0.1:1"));
        let node = builder.start_on(network.bind(([127, 0, 0, 1], port).into())).await.unwrap();
        (add(&node), node)
    };
    let _nodes = [1, 2, 3].map(|port| runtime.block_on(start(port)));
    let rest = || runtime.block_on(async { sleep(Duration::from_mins(10)).await });
    rest();
    measure(rest).count_total
}

#[test]
fn jobs_and_maps_add_no_allocations_to_an_idle_node() {
    let plain = idle_allocations(|_| ());
    let sharded = idle_allocations(|node| {
        let jobs = node.watch_ownership(|_| true).spawn_jobs(["a", "b", "c"], async |job| {
            job.stopping().await;
            Ok::<_, Infallible>(())
        });
        (jobs, node.watch_ownership(|_| true).into_named_map::<u32>("counts"))
    });
    eprintln!("allocations: {plain} without jobs and maps, {sharded} with them");
    assert!(sharded <= plain + plain / 100);
}
