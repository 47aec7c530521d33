//! A graceful stop of the Raft leader. Time is virtual.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::cluster::Cluster;
use crate::suite::{LEASE, Referee, claim, wait};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// The voters, and their Raft leader. `down` followers have been killed.
async fn start(size: usize, down: usize) -> (Cluster, String) {
    let cluster = Cluster::start(&NAMES[..size]).await;
    wait(&cluster.client("x"), &Referee::default(), &claim("g", "x", 1)).await;
    let leader = cluster.leader().await;
    NAMES.iter().filter(|name| **name != leader).take(down).for_each(|name| cluster.kill(name));
    sleep(LEASE / 4).await;
    (cluster, leader)
}

/// The only pause is then the one that a crash would cause too.
#[tokio::test(start_paused = true)]
async fn leases_are_renewed_until_the_raft_leader_has_stopped() {
    for size in [1, 3, 5] {
        for down in 0..=size / 2 {
            let (cluster, leader) = start(size, down).await;
            let (client, referee, x) =
                (cluster.client("x"), Referee::default(), claim("g", "x", 1));
            let token = wait(&client, &referee, &x).await;
            let begun = Instant::now();
            cluster.voter(&leader).unwrap().hand_over().await;
            let renewed = timeout(LEASE, wait(&client, &referee, &x)).await;
            let pause = begun.elapsed();
            assert!(pause < Duration::from_millis(200), "{down} of {size} down: {pause:?}");
            assert_eq!(renewed, Ok(token));
            cluster.kill(&leader);
            if down < size / 2 {
                assert_eq!(wait(&client, &referee, &x).await, token, "{down} of {size} down");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_raft_leader_that_is_slow_to_stop_does_not_delay_the_election() {
    for (size, down) in [(5, 0), (5, 1)] {
        let (cluster, leader) = start(size, down).await;
        cluster.voter(&leader).unwrap().hand_over().await;
        let next = timeout(LEASE, cluster.leader_after(&leader)).await;
        assert!(next.is_ok(), "{down} of {size} down");
    }
}
