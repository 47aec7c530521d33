//! These tests run in paused time, so ten minutes pass at once and times are exact.

use std::assert_matches;
use std::net::SocketAddr;
use std::time::Duration;

use headcount::testing::Cluster;
use headcount::{Builder, Node, Serving};
use headcount_tower::{Damping, ServingMembers, address_in_tag};
use tokio::time::{Instant, sleep, timeout};
use tower::discover::Change;

use crate::harness::{replica, start, wait_until};

/// Starts a steady member, which is also the client, and a flapping one.
async fn steady_and_flapping(damping: Damping) -> (Node, Node, ServingMembers<SocketAddr>) {
    let steady = start(replica("steady", 1), &[]).await;
    let members = ServingMembers::builder(&steady).damping(damping);
    let members = members.endpoint(address_in_tag("http"));
    let flapping = start(replica("flapping", 2), &[&steady]).await;
    wait_until(|| steady.members().live_len() == 2).await;
    (steady, flapping, members)
}

/// The changes of the member `flapping` during `duration`: their times, and whether it was
/// inserted. Panics if another member is removed.
async fn changes(
    members: &mut ServingMembers<SocketAddr>,
    duration: Duration,
) -> Vec<(Instant, bool)> {
    let mut all = Vec::new();
    let listening = async {
        while let Some(change) = members.next().await {
            match change {
                Change::Insert(name, _) if name.as_str() == "flapping" => {
                    all.push((Instant::now(), true));
                }
                Change::Remove(name) if name.as_str() == "flapping" => {
                    all.push((Instant::now(), false));
                }
                Change::Insert(..) => {}
                Change::Remove(name) => panic!("{name} was removed"),
            }
        }
    };
    timeout(duration, listening).await.expect_err("the node runs");
    all
}

async fn toggle(node: &Node, interval: Duration, times: usize) {
    for time in 0..times {
        sleep(interval).await;
        let serving = if time % 2 == 0 { Serving::NotServing } else { Serving::Serving };
        node.set_serving(serving).await.expect("it runs");
    }
}

#[tokio::test(start_paused = true)]
async fn a_flapping_member_causes_few_changes_and_returns_when_steady() {
    let (_steady, flapping, mut members) = steady_and_flapping(Damping::default()).await;
    let minute = Duration::from_secs(60);
    let interval = Duration::from_secs(5);
    let (_, during) =
        tokio::join!(toggle(&flapping, interval, 120), changes(&mut members, minute * 10));
    assert!((4..=6).contains(&during.len()), "{} updates", during.len());
    assert_eq!(during.last().map(|(_, inserted)| *inserted), Some(false), "it is held back");
    let after = changes(&mut members, minute * 6).await;
    assert_eq!(after.iter().map(|(_, inserted)| *inserted).collect::<Vec<_>>(), [true]);
}

#[tokio::test(start_paused = true)]
async fn without_damping_each_flap_causes_a_change() {
    let (_steady, flapping, mut members) = steady_and_flapping(Damping::off()).await;
    let interval = Duration::from_secs(5);
    let (_, during) = tokio::join!(
        toggle(&flapping, interval, 120),
        changes(&mut members, Duration::from_secs(610))
    );
    assert_eq!(during.len(), 121);
}

#[tokio::test(start_paused = true)]
async fn a_single_flap_is_not_damped() {
    let (_steady, flapping, mut members) = steady_and_flapping(Damping::default()).await;
    let interval = Duration::from_secs(30);
    changes(&mut members, Duration::from_secs(1)).await;
    let start = Instant::now();
    let (_, during) = tokio::join!(
        toggle(&flapping, interval, 2),
        changes(&mut members, Duration::from_secs(90))
    );
    let whole: Vec<(u64, bool)> =
        during.iter().map(|(at, inserted)| ((*at - start).as_secs(), *inserted)).collect();
    assert_eq!(whole, [(30, false), (60, true)]);
}

#[tokio::test(start_paused = true)]
async fn a_damped_member_is_removed_at_once() {
    let (_steady, flapping, mut members) =
        steady_and_flapping(Damping::default().thresholds(1.0, 0.9)).await;
    changes(&mut members, Duration::from_secs(1)).await;
    let start = Instant::now();
    let interval = Duration::from_secs(40);
    let (_, during) = tokio::join!(
        toggle(&flapping, interval, 3),
        changes(&mut members, Duration::from_secs(150))
    );
    let whole: Vec<(u64, bool)> =
        during.iter().map(|(at, inserted)| ((*at - start).as_secs(), *inserted)).collect();
    assert_eq!(whole[0], (40, false));
    assert!(whole[1].1, "a penalty of one is above 0.9 for nine seconds only");
    assert_eq!(whole[2], (120, false), "{whole:?}");
}

#[tokio::test(start_paused = true)]
async fn a_damped_member_is_used_if_no_other_is_left() {
    let (steady, flapping, mut members) = steady_and_flapping(Damping::default()).await;
    let interval = Duration::from_secs(2);
    let (_, during) = tokio::join!(
        toggle(&flapping, interval, 10),
        changes(&mut members, Duration::from_secs(21))
    );
    assert_eq!(during.last().map(|(_, inserted)| *inserted), Some(false), "it is held back");
    steady.set_serving(Serving::Draining).await.expect("it runs");
    let mut changes = Vec::new();
    for _ in 0..2 {
        let change = timeout(Duration::from_secs(1), members.next()).await.expect("at once");
        changes.push(match change.expect("the node runs") {
            Change::Insert(name, _) => format!("+{name}"),
            Change::Remove(name) => format!("-{name}"),
        });
    }
    assert_eq!(changes, ["-steady", "+flapping"]);
}

#[tokio::test(start_paused = true)]
async fn a_killed_member_is_removed_at_once_and_its_successor_is_not_damped() {
    let serve = |builder: Builder| builder.tag("http", "127.0.0.1:1").serving(Serving::Serving);
    let mut cluster = Cluster::new(0);
    let steady = cluster.add("steady", serve).await;
    cluster.add("flapping", serve).await;
    // One penalty would hold it back for a minute.
    let members = ServingMembers::builder(&steady).damping(Damping::default().thresholds(1.0, 0.5));
    let mut members = members.endpoint(address_in_tag("http"));
    changes(&mut members, Duration::from_secs(5)).await;
    let at_once = Duration::from_millis(10);
    cluster.kill("flapping").await;
    assert_matches!(changes(&mut members, at_once).await[..], [(_, false)]);
    cluster.add("flapping", serve).await;
    assert_matches!(changes(&mut members, at_once).await[..], [(_, true)]);
}
