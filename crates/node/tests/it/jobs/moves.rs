//! A job's next owner waits for it.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use headcount::internal::JobInternals;
use headcount::ownership::{Job, Jobs};
use headcount::testing::Cluster;
use headcount::{Node, Serving};
use tokio::time::{Instant, sleep};

use super::journal::Journal;
use super::service::{KEYS, Mode, Service};
use super::{CALM, Outcome, SECOND, in_virtual_time, is_worker, keys};

const THREE: [&str; 3] = ["a", "b", "c"];
const FIVE: [&str; 5] = ["a", "b", "c", "d", "e"];

async fn add_worker(cluster: &mut Cluster, name: &str) -> Node {
    cluster.add(name, |builder| builder.tag("role", "worker")).await
}

#[tokio::test(start_paused = true)]
async fn in_a_deploy_every_job_commits_before_its_next_owner_starts() {
    for drains in [false, true] {
        let mut service = Service::start(1, &THREE, Mode::Plain).await;
        let since = Instant::now();
        for name in THREE {
            if drains {
                service.cluster.node(name).set_serving(Serving::Draining).await.unwrap();
            }
            service.cluster.node(name).leave(33 * SECOND).await;
            service.kill(name).await;
            sleep(SECOND).await;
            service.add(name).await;
            sleep(15 * SECOND).await;
        }
        let ended = service.journal.ended_since(since);
        let committed = ended.iter().filter(|run| run.has_committed).count();
        assert_eq!((ended.len(), committed), (2 * KEYS, 2 * KEYS));
        assert_eq!(service.journal.longest_overlap(since), Duration::ZERO);
    }
}

#[test]
fn with_a_quorum_no_two_jobs_of_a_key_overlap_in_a_partition() {
    let overlap = async |seed: u64| {
        let service = Service::start(seed, &FIVE, Mode::Voters).await;
        let (minority, majority) = FIVE.split_at(2 - seed as usize % 2);
        let (node, undrains) = (service.cluster.node("a"), seed.is_multiple_of(3));
        if undrains {
            node.set_serving(Serving::Draining).await.unwrap();
        }
        sleep(Duration::from_millis(3_000 + seed * 137 % 2_500)).await;
        let since = Instant::now();
        service.cluster.cut(minority, majority);
        node.set_serving(Serving::Serving).await.unwrap();
        sleep(Duration::from_millis(3_000 + seed * 7_919 % 30_000)).await;
        service.cluster.heal();
        service.check(1, "the heal").await;
        service.journal.longest_overlap(since)
    };
    for seed in headcount_tiers::seeds(0..10, 200) {
        assert_eq!(in_virtual_time(overlap(seed)), Duration::ZERO, "seed {seed}");
    }
}

/// Each job checks that it starts where the last job of its key has ended.
fn count_positions(node: &Node, ends: &Arc<Mutex<Vec<(String, bool)>>>) -> Jobs {
    let (positions, ends) = (node.store().map("positions", None), Arc::clone(ends));
    node.watch_ownership(is_worker).spawn_jobs(keys(KEYS), move |job| {
        let (positions, ends) = (positions.clone(), Arc::clone(&ends));
        async move {
            // Too large for a datagram, so gossip is slow.
            let position = positions.get(job.key()).map_or(0, |value| value.len() / 2_000);
            let runs =
                ends.lock().expect("no panic").iter().filter(|(key, _)| key == job.key()).count();
            job.stopping().await;
            positions.put(job.key(), vec![0; (runs + 1) * 2_000]).expect("it fits");
            ends.lock().expect("no panic").push((job.key().to_owned(), position == runs));
            Outcome::Ok(())
        }
    })
}

#[tokio::test(start_paused = true)]
async fn the_next_owner_has_the_last_writes_of_a_job() {
    let (mut cluster, ends, mut jobs) = (Cluster::new(0), Arc::default(), Vec::new());
    let names = Vec::from_iter((0..12).map(|number| format!("n{number}")));
    for name in &names {
        let node = add_worker(&mut cluster, name).await;
        node.ready_with_data().await.unwrap();
        jobs.push(count_positions(&node, &ends));
        sleep(SECOND * 5).await;
    }
    cluster.delay(SECOND / 100, &names, &names);
    for (number, name) in names.iter().enumerate() {
        if number % 2 == 0 {
            cluster.node(name).set_serving(Serving::Draining).await.unwrap();
            sleep(SECOND).await;
        }
        cluster.node(name).leave(33 * SECOND).await;
        cluster.kill(name).await;
        sleep(SECOND).await;
    }
    let ends = ends.lock().unwrap();
    assert!(ends.len() > 3 * KEYS && ends.iter().all(|(_, is_right)| *is_right), "{ends:?}");
}

#[tokio::test(start_paused = true)]
async fn a_second_drain_does_not_wait_for_the_writes_of_the_first() {
    let service = Service::start(1, &["a", "b"], Mode::Plain).await;
    let node = service.cluster.node("a");
    node.store().map("positions", None).put("key", "1").unwrap();
    service.cluster.delay(SECOND / 10, ["a"], ["b"]);
    let mut waits = Vec::new();
    for _ in 0..2 {
        sleep(CALM).await;
        let began = Instant::now();
        node.set_serving(Serving::Draining).await.unwrap();
        service.cluster.until(|| service.jobs["b"].running().len() == KEYS).await;
        waits.push(began.elapsed());
        node.set_serving(Serving::Serving).await.unwrap();
    }
    assert!(waits[1] + SECOND / 10 <= waits[0], "{waits:?}");
}

/// The time from a drain of `a` until `b` runs a job that never returns by itself.
async fn time_of_move(on_start: fn(&Job), deadline: Option<Duration>) -> Duration {
    let mut cluster = Cluster::new(0);
    let mut jobs = Vec::new();
    for name in ["a", "b"] {
        let changes = add_worker(&mut cluster, name).await.watch_ownership(is_worker);
        jobs.push(changes.spawn_jobs(keys(KEYS), move |job| {
            on_start(&job);
            pending::<Outcome>()
        }));
    }
    sleep(CALM).await;
    let (node, began) = (cluster.node("a"), Instant::now());
    match deadline {
        Some(deadline) => _ = node.leave(deadline).await,
        None => node.set_serving(Serving::Draining).await.expect("it runs"),
    }
    cluster.until(|| jobs[1].running().len() == KEYS).await;
    assert!(jobs[0].running().is_empty());
    began.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_job_that_ignores_the_notice_delays_its_keys_by_its_grace() {
    assert_eq!(time_of_move(|_| {}, None).await.as_secs(), 3);
    assert_eq!(time_of_move(|_| {}, Some(3 * SECOND)).await.as_secs(), 1);
    assert_eq!(time_of_move(|job| std::mem::forget(job.hold_key()), None).await.as_secs(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_job_gets_no_grace_if_its_next_owner_has_gone_on_without_it() {
    let service = Service::start(1, &FIVE, Mode::Plain).await;
    service.cluster.cut(["a", "b"], ["c", "d", "e"]);
    service.check(2, "the cut").await;
    let since = Instant::now();
    service.cluster.heal();
    service.check(1, "the heal").await;
    assert!(service.journal.ended_since(since).iter().all(|run| !run.has_committed));
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_goes_on_without_a_live_peer_after_three_detection_times() {
    let mut service = Service::start(1, &THREE, Mode::Plain).await;
    let node = service.add_with("d", |builder| builder.serving(Serving::Starting)).await;
    sleep(CALM).await;
    service.cluster.cut(["d"], ["a"]);
    node.set_serving(Serving::Serving).await.unwrap();
    let began = Instant::now();
    let waits = || {
        node.problems().iter().any(|it| it.kind == "keys_waiting" && it.message.contains("for a,"))
    };
    service.cluster.until(waits).await;
    assert_eq!(began.elapsed().as_secs(), 5);
    service.cluster.until(|| !service.jobs["d"].running().is_empty()).await;
    assert_eq!((began.elapsed().as_secs(), waits()), (15, false));
    assert_eq!(service.journal.longest_overlap(began), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_waits_for_more_members_gets_no_keys() {
    let (mut cluster, journal) = (Cluster::new(0), Journal::default());
    let mut jobs = Vec::new();
    for (name, expected) in [("a", 1), ("b", 4)] {
        let node =
            cluster.add(name, |it| it.tag("role", "worker").bootstrap_expect(expected)).await;
        let journal = journal.clone();
        jobs.push(
            node.watch_ownership(is_worker)
                .spawn_jobs(keys(KEYS), move |job| journal.endless_job(&job)),
        );
    }
    cluster.add("agent", |it| it.bootstrap_expect(4)).await;
    sleep(CALM).await;
    let serving = |cluster: &Cluster, name| cluster.node("a").member(name).unwrap().serving();
    assert_eq!(
        (serving(&cluster, "b"), serving(&cluster, "agent")),
        (Serving::Starting, Serving::Serving)
    );
    assert_eq!(jobs[0].running().len(), KEYS);

    cluster.add("last", |it| it).await;
    sleep(CALM).await;
    assert!(!jobs[1].running().is_empty() && journal.running().len() == KEYS);
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_waits_for_a_member_that_it_has_never_seen_as_selected() {
    let mut service = Service::start(1, &["a", "b"], Mode::Plain).await;
    service.cluster.node("a").set_serving(Serving::Draining).await.unwrap();
    assert_eq!(service.check(1, "the drain").await, "b");
    let since = Instant::now();
    service.cluster.node("b").change_tags([("role", None::<&str>)]).await.unwrap();
    sleep(SECOND / 2).await;
    service.add("c").await;
    assert_eq!(service.check(1, "the join").await, "c");
    assert_eq!(service.journal.longest_overlap(since), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn the_wait_behind_a_cut_link_begins_anew_when_keys_move() {
    for drains in [false, true] {
        let mut service = Service::start(1, &THREE, Mode::Plain).await;
        let node = service.add_with("d", |builder| builder.serving(Serving::Starting)).await;
        // With this many keys, some go from `a` to `d` in the drain.
        service.set_keys(4 * KEYS);
        sleep(CALM).await;
        service.cluster.cut(["d"], ["a"]);
        node.set_serving(Serving::Serving).await.unwrap();
        if !drains {
            sleep(SECOND / 2).await;
            node.set_serving(Serving::Starting).await.unwrap();
        }
        sleep(SECOND * 12).await;
        match drains {
            true => service.cluster.node("a").set_serving(Serving::Draining).await.unwrap(),
            false => node.set_serving(Serving::Serving).await.unwrap(),
        }
        let began = Instant::now();
        let has_its_keys = || {
            !service.jobs["d"].running().is_empty() && service.journal.running().len() == 4 * KEYS
        };
        service.cluster.until(has_its_keys).await;
        assert_eq!(began.elapsed().as_secs(), 15, "{drains}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_drains_again_and_again_behind_a_cut_link_does_not_extend_the_wait() {
    let mut service = Service::start(1, &THREE, Mode::Plain).await;
    let node = service.add_with("d", |builder| builder.serving(Serving::Starting)).await;
    sleep(CALM).await;
    service.cluster.cut(["d"], ["a"]);
    node.set_serving(Serving::Serving).await.unwrap();
    for serving in [Serving::Draining, Serving::Serving].repeat(2) {
        service.cluster.node("a").set_serving(serving).await.unwrap();
        sleep(SECOND * 4).await;
    }
    assert!(!service.jobs["d"].running().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_stopped_runner_waits_for_no_peer() {
    let service = Service::start(1, &THREE, Mode::Plain).await;
    service.jobs["a"].stop(SECOND).await;
    service.cluster.cut(["a"], ["b"]);
    service.cluster.node("b").set_serving(Serving::Draining).await.unwrap();
    sleep(10 * SECOND).await;
    let problems = service.cluster.node("a").problems();
    assert!(problems.iter().all(|it| it.kind != "keys_waiting"), "{problems:?}");
}

#[tokio::test(start_paused = true)]
async fn a_new_runner_with_a_quorum_does_not_wait_for_the_lease_of_an_old_failure() {
    let mut service = Service::start(1, &THREE, Mode::Voters).await;
    service.kill_host("c").await;
    sleep(30 * SECOND).await;
    service.jobs["a"].stop(SECOND).await;
    let changes = service.cluster.node("a").watch_ownership(is_worker).require_quorum();
    let jobs = changes.spawn_jobs(keys(KEYS), |_| pending::<Outcome>());
    sleep(SECOND).await;
    assert_eq!(jobs.running().len() + service.jobs["b"].running().len(), KEYS);
}
