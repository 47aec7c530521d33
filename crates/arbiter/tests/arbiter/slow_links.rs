//! Voters on a link that is busy or long. Time is virtual.

use std::assert_matches;
use std::time::Duration;

use futures_util::future::{join_all, select_all};
use headcount::keys::Key;
use headcount::testing;
use headcount_arbiter::{Elections, Voters};
use headcount_lead::ledger::{Keeper, Order};
use headcount_lead::{Answer, Arbiter, Claim};
use tokio::time::{Instant, sleep, timeout};

use crate::cluster::Cluster;
use crate::suite::{LEASE, Referee, claim, wait};

const ABC: [&str; 3] = ["a", "b", "c"];
const HOSTS: [&str; 4] = ["a", "b", "c", "d"];

/// Whether leaders on all hosts keep their leases while the round trip jumps up and down twice. The
/// connections are encrypted, so a new one takes three round trips.
async fn leaders_stay(seed: u64, groups: u32, lease: Duration, round_trip: Duration) -> bool {
    let (mut cluster, disk) = (testing::Cluster::new(seed), tempfile::tempdir().unwrap());
    let voters = Voters::new(ABC).unwrap();
    let mut elections = Vec::new();
    for name in HOSTS {
        let key = Key::from_bytes([7; Key::BYTES]).to_text();
        let node = cluster.add(name, |it| it.keys(key)).await;
        elections.push(match ABC.contains(&name) {
            true => Elections::voter(&node, voters.clone(), disk.path().join(name)).await.unwrap(),
            false => Elections::client(&node, voters.clone()),
        });
    }
    sleep(lease * 2).await;

    let mut seats = Vec::new();
    for (group, elections) in (0..groups).zip(elections.iter().cycle()) {
        seats.push(elections.group(format!("g{group}")).lease(lease).campaign().await);
        sleep(lease / 4 / groups).await;
    }
    let jumps = async {
        for _ in 0..2 {
            sleep(lease * 2 + Duration::from_millis(seed * 37)).await;
            for index in 1..HOSTS.len() {
                cluster.delay(round_trip / 2, &HOSTS[..index], [HOSTS[index]]);
            }
            sleep(lease * 5).await;
            cluster.heal();
        }
    };
    tokio::select! {
        () = jumps => true,
        _ = select_all(seats.iter().map(|seat| Box::pin(seat.lost()))) => false,
    }
}

#[tokio::test(start_paused = true)]
async fn leaders_keep_their_leases_when_the_round_trip_jumps_to_a_tenth_of_the_lease() {
    for seed in headcount_tiers::seeds(0..2, 20) {
        for (groups, lease_s) in [(1, 3), (20, 3), (20, 10)] {
            let lease = Duration::from_secs(lease_s);
            let stay = leaders_stay(seed, groups, lease, lease / 10).await;
            assert!(stay, "{groups} groups with a lease of {lease:?}; HEADCOUNT_TEST_SEED={seed}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_jump_of_the_round_trip_starts_no_election_and_is_no_outage() {
    for round_trip in [300, 600, 1_500].map(Duration::from_millis) {
        let cluster = Cluster::start(&ABC).await;
        let leader = cluster.leader().await;
        cluster.delay(round_trip / 2);
        let jumped = Instant::now();
        for _ in 0..400 {
            sleep(Duration::from_millis(50)).await;
            for voter in ABC.map(|name| cluster.voter(name).unwrap()) {
                assert_eq!(voter.leader().as_ref(), Some(&leader), "{round_trip:?}");
                // Until the first answer, a second of silence looks like an outage.
                if round_trip < Duration::from_secs(1) || jumped.elapsed() > round_trip * 2 {
                    assert_eq!(voter.problem(), None, "{round_trip:?}");
                }
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_raft_leader_stays_after_a_short_outage_of_all_links() {
    let cluster = Cluster::start(&ABC).await;
    let leader = cluster.leader().await;
    // In between, the followers may agree on an election just after the outage, at their first try.
    let outages = (10..150).step_by(3).chain((400..2_000).step_by(70));
    for outage in outages.map(Duration::from_millis) {
        ABC.iter().for_each(|name| cluster.cut(name));
        sleep(outage).await;
        cluster.heal();
        sleep(Duration::from_secs(2)).await;
        assert_eq!(cluster.leader().await, leader, "after {outage:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_on_a_slow_link_stops_hedging() {
    let cluster = Cluster::start(&ABC).await;
    let (client, referee, x) = (cluster.client("d"), Referee::default(), claim("g", "x", 1));
    wait(&client, &referee, &x).await;
    cluster.delay(LEASE / 40);
    wait(&client, &referee, &x).await;
    let before = cluster.calls_from("d");
    for _ in 0..10 {
        wait(&client, &referee, &x).await;
    }
    assert_eq!(cluster.calls_from("d") - before, 10);
}

#[tokio::test(start_paused = true)]
async fn after_a_slow_answer_a_request_still_reaches_the_majority_of_five() {
    const FIVE: [&str; 5] = ["a", "b", "c", "d", "e"];
    for first_cut in 0..FIVE.len() {
        let cluster = Cluster::start(&FIVE).await;
        let (client, referee, x) = (cluster.client("f"), Referee::default(), claim("g", "x", 1));
        let token = wait(&client, &referee, &x).await;
        cluster.delay(LEASE / 20);
        wait(&client, &referee, &x).await;
        cluster.delay(Duration::ZERO);
        FIVE.iter().cycle().skip(first_cut).take(2).for_each(|name| cluster.cut(name));
        sleep(Duration::from_secs(1)).await;
        assert_eq!(client.claim(&x).await, Ok(Answer::Granted(token)), "{first_cut}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_calls_are_all_stuck_calls_again() {
    for voters in [&ABC[..1], &ABC] {
        let cluster = Cluster::start(voters).await;
        let (client, referee, x) = (cluster.client("d"), Referee::default(), claim("g", "x", 1));
        let token = wait(&client, &referee, &x).await;
        cluster.cut("d");
        let heal = async {
            sleep(LEASE * 2 / 5).await;
            cluster.heal();
        };
        assert_eq!(tokio::join!(client.claim(&x), heal).0, Ok(Answer::Granted(token)));
    }
}

#[tokio::test(start_paused = true)]
async fn the_longest_lease_causes_no_panic() {
    let cluster = Cluster::start(&ABC).await;
    let longest = Claim { lease: Duration::MAX, ..claim("g", "x", 1) };
    let answer = cluster.client("d").claim(&longest).await;
    assert_matches!(answer, Ok(Answer::Taken { .. }));
}

#[tokio::test(start_paused = true)]
async fn a_large_entry_is_sent_again_after_an_outage() {
    let cluster = Cluster::start(&ABC).await;
    let leader = cluster.leader().await;
    let followers = Vec::from_iter(ABC.into_iter().filter(|name| **name != leader));
    let voter = cluster.voter(&leader).unwrap();
    let write = async |value: String| {
        voter.order("g", &Order::Set("k".to_owned(), value)).await.unwrap();
    };
    cluster.cut(followers[0]);
    write("\"".repeat(4_000)).await;
    sleep(Duration::from_secs(2)).await;
    cluster.heal();
    sleep(Duration::from_secs(1)).await;

    cluster.kill(followers[1]);
    let begun = Instant::now();
    write("small".to_owned()).await;
    assert!(begun.elapsed() < Duration::from_millis(50), "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_voter_catches_up_over_a_link_that_is_too_slow_for_all_its_missing_entries_at_once() {
    let cluster = Cluster::start(&ABC).await;
    let leader = cluster.leader().await;
    let follower = ABC.into_iter().find(|name| **name != leader).unwrap();
    cluster.cut(follower);
    for group in 0..30 {
        let order = Order::Set("k".to_owned(), "v".repeat(4_000));
        cluster.voter(&leader).unwrap().order(&format!("g{group}"), &order).await.unwrap();
    }
    cluster.limit_rate(8_000);
    cluster.heal();
    sleep(Duration::from_secs(300)).await;
    assert_eq!(cluster.voter(follower).unwrap().groups().len(), 30);
}

#[tokio::test(start_paused = true)]
async fn one_request_outlasts_the_silent_death_of_the_raft_leader_again_and_again() {
    let cluster = Cluster::start(&ABC).await;
    let (client, referee, x) = (cluster.client("d"), Referee::default(), claim("g", "x", 1));
    let token = wait(&client, &referee, &x).await;
    for round in 0..4 {
        cluster.cut(&cluster.leader().await);
        let begun = Instant::now();
        assert_eq!(client.claim(&x).await, Ok(Answer::Granted(token)), "round {round}");
        assert!(
            begun.elapsed() < Duration::from_millis(500),
            "round {round}: {:?}",
            begun.elapsed()
        );
        cluster.heal();
        sleep(LEASE / 2).await;
    }
}

/// Either follower may have the higher id, which wins a tie of terms.
#[tokio::test(start_paused = true)]
async fn distant_voters_with_unequal_logs_elect_the_one_with_the_longer_log() {
    const ROUND_TRIP: Duration = Duration::from_millis(600);
    let elect = async |round: usize| {
        let cluster = Cluster::start(&ABC).await;
        let leader = cluster.leader().await;
        let mut followers = Vec::from_iter(ABC.into_iter().filter(|name| **name != leader));
        followers.rotate_left(round % 2);
        let (client, referee) = (cluster.client("d"), Referee::default());
        cluster.kill(followers[0]);
        let token = wait(&client, &referee, &claim("g", "x", 1)).await;

        cluster.delay(ROUND_TRIP / 2);
        cluster.cut(&leader);
        sleep(ROUND_TRIP * round as u32 / 8).await;
        cluster.restart(followers[0]).await;
        let next = timeout(ROUND_TRIP * 10, cluster.leader_after(&leader)).await;
        assert_eq!(next.as_deref(), Ok(followers[1]), "round {round}");
        let other = Claim { lease: ROUND_TRIP * 30, ..claim("g", "y", 1) };
        assert!(wait(&client, &referee, &other).await > token);
    };
    join_all((0..16).map(elect)).await;
}

#[tokio::test(start_paused = true)]
async fn distant_voters_start_and_hand_over() {
    const ROUND_TRIP: Duration = Duration::from_millis(600);
    let cluster = Cluster::begin(&ABC).await;
    cluster.delay(ROUND_TRIP / 2);
    let leader = timeout(ROUND_TRIP * 12, cluster.leader()).await.expect("a first leader");
    sleep(ROUND_TRIP * 30).await;
    let voter = cluster.voter(&leader).unwrap();
    voter.hand_over().await;
    assert!(voter.leader().is_some_and(|next| next != leader), "{:?}", voter.leader());
}
