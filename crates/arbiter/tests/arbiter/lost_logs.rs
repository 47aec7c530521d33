//! What the voters advise when some of them start with empty directories. Time is virtual.

use std::time::Duration;

use headcount_arbiter::VoterProblem;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::suite::{Referee, claim, wait};

const ABC: [&str; 3] = ["a", "b", "c"];

/// Long enough for a check of the logs, even if a voter does not answer.
const NOTICE: Duration = Duration::from_secs(8);

async fn restart_empty(cluster: &Cluster, names: &[&str]) {
    names.iter().for_each(|name| cluster.lose(name));
    for name in names {
        cluster.restart(name).await;
    }
}

/// Fails if a running voter advises a new log within [`NOTICE`].
async fn assert_no_advice(cluster: &Cluster) {
    for _ in 0..100 {
        sleep(NOTICE / 100).await;
        for problem in ABC.iter().filter_map(|name| cluster.voter(name)?.problem()) {
            assert!(!matches!(problem, VoterProblem::LostLogs(_)), "{problem}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn every_voter_names_a_working_remedy_if_a_majority_has_lost_its_logs() {
    let cluster = Cluster::start(&ABC).await;
    for leader_survives in [true, false] {
        let leader = cluster.leader().await;
        let survivor = ABC.into_iter().find(|name| (*name == leader) == leader_survives).unwrap();
        let lost: Vec<&str> = ABC.into_iter().filter(|name| *name != survivor).collect();
        restart_empty(&cluster, &lost).await;
        sleep(NOTICE).await;

        let expected = VoterProblem::LostLogs(lost.join(", "));
        for name in ABC {
            assert_eq!(cluster.voter(name).unwrap().problem().as_ref(), Some(&expected), "{name}");
        }
        for part in ["stop all voters, delete", "values and pauses"] {
            assert!(expected.to_string().contains(part), "{expected}");
        }

        restart_empty(&cluster, &ABC).await;
        assert_no_advice(&cluster).await;
        wait(&cluster.client("d"), &Referee::default(), &claim("g", "x", 1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn no_voter_advises_a_new_log_while_the_old_one_can_recover() {
    let cluster = Cluster::start(&ABC).await;
    cluster.kill("b");
    cluster.kill("c");
    assert_no_advice(&cluster).await;

    restart_empty(&cluster, &["b"]).await;
    assert_no_advice(&cluster).await;

    cluster.restart("c").await;
    assert_no_advice(&cluster).await;
    assert_eq!(ABC.map(|name| cluster.voter(name).unwrap().problem()), [None, None, None]);
}
