//! The voters as an arbiter, while the network, disks and processes fail. Time is virtual.

use std::assert_matches;
use std::time::Duration;

use headcount_arbiter::{StartError, Voter, VoterProblem, Voters};
use headcount_lead::{Answer, Arbiter, ArbiterError};
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::Cluster;
use crate::suite::{LEASE, Referee, all, claim, wait};

const ABC: [&str; 3] = ["a", "b", "c"];

/// After this time, each voter knows which others do not answer.
const NOTICE: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn three_voters_pass_the_arbiter_test_suite() {
    let cluster = Cluster::start(&ABC).await;
    all(&cluster.client("d")).await;
}

#[tokio::test(start_paused = true)]
async fn a_single_voter_passes_the_arbiter_test_suite() {
    let cluster = Cluster::start(&["a"]).await;
    all(&cluster.voter("a").unwrap()).await;
}

#[tokio::test(start_paused = true)]
async fn seats_and_tokens_survive_a_restart_of_all_voters() {
    let cluster = Cluster::start(&ABC).await;
    let (client, referee) = (cluster.client("d"), Referee::default());
    let (a, b) = (claim("g", "a", 1), claim("g", "b", 1));
    let mut last = wait(&client, &referee, &a).await;
    for _ in 0..3 {
        ABC.iter().for_each(|name| cluster.kill(name));
        for name in ABC {
            cluster.restart(name).await;
        }
        assert_eq!(wait(&client, &referee, &a).await, last);
        let next = wait(&client, &referee, &b).await;
        assert!(next > last, "{next} after {last}");
        referee.release(&client, "g", next).await.unwrap();
        last = wait(&client, &referee, &a).await;
        assert!(last > next, "{last} after {next}");
    }
}

#[tokio::test(start_paused = true)]
async fn losing_the_raft_leader_does_not_delay_the_expiry_of_a_lease() {
    let cluster = Cluster::start(&ABC).await;
    let (client, referee) = (cluster.client("d"), Referee::default());
    let first = wait(&client, &referee, &claim("g", "a", 1)).await;
    for _ in 0..5 {
        assert_eq!(wait(&client, &referee, &claim("g", "a", 1)).await, first);
        sleep(LEASE / 10).await;
    }
    let renewed = Instant::now();
    assert_eq!(wait(&client, &referee, &claim("g", "a", 1)).await, first);
    cluster.kill(&cluster.leader().await);
    wait(&client, &referee, &claim("g", "b", 1)).await;
    let after = renewed.elapsed();
    assert!(after < LEASE * 11 / 10, "b leads {after:?} after the last renewal");
}

#[tokio::test(start_paused = true)]
async fn claims_are_answered_while_one_voter_after_the_other_restarts() {
    let cluster = Cluster::start(&ABC).await;
    let (client, referee, x) = (cluster.client("d"), Referee::default(), claim("g", "x", 1));
    let token = wait(&client, &referee, &x).await;
    for _ in 0..6 {
        sleep(Duration::from_secs(1)).await;
        let leader = cluster.leader().await;
        let begun = Instant::now();
        cluster.voter(&leader).unwrap().hand_over().await;
        cluster.kill(&leader);
        assert_eq!(wait(&client, &referee, &x).await, token);
        assert!(begun.elapsed() < Duration::from_millis(200), "{:?}", begun.elapsed());
        cluster.restart(&leader).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_hands_over_without_a_pause_at_any_moment_of_a_grant() {
    let cluster = Cluster::start(&ABC).await;
    let (client, referee) = (cluster.client("d"), Referee::default());
    for ms in 0..12 {
        sleep(Duration::from_secs(1)).await;
        let (leader, x) = (cluster.leader().await, claim(&format!("g{ms}"), "x", 1));
        let stop = async {
            sleep(Duration::from_millis(ms)).await;
            cluster.voter(&leader).unwrap().hand_over().await;
            cluster.kill(&leader);
        };
        let begun = Instant::now();
        tokio::join!(wait(&client, &referee, &x), stop);
        assert!(begun.elapsed() < Duration::from_millis(200), "{ms} ms: {:?}", begun.elapsed());
        cluster.restart(&leader).await;
    }
}

#[tokio::test(start_paused = true)]
async fn voters_that_do_not_reach_each_other_say_so_until_they_do() {
    let cluster = Cluster::start(&ABC).await;
    let leader = cluster.leader().await;
    let other = ABC.into_iter().find(|name| *name != leader).unwrap();
    let problem = |name: &str| cluster.voter(name).unwrap().problem();
    cluster.cut(other);
    sleep(Duration::from_secs(10)).await;
    assert_eq!(problem(&leader), Some(VoterProblem::Silent(format!("{other}: no answer"))));
    assert_matches!(problem(other), Some(VoterProblem::NoMajority(_)));
    cluster.heal();
    sleep(Duration::from_secs(10)).await;
    assert_eq!(ABC.map(problem), [None, None, None]);
}

#[tokio::test(start_paused = true)]
async fn claims_fail_with_the_reason_until_the_majority_is_restored() {
    let cluster = Cluster::start(&ABC).await;
    let (client, referee, a) = (cluster.client("d"), Referee::default(), claim("g", "a", 1));
    let token = wait(&client, &referee, &a).await;
    cluster.kill("a");
    cluster.cut("c");
    sleep(NOTICE).await;
    let expected = "no majority of the voters answers, so nobody can become leader: \
                    a: connection refused; c: no answer";
    for result in [client.claim(&a).await, cluster.voter("b").unwrap().claim(&a).await] {
        assert_eq!(result.unwrap_err().to_string(), expected);
    }
    cluster.heal();
    assert_eq!(wait(&client, &referee, &a).await, token);
    cluster.restart("a").await;
    cluster.kill("b");
    assert_eq!(wait(&client, &referee, &a).await, token);
}

#[tokio::test(start_paused = true)]
async fn a_voter_without_its_log_votes_only_after_the_others_admitted_it() {
    let cluster = Cluster::start(&ABC).await;
    let (client, referee, x) = (cluster.client("d"), Referee::default(), claim("g", "x", 1));
    let token = wait(&client, &referee, &x).await;

    // Only b knows the seat. The empty a and c would be a majority.
    cluster.kill("b");
    cluster.lose("a");
    cluster.restart("a").await;
    sleep(NOTICE).await;
    let refused = client.claim(&x).await.unwrap_err().to_string();
    let reasons = "a: it has lost its log, and cannot vote until a majority of the others has admitted \
                   it; b: connection refused";
    assert!(refused.ends_with(reasons), "{refused}");

    cluster.restart("b").await;
    assert_eq!(wait(&client, &referee, &x).await, token);
    let admitted = async {
        while cluster.voter("a").unwrap().leader().is_none() {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(Duration::from_secs(10), admitted).await.expect("a is admitted");
    sleep(Duration::from_secs(1)).await;
    cluster.kill("c");
    assert_eq!(wait(&client, &referee, &x).await, token, "a votes again");
}

#[tokio::test(start_paused = true)]
async fn a_late_claim_for_a_released_lease_is_refused_and_blocks_no_other_claim() {
    let cluster = Cluster::start(&ABC).await;
    let (client, referee, x) = (cluster.client("d"), Referee::default(), claim("g", "x", 1));
    let token = wait(&client, &referee, &x).await;
    referee.release(&client, "g", token).await.unwrap();
    assert_matches!(client.claim(&x).await, Err(ArbiterError::Refused(_)));
    for next in [claim("g", "y", 1), claim("h", "x", 1)] {
        let answer = client.claim(&next).await;
        assert_matches!(answer, Ok(Answer::Granted(_)));
    }
}

#[tokio::test(start_paused = true)]
async fn five_voters_go_on_if_two_fail() {
    let cluster = Cluster::start(&["a", "b", "c", "d", "e"]).await;
    let (client, referee, x) = (cluster.client("f"), Referee::default(), claim("g", "x", 1));
    let token = wait(&client, &referee, &x).await;
    for _ in 0..2 {
        cluster.kill(&cluster.leader().await);
        let killed = Instant::now();
        assert_eq!(wait(&client, &referee, &x).await, token);
        assert!(killed.elapsed() < Duration::from_secs(1), "{:?}", killed.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn all_logs_can_be_lost_without_a_second_leader_or_an_old_token() {
    let cluster = Cluster::start(&ABC).await;
    let (client, referee) = (cluster.client("d"), Referee::default());
    let first = wait(&client, &referee, &claim("g", "x", 1)).await;
    ABC.iter().for_each(|name| cluster.lose(name));
    for name in ABC {
        cluster.restart(name).await;
    }
    // The referee checks that y does not lead during the lease of x.
    let second = wait(&client, &referee, &claim("g", "y", 1)).await;
    assert!(second > first, "{second} after {first}");
    let answer = client.claim(&claim("h", "x", 1)).await;
    assert_matches!(answer, Ok(Answer::Granted(_)), "the log is old enough");
    for name in ABC {
        cluster.restart(name).await;
    }
    cluster.leader().await;
    let begun = Instant::now();
    wait(&client, &referee, &claim("i", "x", 1)).await;
    assert!(begun.elapsed() < LEASE / 2, "a restart makes no log new: {:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn voters_100_ms_apart_grant_seats_and_are_quick_again_on_a_quick_network() {
    let cluster = Cluster::begin(&ABC).await;
    cluster.delay(Duration::from_millis(50));
    let (client, referee) = (cluster.client("d"), Referee::default());
    let mut x = claim("g", "x", 1);
    x.lease = Duration::from_secs(20);
    let token = wait(&client, &referee, &x).await;
    let leader = cluster.leader().await;
    assert_eq!(cluster.voter(&leader).unwrap().problem(), None);
    cluster.kill(&leader);
    assert_eq!(wait(&client, &referee, &x).await, token, "the others go on");
    cluster.restart(&leader).await;

    let short = claim("h", "x", 1);
    wait(&client, &referee, &short).await;
    // A voter looks for problems every two heartbeats.
    sleep(Duration::from_secs(1)).await;
    let problem = cluster.voter(&cluster.leader().await).unwrap().problem().unwrap().to_string();
    assert!(problem.contains("a lease of 2s") && problem.contains("use leases of"), "{problem}");

    cluster.delay(Duration::ZERO);
    sleep(Duration::from_secs(30)).await;
    cluster.kill(&cluster.leader().await);
    let killed = Instant::now();
    assert_eq!(wait(&client, &referee, &x).await, token);
    assert!(killed.elapsed() < Duration::from_secs(1), "{:?}", killed.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_was_cut_off_does_not_depose_the_leader() {
    let cluster = Cluster::start(&ABC).await;
    let leader = cluster.leader().await;
    for name in ABC.iter().filter(|name| **name != leader) {
        cluster.set_apart(name);
        sleep(Duration::from_secs(5)).await;
        cluster.heal();
        sleep(Duration::from_secs(5)).await;
        assert_eq!(cluster.leader().await, leader);
        assert_eq!(cluster.voter(name).unwrap().leader().as_ref(), Some(&leader));
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_was_away_for_long_gets_a_snapshot() {
    let cluster = Cluster::start(&ABC).await;
    let (client, referee) = (cluster.client("d"), Referee::default());
    let kept = wait(&client, &referee, &claim("kept", "x", 1)).await;
    cluster.kill("c");
    for term in 0..110 {
        let token = wait(&client, &referee, &claim("g", "x", term)).await;
        referee.release(&client, "g", token).await.unwrap();
    }
    cluster.restart("c").await;
    sleep(Duration::from_secs(1)).await;
    cluster.kill("a");
    assert_eq!(wait(&client, &referee, &claim("kept", "x", 1)).await, kept);
}

#[tokio::test(start_paused = true)]
async fn junk_is_answered_with_an_error() {
    let cluster = Cluster::start(&["a"]).await;
    let voter = cluster.voter("a").unwrap();
    for junk in [&b""[..], b"\xff\0", b"{}", b"{\"Voter\":[1,{\"Vote\":{}}]}", &[b'['; 100_000]] {
        let answer = String::from_utf8(voter.answer(junk).await).unwrap();
        assert!(answer.starts_with("{\"Failed\":\"unreadable request: "), "{answer}");
    }
    assert_matches!(voter.claim(&claim("g", "x", 1)).await, Ok(Answer::Granted(_)));
}

#[tokio::test(start_paused = true)]
async fn the_log_of_a_newer_program_is_refused() {
    let (cluster, disk) = (Cluster::begin(&["a"]).await, tempfile::tempdir().unwrap());
    {
        let values = redb::TableDefinition::<&str, &[u8]>::new("values");
        let file = redb::Database::create(disk.path().join("arbiter.redb")).unwrap();
        let change = file.begin_write().unwrap();
        change.open_table(values).unwrap().insert("format", b"2".as_slice()).unwrap();
        change.commit().unwrap();
    }
    let voters = Voters::new(["a"]).unwrap();
    let refused = Voter::start("a", voters, disk.path(), cluster.link("a")).await.unwrap_err();
    assert_matches!(refused, StartError::Newer { format: 2, .. });
    let text = refused.to_string();
    assert!(text.contains("has format 2, and this release knows formats up to 1: start"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn an_invalid_configuration_is_refused_with_the_reason() {
    let refused = Voters::new(["a", "b"]).unwrap_err().to_string();
    assert!(refused.starts_with("2 voters are no good choice: name 3"), "{refused}");

    let (cluster, disk) = (Cluster::start(&["a"]).await, tempfile::tempdir().unwrap());
    let start = async |name: &str, voters: &[&str]| {
        let voters = Voters::new(voters.iter().copied()).unwrap();
        Voter::start(name, voters, disk.path(), cluster.link(name)).await
    };
    let refused = start("d", &ABC).await.unwrap_err().to_string();
    assert_eq!(refused, "d is none of the voters a, b, c");
    let running = start("a", &ABC).await.unwrap();
    let refused = start("a", &ABC).await.unwrap_err().to_string();
    assert!(refused.contains("already open"), "{refused}");
    drop(running);
    let refused = loop {
        match start("b", &ABC).await.unwrap_err() {
            StartError::File { .. } => sleep(Duration::from_millis(10)).await,
            refused => break refused.to_string(),
        }
    };
    assert!(
        refused.contains("belongs to the voter a of a, b, c; give each voter its own directory"),
        "{refused}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_reelected_raft_leader_does_not_expire_a_lease_that_was_renewed_in_between() {
    let cluster = Cluster::start(&ABC).await;
    let (client, referee) = (cluster.client("d"), Referee::default());
    let (x, y) = (claim("g", "x", 1), claim("g", "y", 1));
    let token = wait(&client, &referee, &x).await;
    let first = cluster.leader().await;
    let mut leader = first.clone();
    loop {
        cluster.set_apart(&leader);
        leader = cluster.leader_after(&leader).await;
        if leader == first {
            break;
        }
        for _ in 0..5 {
            assert_eq!(wait(&client, &referee, &x).await, token);
            sleep(LEASE / 4).await;
        }
        cluster.heal();
        leader = cluster.leader().await;
    }
    let answer = referee.claim(&client, &y).await;
    assert_matches!(answer, Ok(Answer::Taken { .. }));
}

/// Each member is a voter and a candidate, and asks the voter in its own process.
#[tokio::test(start_paused = true)]
async fn there_are_never_two_leaders_under_voter_and_network_faults() {
    let cluster = Cluster::start(&ABC).await;
    let referee = Referee::default();
    let candidate = async |name: &str| {
        for term in 1..u64::MAX {
            let claim = claim("g", name, term);
            let mut renewals = 0;
            while renewals < 20 {
                sleep(LEASE / 5).await;
                let Some(voter) = cluster.voter(name) else { continue };
                if let Ok(Answer::Granted(token)) = referee.claim(&voter, &claim).await {
                    renewals += 1;
                    if renewals == 20 && term % 2 == 0 {
                        let _ = referee.release(&voter, "g", token).await;
                    }
                }
            }
        }
    };
    let faults = async {
        for round in 0..12 {
            let leader = cluster.leader().await;
            match round % 4 {
                0 => cluster.set_apart(&leader),
                1 => cluster.kill(&leader),
                2 => cluster.lose_one_in(4),
                _ => ABC.iter().for_each(|name| cluster.kill(name)),
            }
            sleep(LEASE * 3).await;
            cluster.heal();
            for name in ABC.iter().filter(|name| cluster.voter(name).is_none()) {
                cluster.restart(name).await;
            }
            let grants = referee.grants();
            while referee.grants() == grants {
                sleep(LEASE).await;
            }
        }
    };
    tokio::select! {
        _ = async { tokio::join!(candidate("a"), candidate("b"), candidate("c")) } => {}
        done = timeout(Duration::from_secs(3_600), faults) => done.expect("seats are granted again"),
    }
}
