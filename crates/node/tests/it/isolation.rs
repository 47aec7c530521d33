//! A node that has lost all its peers, and its two choices: to stop, or to go on alone.

use std::time::Duration;

use headcount::testing::Cluster;
use headcount::{Event, Node};
use tokio::time::{sleep, timeout};

use crate::doubt::owned_keys;

async fn wait_for(node: &Node, is_wanted: impl Fn(Event) -> bool) {
    let mut events = node.events();
    let found = async { while !is_wanted(events.next().await.expect("it runs")) {} };
    timeout(Duration::from_secs(60), found).await.expect("the event comes");
}

#[tokio::test(start_paused = true)]
async fn a_lone_survivor_takes_all_keys_or_none_until_its_peers_return() {
    let cluster = Cluster::start(3).await;
    sleep(Duration::from_secs(15)).await;
    let node = cluster.node("n0");
    let shares = owned_keys(node);
    assert!(shares[0] == shares[1] && (1..64).contains(&shares[0]), "{shares:?}");

    cluster.cut(["n0", "n1", "n2"], ["n1", "n2"]);
    wait_for(node, |event| matches!(event, Event::Isolated)).await;
    assert_eq!(owned_keys(node), [0, 64]);
    sleep(Duration::from_secs(600)).await;
    assert_eq!(owned_keys(node), [0, 64]);
    assert_eq!(node.assignment(|_| true).members().len(), 3);

    cluster.heal();
    wait_for(node, |event| matches!(event, Event::Reconnected)).await;
    assert!(!node.condition().isolated);
    cluster.until(|| owned_keys(node) == shares).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_cut_off_early_reports_no_difference_in_keys() {
    let cluster = Cluster::start(3).await;
    cluster.cut(["n0"], ["n1", "n2"]);
    for _ in 0..60 {
        sleep(Duration::from_secs(1)).await;
        let problems = cluster.node("n0").problems();
        assert!(problems.iter().all(|it| it.kind != "keys_differ"), "{problems:?}");
    }
    assert!(cluster.node("n0").condition().isolated);
}
