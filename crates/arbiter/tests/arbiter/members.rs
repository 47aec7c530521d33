//! The voters are members of a cluster, and use its encrypted streams.

use std::assert_matches;

use headcount::keys::Key;
use headcount::testing::Cluster;
use headcount_arbiter::{Elections, Voters};
use headcount_lead::{Arbiter, ArbiterError};

use crate::suite::{Referee, claim, wait};

#[tokio::test(start_paused = true)]
async fn members_vote_over_the_streams_of_their_cluster() {
    let (mut cluster, mut nodes) = (Cluster::new(0), Vec::new());
    for name in ["a", "b", "c", "d"] {
        nodes.push(
            cluster.add(name, |it| it.keys(Key::from_bytes([7; Key::BYTES]).to_text())).await,
        );
    }
    cluster.agreement().await;
    let (voters, disk) = (Voters::new(["a", "b", "c"]).unwrap(), tempfile::tempdir().unwrap());
    for node in &nodes[..3] {
        Elections::voter(node, voters.clone(), disk.path().join(node.name())).await.unwrap();
    }
    let client = Elections::client(&nodes[3], voters);
    let (referee, claim) = (Referee::default(), claim("g", "x", 1));
    let token = wait(&client, &referee, &claim).await;
    cluster.kill("a").await;
    assert_eq!(wait(&client, &referee, &claim).await, token, "b and c go on");
    cluster.kill("b").await;
    let refused = client.claim(&claim).await.unwrap_err();
    assert_matches!(refused, ArbiterError::NoMajority(_));
}
