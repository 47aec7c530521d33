//! Values and pauses in the voters' log.

use std::assert_matches;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use headcount_arbiter::{Client, Network};
use headcount_lead::ledger::{Keeper, Order};
use headcount_lead::{Answer, Arbiter, Candidate, Claim};
use tokio::time::sleep;

use crate::cluster::{Cluster, Link};
use crate::suite::{LEASE, Referee, claim, wait};

const NAMES: [&str; 3] = ["a", "b", "c"];

#[tokio::test(start_paused = true)]
async fn set_if_absent_has_one_winner_and_values_and_pauses_survive_snapshots_and_restarts() {
    let cluster = Cluster::start(&NAMES).await;
    let client = cluster.client("x");
    let set = async |value: &str| {
        let order = Order::SetIfAbsent("id".to_owned(), value.to_owned());
        client.order("g", &order).await.unwrap().values["id"].clone()
    };
    let values = join_all(NAMES.map(&set)).await;
    assert!(values.iter().all(|value| *value == values[0]), "{values:?}");
    client.order("g", &Order::Pause).await.unwrap();
    for count in 0..110 {
        client.order("other", &Order::Set("n".to_owned(), count.to_string())).await.unwrap();
    }
    for name in NAMES {
        cluster.restart(name).await;
    }
    sleep(LEASE * 5).await;
    assert_eq!(set("late").await, values[0]);
    let candidate = Candidate { name: "x".to_owned(), term: 1 };
    let claim = Claim { group: "g".to_owned(), candidate, lease: LEASE };
    assert_matches!(client.claim(&claim).await, Ok(Answer::Taken { .. }));
    client.order("g", &Order::Resume).await.unwrap();
    assert_matches!(client.claim(&claim).await, Ok(Answer::Granted(_)));
}

#[tokio::test(start_paused = true)]
async fn the_first_pause_works_with_one_of_three_voters_down() {
    let cluster = Cluster::start(&NAMES).await;
    let (client, leader) = (cluster.client("x"), cluster.leader().await);
    let follower = NAMES.into_iter().find(|name| *name != leader).unwrap();
    cluster.kill(follower);
    wait(&client, &Referee::default(), &claim("g", "x", 1)).await;
    assert!(client.order("g", &Order::Pause).await.unwrap().is_paused);

    // The pause survives, although the next majority needs the voter that has missed it.
    cluster.restart(follower).await;
    cluster.kill(&leader);
    sleep(LEASE * 5).await;
    assert!(client.order("g", &Order::Look).await.unwrap().is_paused);
}

#[tokio::test(start_paused = true)]
async fn a_raft_leader_that_restarts_answers_with_the_last_value() {
    for names in [&NAMES[..], &NAMES[..1]] {
        let cluster = Cluster::start(names).await;
        let client = cluster.client("x");
        // The last 20 are not in the snapshot.
        for count in 1..=120 {
            client.order("g", &Order::Set("n".to_owned(), count.to_string())).await.unwrap();
        }
        let leader = cluster.leader().await;
        for ms in [0, 10, 20, 30, 40] {
            names.iter().for_each(|name| cluster.kill(name));
            sleep(LEASE).await;
            cluster.restart(&leader).await;
            sleep(Duration::from_millis(ms)).await;
            for name in names.iter().filter(|name| **name != leader) {
                cluster.restart(name).await;
            }
            let status = cluster.voter(&leader).unwrap().order("g", &Order::Look).await.unwrap();
            assert_eq!(status.values["n"], "120");
        }
    }
}

/// Keeps a copy of the last request.
struct Recorder(Link, Arc<Mutex<Vec<u8>>>);

impl Network for Recorder {
    async fn call(&self, voter: &str, request: Vec<u8>) -> io::Result<Vec<u8>> {
        self.1.lock().unwrap().clone_from(&request);
        self.0.call(voter, request).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_copy_of_an_order_does_not_undo_a_newer_one() {
    let (cluster, last) = (Cluster::start(&NAMES).await, Arc::default());
    let client =
        Client::new(cluster.voters.clone(), Recorder(cluster.link("x"), Arc::clone(&last)));
    let set = |value: &str| Order::Set("k".to_owned(), value.to_owned());
    // The second of these changes nothing when it first arrives.
    for (older, newer) in
        [(set("1"), set("2")), (set("2"), set("3")), (Order::Pause, Order::Resume)]
    {
        client.order("g", &older).await.unwrap();
        let copy = last.lock().unwrap().clone();
        let expected = client.order("g", &newer).await.unwrap();
        cluster.voter("a").unwrap().answer(&copy).await;
        assert_eq!(client.order("g", &Order::Look).await.unwrap(), expected);
    }
}
