//! A voter that has missed more than one request can carry. Time is virtual.

use std::time::Duration;

use headcount_arbiter::VoterProblem;
use headcount_lead::Token;
use headcount_lead::ledger::{Keeper, Order};
use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;
use crate::suite::{Referee, claim, wait};

const NAMES: [&str; 3] = ["a", "b", "c"];
const MINUTE: Duration = Duration::from_secs(60);

/// After this many entries, the Raft leader has dropped the first ones.
const SNAPSHOT_GROUPS: usize = 220;

/// JSON inflates this value sixfold, so that the snapshot exceeds 4 MiB.
fn largest_value() -> String {
    "\u{1}".repeat(3_800) + &"é".repeat(100)
}

/// Three voters, of which `late` is down and has missed all groups.
struct Outage {
    cluster: Cluster,
    leader: String,
    late: &'static str,
    other: &'static str,
    token: Token,
}

impl Outage {
    async fn new(groups: usize, value: &str) -> Outage {
        let cluster = Cluster::start(&NAMES).await;
        let (client, leader) = (cluster.client("x"), cluster.leader().await);
        let followers = Vec::from_iter(NAMES.into_iter().filter(|name| *name != leader));
        let order = Order::Set("k".to_owned(), value.to_owned());
        client.order("g0", &order).await.unwrap();
        cluster.kill(followers[0]);
        let token = wait(&client, &Referee::default(), &claim("before", "x", 1)).await;
        for group in 1..groups {
            client.order(&format!("g{group}"), &order).await.unwrap();
        }
        Outage { cluster, leader, late: followers[0], other: followers[1], token }
    }

    fn problem(&self) -> Option<VoterProblem> {
        self.cluster.voter(&self.leader).unwrap().problem()
    }

    /// Kills the other follower, and expects that the remaining voters grant a lease and have the
    /// same groups.
    async fn assert_late_voter_counts(&self) {
        self.cluster.kill(self.other);
        let values = |name| {
            let groups = self.cluster.voter(name).unwrap().groups();
            Vec::from_iter(groups.into_iter().map(|(group, status)| (group, status.values)))
        };
        let catch_up = async {
            while values(self.late) != values(&self.leader) {
                sleep(MINUTE / 60).await;
            }
        };
        timeout(MINUTE, catch_up).await.unwrap();
        let (client, referee) = (self.cluster.client("x"), Referee::default());
        assert!(wait(&client, &referee, &claim("after", "x", 1)).await > self.token);
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_cannot_take_a_large_snapshot_is_reported_until_it_has_caught_up() {
    let outage = Outage::new(SNAPSHOT_GROUPS, &largest_value()).await;
    outage.cluster.refuse_snapshot_parts(true);
    outage.cluster.restart(outage.late).await;
    sleep(MINUTE / 10).await;
    assert_eq!(outage.problem(), Some(VoterProblem::Behind(outage.late.to_owned())));
    outage.cluster.refuse_snapshot_parts(false);
    sleep(MINUTE / 10).await;
    assert_eq!(outage.problem(), None);
    outage.assert_late_voter_counts().await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_gets_entries_and_snapshots_over_a_slow_link() {
    for groups in [50, SNAPSHOT_GROUPS] {
        let outage = Outage::new(groups, &"é".repeat(500)).await;
        outage.cluster.limit_rate(50_000);
        outage.cluster.restart(outage.late).await;
        outage.assert_late_voter_counts().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_has_lost_its_log_is_admitted_over_a_slow_link() {
    let outage = Outage::new(SNAPSHOT_GROUPS, &"é".repeat(500)).await;
    outage.cluster.limit_rate(50_000);
    // The second loss interrupts the first admission.
    for time in [MINUTE / 20, MINUTE / 2] {
        outage.cluster.lose(outage.late);
        outage.cluster.restart(outage.late).await;
        sleep(time).await;
    }
    assert_eq!(outage.problem(), None);
    outage.assert_late_voter_counts().await;
}
