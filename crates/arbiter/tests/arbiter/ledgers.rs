//! Values and pauses in the voters' log.

use futures_util::future::join_all;
use headcount_lead::ledger::{Keeper, Order};
use headcount_lead::{Answer, Arbiter, Candidate, Claim};
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::suite::LEASE;

const NAMES: [&str; 3] = ["a", "b", "c"];

#[tokio::test(start_paused = true)]
async fn one_of_several_values_wins_and_outlasts_snapshots_and_restarts_as_a_pause_does() {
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
    assert!(matches!(client.claim(&claim).await, Ok(Answer::Taken { .. })));
    client.order("g", &Order::Resume).await.unwrap();
    assert!(matches!(client.claim(&claim).await, Ok(Answer::Granted(_))));
}

#[tokio::test(start_paused = true)]
async fn only_the_first_value_needs_all_voters() {
    let cluster = Cluster::start(&NAMES).await;
    let (client, leader) = (cluster.client("x"), cluster.leader().await);
    let other = NAMES.into_iter().find(|name| *name != leader).unwrap();
    let order = Order::Set("k".to_owned(), "v".to_owned());
    cluster.cut(other);
    let error = client.order("g", &order).await.unwrap_err().to_string();
    assert!(error.contains(&format!("({other}: no answer)")), "{error}");
    cluster.heal();
    client.order("g", &order).await.unwrap();
    cluster.cut(other);
    assert_eq!(client.order("h", &order).await.unwrap().values["k"], "v");
}
