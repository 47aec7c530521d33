//! The voters are members of a real cluster, and use its encrypted streams.

use std::time::Duration;

use headcount::Node;
use headcount::keys::Key;
use headcount_arbiter::{Elections, Voters};
use headcount_lead::{Arbiter, ArbiterError, Claim};

use crate::suite::{Referee, claim, wait};

async fn start(name: &str, seeds: &[String]) -> Node {
    let key = Key::from_bytes([7; Key::BYTES]).to_text();
    let builder = Node::builder("arbiter").name(name).keys(key).bind("127.0.0.1:0").seeds(seeds);
    let node = builder.period(Duration::from_millis(100)).start().await.unwrap();
    node.ready().await.unwrap();
    node
}

#[tokio::test]
async fn members_vote_over_the_streams_of_their_cluster() {
    let first = start("a", &[]).await;
    let seeds = [first.address().to_string()];
    let nodes =
        [first, start("b", &seeds).await, start("c", &seeds).await, start("d", &seeds).await];
    for node in &nodes {
        node.wait_for(nodes.len()).await.unwrap();
    }
    let (voters, disk) = (Voters::new(["a", "b", "c"]).unwrap(), tempfile::tempdir().unwrap());
    for node in &nodes[..3] {
        Elections::voter(node, voters.clone(), disk.path().join(node.name())).await.unwrap();
    }
    let client = Elections::client(&nodes[3], voters);
    let (referee, claim) = (Referee::default(), claim("g", "x", 1));
    let token = wait(&client, &referee, &claim).await;
    for node in &nodes[..2] {
        node.shutdown().await;
        if node.name() == "a" {
            assert_eq!(wait(&client, &referee, &claim).await, token, "b and c go on");
        }
    }
    // The client waits for a fifth of the lease. If c is the Raft leader, it answers only after five heartbeats, which
    // are longer on a busy host.
    let claim = Claim { lease: Duration::from_secs(15), ..claim };
    let refused = client.claim(&claim).await.unwrap_err();
    assert!(matches!(refused, ArbiterError::NoMajority(_)), "{refused}");
}
