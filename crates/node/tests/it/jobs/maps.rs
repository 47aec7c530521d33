//! Jobs that follow a shared map.

use std::time::Duration;

use headcount::internal::StoreInternals;
use headcount::ownership::Jobs;
use headcount::store::SharedMap;
use headcount::testing::Cluster;
use headcount::{Node, Serving};
use tokio::time::{Instant, sleep};

use super::journal::Journal;
use super::{CALM, Outcome, SECOND, is_worker, keys, lone_worker, work_list};

/// A job that is asked to stop returns after as many seconds as its value says.
fn spawn(node: &Node, map: &SharedMap) -> (Jobs, Journal) {
    let journal = Journal::default();
    let noted = journal.clone();
    let jobs = node.watch_ownership(is_worker).spawn_map_jobs(map.clone(), move |job| {
        let run = noted.open("a", &job);
        async move {
            job.stopping().await;
            let seconds = String::from_utf8_lossy(job.value()).parse().expect("a number");
            sleep(SECOND * seconds).await;
            run.commit();
            Outcome::Ok(())
        }
    });
    (jobs, journal)
}

/// The value of each run, whether it has committed, and the whole seconds from `since` to its end.
fn runs(journal: &Journal, since: Instant) -> Vec<(String, bool, Option<u64>)> {
    let runs = journal.runs().into_iter().map(|run| {
        let ended = run.ended.map(|ended| (ended - since).as_secs());
        (String::from_utf8_lossy(&run.value).into_owned(), run.has_committed, ended)
    });
    runs.collect()
}

#[tokio::test(start_paused = true)]
async fn a_new_value_gives_the_job_its_grace_and_then_starts_a_job_with_the_latest_value() {
    for (seconds, grace, first) in
        [("1", None, (true, 1)), ("5", None, (false, 3)), ("5", Some(6 * SECOND), (true, 5))]
    {
        let (_cluster, node) = lone_worker().await;
        let map = work_list(&node);
        let (jobs, journal) = spawn(&node, &map);
        grace.into_iter().for_each(|grace| jobs.set_restart_grace(grace));
        for _ in 0..2 {
            map.put("job", seconds).unwrap();
            sleep(CALM).await;
        }

        let changed = Instant::now();
        map.put("job", "8").unwrap();
        sleep(SECOND / 2).await;
        map.put("job", "9").unwrap();
        sleep(CALM).await;
        let expected =
            [(seconds.to_owned(), first.0, Some(first.1)), ("9".to_owned(), false, None)];
        assert_eq!(runs(&journal, changed), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_or_expired_entry_drops_its_job() {
    let (_cluster, node) = lone_worker().await;
    sleep(CALM).await;
    let map = node.store().map("work", Some(20 * SECOND));
    let (jobs, journal) = spawn(&node, &map);
    let begun = Instant::now();
    map.put("deleted", "1").unwrap();
    map.put("expires", "2").unwrap();
    sleep(10 * SECOND).await;
    jobs.set_keys(["ignored"]);
    map.delete("deleted").unwrap();
    sleep(CALM).await;
    let ends = [("1".to_owned(), false, Some(10)), ("2".to_owned(), false, Some(20))];
    assert_eq!(runs(&journal, begun), ends);
}

#[tokio::test(start_paused = true)]
async fn no_job_starts_before_the_store_has_the_data_of_its_peers() {
    let mut cluster = Cluster::start(1).await;
    let map = work_list(cluster.node("n0"));
    keys(5_000).into_iter().for_each(|key| map.put(key, "0").unwrap());
    sleep(CALM).await;

    let node = cluster.add("a", |builder| builder.tag("role", "worker")).await;
    work_list(&node).put("own", "0").unwrap();
    let store = node.store().clone();
    let jobs = node.watch_ownership(is_worker).spawn_map_jobs(work_list(&node), move |job| {
        let was_early = !store.is_synchronized();
        async move {
            // A failed job would start again, so an early one stays.
            if !was_early {
                job.stopping().await;
                return Outcome::Ok(());
            }
            std::future::pending().await
        }
    });
    sleep(CALM).await;
    assert_eq!(jobs.running().len(), 5_001);
    let stop = Instant::now();
    jobs.stop(CALM).await;
    assert!(stop.elapsed() < Duration::from_secs(1), "a job has started too early");
}

#[tokio::test(start_paused = true)]
async fn after_a_cut_no_job_starts_with_an_entry_that_has_changed_meanwhile() {
    for seed in 0..5 {
        let mut cluster = Cluster::new(seed);
        let map = work_list(&cluster.add("b", |builder| builder).await);
        cluster.add("c", |builder| builder).await;
        let node = cluster.add("a", |builder| builder.tag("role", "worker")).await;
        let (jobs, journal) = spawn(&node, &work_list(&node));
        ["changed", "deleted"].into_iter().for_each(|key| map.put(key, "0").unwrap());
        sleep(CALM).await;

        cluster.cut(["a"], ["b", "c"]);
        sleep(CALM).await;
        assert!(jobs.running().is_empty());
        map.put("changed", "1").unwrap();
        map.delete("deleted").unwrap();
        sleep(SECOND).await;
        cluster.heal();
        sleep(CALM).await;
        let values = Vec::from_iter(journal.runs().into_iter().map(|run| run.value));
        assert_eq!(values, [b"0", b"0", b"1"], "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_arrives_together_with_a_drain_starts_no_job() {
    let (_cluster, node) = lone_worker().await;
    let map = work_list(&node);
    let (_jobs, journal) = spawn(&node, &map);
    // The runner needs several turns to stop these jobs.
    keys(300).into_iter().for_each(|key| map.put(key, "0").unwrap());
    sleep(CALM).await;
    // The driver then takes the drain before the runner sees the entry.
    let put = async { map.put("last", "0").unwrap() };
    tokio::join!(biased; node.set_serving(Serving::Draining), put).0.unwrap();
    sleep(CALM).await;
    assert_eq!(journal.runs().len(), 300);
}
