//! The limits that the documentation of jobs states, with its figures.

use std::collections::BTreeSet;
use std::time::Duration;

use headcount::internal::scores;
use headcount::member::MemberId;
use headcount::{Doubt, Serving};
use tokio::time::{Instant, sleep, timeout};

use super::journal::Journal;
use super::service::{KEYS, Mode, Service};
use super::{CALM, Outcome, SECOND, is_worker, keys, lone_worker};

const THREE: [&str; 3] = ["a", "b", "c"];
const FIVE: [&str; 5] = ["a", "b", "c", "d", "e"];

#[tokio::test(start_paused = true)]
async fn nobody_runs_the_keys_of_a_stopped_runner() {
    let service = Service::start(1, &THREE, Mode::Plain).await;
    let own = service.jobs["a"].running().len();
    service.jobs["a"].stop(Duration::ZERO).await;
    sleep(10 * CALM).await;
    assert!(own > 0);
    assert_eq!(service.journal.running().len(), KEYS - own);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_leaves_is_dropped_in_that_call() {
    let (mut cluster, node) = lone_worker().await;
    cluster.add("b", |builder| builder).await;
    cluster.agreement().await;
    cluster.delay(SECOND / 100, ["a", "b"], ["a", "b"]);
    let own = node.clone();
    let _jobs = node.watch_ownership(is_worker).spawn_jobs(["job"], move |_| {
        let node = own.clone();
        async move {
            node.leave(3 * SECOND).await;
            node.shutdown().await;
            Outcome::Ok(())
        }
    });
    assert!(timeout(10 * CALM, node.stopped()).await.is_err());
    assert_eq!(node.own().map(|own| own.serving()), Some(Serving::NotServing));
}

#[tokio::test(start_paused = true)]
async fn a_key_that_is_removed_and_added_at_once_keeps_its_job() {
    let (_cluster, node) = lone_worker().await;
    let journal = Journal::default();
    let noted = journal.clone();
    let changes = node.watch_ownership(is_worker);
    let jobs = changes.spawn_jobs(["job"], move |job| noted.endless_job(&job));
    sleep(SECOND).await;
    jobs.set_keys(keys(0));
    jobs.set_keys(["job"]);
    sleep(SECOND).await;
    assert_eq!((journal.starts(), journal.running().len()), (1, 1));
}

#[test]
fn twelve_jobs_leave_one_of_six_workers_idle_in_over_half_of_all_sets_of_names() {
    let has_idle_worker = |set: &usize| {
        let workers = [0, 1, 2, 3, 4, 5].map(|number| MemberId::of(&format!("w{set}-{number}")));
        let owner = |key: &String| workers.map(scores(key.as_bytes())).into_iter().max();
        let owners = keys(12).iter().filter_map(owner).map(|(_, id)| id).collect::<BTreeSet<_>>();
        owners.len() < workers.len()
    };
    // Random owners would give 562.
    let sets = (0..1_000).filter(has_idle_worker).count();
    assert!((501..620).contains(&sets), "{sets}");
}

#[tokio::test(start_paused = true)]
async fn with_an_expected_size_a_replaced_host_stops_every_job() {
    let mut service = Service::start(1, &THREE, Mode::ExpectedSize).await;
    service.kill_host("b").await;
    assert_eq!(service.check(1, "the death of a host").await, "ac");
    service.add("b2").await;
    sleep(10 * CALM).await;
    service.check(0, "the replacement").await;

    service.cluster.node("a").forget(&["b"]).await.unwrap();
    assert_eq!(service.check(1, "forget").await, "ab2c");
}

/// It depends on when the first new process has last pinged the last old one.
#[tokio::test(start_paused = true)]
async fn a_deploy_of_voters_that_waits_only_for_readiness_can_stop_every_job() {
    let mut outages = 0;
    for seed in 0..10 {
        let mut service = Service::start(seed, &THREE, Mode::Voters).await;
        let since = Instant::now();
        for name in THREE {
            service.jobs[name].stop(Duration::ZERO).await;
            service.stop_and_leave(name).await;
            sleep(SECOND).await;
            service.add(name).await.ready().await.unwrap();
            sleep(SECOND).await;
        }
        service.check(1, "the deploy").await;
        let has_stopped = !service.journal.longest_time_without_jobs(since).is_zero();
        outages += usize::from(has_stopped && service.journal.restarts_in_place(since) > 0);
    }
    assert!(outages > 0);
}

#[tokio::test(start_paused = true)]
async fn nobody_runs_the_keys_of_a_member_without_a_majority() {
    let mut service = Service::start(1, &FIVE, Mode::Voters).await;
    service.stop_and_leave("e").await;
    service.stop_and_leave("d").await;
    assert_eq!(service.check(1, "two leaves").await, "abc");
    let of_c = service.jobs["c"].running();

    service.cluster.cut(["a"], ["b"]);
    sleep(10 * CALM).await;
    assert!(service.journal.running().iter().map(|(key, _)| key).eq(&of_c));
    assert!(of_c.len() < KEYS);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_restarts_while_its_seeds_are_dead_does_not_go_on_alone() {
    let mut service = Service::start(1, &["a", "b"], Mode::GoOnAloneAfter(10 * SECOND)).await;
    let seed = service.cluster.node("b").address();
    service.kill_host("b").await;
    assert_eq!(service.check(1, "the death of a host").await, "a");

    service.kill("a").await;
    let node = service.add_with("a", |builder| builder.seeds([seed])).await;
    service.check(0, "the restart").await;
    assert_eq!(node.doubt(), Some(Doubt::Joining));

    service.cluster.heal();
    service.add("b").await;
    assert_eq!(service.check(1, "the return of the host").await, "ab");
}
