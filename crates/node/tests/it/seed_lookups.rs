//! How often a running node looks up the names of its seeds.

use std::time::Duration;

use headcount::testing::Cluster;
use tokio::time::sleep;
use tracing::Level;

use crate::log::logged;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_node_that_loses_its_peers_does_not_wait_for_the_next_slow_lookup() {
    let lose_peer = async {
        let mut cluster = Cluster::new(1);
        cluster.add("a", |builder| builder).await;
        // Each lookup of this name fails without a name server, and is logged.
        let node = cluster.add("b", |builder| builder.seeds(["7001"])).await;
        // The lookups are then a minute apart.
        sleep(300 * SECOND).await;
        cluster.cut(["a"], ["b"]);
        cluster.until(|| node.doubt().is_some()).await;
        sleep(10 * SECOND).await;
        cluster
    };
    let lines = logged(Level::DEBUG, lose_peer).await;
    let of_b = lines.iter().filter(|line| line["span"]["node"] == "b");
    let while_alone = of_b.skip_while(|line| line["problem"] != "alone");
    let lookups = while_alone.filter(|line| line["target"] == "headcount::seeds::resolver").count();
    assert!(lookups >= 3, "{lookups}");
}
