//! Seed addresses that lead to members, but that no member advertises.

use std::time::Duration;

use headcount::Event;
use tokio::time::sleep;

use super::faulty::{Faults, FaultyNetwork, translated};

#[cfg(feature = "system-tests")]
#[tokio::test(start_paused = true)]
async fn a_node_finds_a_second_cluster_among_many_aliases_of_the_first() {
    let size = if headcount_tiers::thorough() { 140 } else { 30 };
    for answers_from_alias in [true, false] {
        let network = FaultyNetwork::new();
        network.set(Faults {
            translates: answers_from_alias,
            forwards_streams: true,
            ..Faults::default()
        });
        let mut nodes = network.cluster(size).await;
        let second = network.start(size, |it| it).await;
        nodes.push(network.start(size + 1, |it| it.seeds([second.address()])).await);
        sleep(Duration::from_secs(3)).await;

        let joiner = network.start(size + 2, |it| it.seeds((0..=size).map(translated))).await;
        let mut events = joiner.events();
        sleep(Duration::from_secs(2)).await;
        assert_eq!(joiner.members().live_len(), usize::from(size) + 3);
        let events = std::iter::from_fn(|| events.try_next());
        let joins = events.filter(|event| matches!(event, Event::Seed { .. })).count();
        // Up to five joins begin before three aliases have admitted the node, and the second
        // cluster needs one.
        assert!((3..=6).contains(&joins), "{answers_from_alias}: {joins}");

        // A node does not gossip what its first joins bring, so some members may need a table
        // exchange.
        sleep(Duration::from_secs(8)).await;
        for node in nodes.iter().chain([&second]) {
            assert_eq!(node.members().live_len(), usize::from(size) + 3, "{}", node.name());
        }
    }
}
