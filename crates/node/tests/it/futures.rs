//! What callers may assume about the futures of the public API.

use std::time::Duration;

use headcount::Node;
use headcount::internal::inspector::Inspector;
use headcount::testing::Cluster;

const SECOND: Duration = Duration::from_secs(1);

fn drop_unpolled(_future: impl Future + Send + Sync) {}

#[tokio::test(start_paused = true)]
async fn a_future_is_send_and_sync_and_does_nothing_until_it_is_polled() {
    let cluster = Cluster::start(2).await;
    let node = cluster.node("n0");
    let (tags, parameters) = (node.own().unwrap().tags().clone(), node.parameters());

    drop_unpolled(node.leave(SECOND));
    drop_unpolled(node.shutdown());
    drop_unpolled(node.join(["127.0.0.1:1"], SECOND));
    drop_unpolled(node.set_tag("role", "db"));
    drop_unpolled(node.set_tags([("role", "db")]));
    drop_unpolled(node.set_parameters(parameters.detector, SECOND * 20));
    drop_unpolled(node.evict("n1", SECOND * 60, "a test"));
    drop_unpolled(node.call("n1", "echo", ""));
    drop_unpolled(node.view_of("n1"));
    drop_unpolled(node.catching_up());
    drop_unpolled(node.ready_with_data());
    drop_unpolled(node.store().refresh(SECOND));
    drop_unpolled(headcount::internal::lookup("localhost:1"));
    drop_unpolled(Inspector::new(&Node::builder("test")));
    tokio::time::sleep(SECOND * 5).await;

    assert_eq!(cluster.node("n1").members().live_len(), 2);
    assert_eq!(node.own().unwrap().tags(), &tags);
    assert_eq!(node.parameters(), parameters);
}
