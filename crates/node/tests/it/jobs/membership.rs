//! Jobs follow the members.

use std::time::Duration;

use headcount::Event;
use tokio::time::{Instant, sleep};

use super::SECOND;
use super::service::{Mode, Service};

#[tokio::test(start_paused = true)]
async fn every_key_has_one_job_after_each_change_of_the_cluster() {
    let mut service = Service::start(1, &["a", "b"], Mode::Plain).await;
    service.add("c").await;
    service.add("d").await;
    service.cluster.add("agent", |builder| builder).await;
    assert_eq!(service.check(1, "a join").await, "abcd");

    service.cluster.freeze("b").await;
    assert_eq!(service.check(1, "a freeze").await, "acd");
    service.cluster.thaw("b");
    service.cluster.kill("agent").await;
    assert_eq!(service.check(1, "a thaw").await, "abcd");

    service.cluster.cut(["a", "b"], ["c", "d"]);
    assert_eq!(service.check(2, "a partition").await, "abcd");
    service.cluster.heal();
    assert_eq!(service.check(1, "the heal").await, "abcd");
    service.cluster.cut(["a"], ["b", "c", "d"]);
    assert_eq!(service.check(1, "a partition of one").await, "bcd");
    service.cluster.heal();
    assert_eq!(service.check(1, "the second heal").await, "abcd");

    service.stop_and_leave("d").await;
    assert_eq!(service.check(1, "a leave").await, "abc");
    service.kill("c").await;
    assert_eq!(service.check(1, "a kill").await, "ab");
    service.kill_host("b").await;
    assert_eq!(service.check(0, "the death of one of two hosts").await, "");
    service.add("e").await;
    assert_eq!(service.check(1, "a replaced host").await, "ae");
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_stops_before_it_leaves_shares_no_job_with_its_successor() {
    let mut service = Service::start(1, &["a", "b"], Mode::Plain).await;
    let since = Instant::now();
    let mut events = service.cluster.node("a").events();
    service.stop_and_leave("b").await;
    while !matches!(events.next().await.unwrap(), Event::Left(_)) {}
    assert_eq!(service.check(1, "the leave").await, "a");

    let ended = service.journal.ended_since(since);
    assert!(!ended.is_empty() && ended.iter().all(|run| run.member == "b" && run.has_committed));
    assert_eq!(service.journal.longest_overlap(since), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn with_a_required_quorum_only_the_majority_works() {
    let service = Service::start(1, &["a", "b", "c", "d", "e"], Mode::Voters).await;
    service.cluster.cut(["a", "b"], ["c", "d", "e"]);
    assert_eq!(service.check(1, "a partition").await, "cde");
    service.cluster.cut(["c"], ["d", "e"]);
    assert_eq!(service.check(0, "a second partition").await, "");
    service.cluster.heal();
    assert_eq!(service.check(1, "the heal").await, "abcde");
}

#[tokio::test(start_paused = true)]
async fn a_deploy_of_voters_that_waits_for_catching_up_restarts_only_the_jobs_that_move() {
    let names = ["a", "b", "c"];
    for seed in 0..3 {
        let mut service = Service::start(seed, &names, Mode::Voters).await;
        let since = Instant::now();
        for name in names {
            service.stop_and_leave(name).await;
            sleep(SECOND).await;
            let node = service.add(name).await;
            node.wait_for(names.len()).await.unwrap();
            while node.catching_up().await.is_some() {
                sleep(SECOND / 10).await;
            }
        }
        service.check(1, "the deploy").await;
        assert_eq!(service.journal.restarts_in_place(since), 0, "seed {seed}");
    }
}
