//! Jobs that keep failing show as a problem and in the metrics.

use headcount::Node;
use headcount::ownership::Job;
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use tokio::time::sleep;

use super::journal::Journal;
use super::{CALM, Outcome, SECOND, is_worker, keys, lone_worker, work_list};

fn problem(node: &Node) -> Option<String> {
    node.problems().into_iter().find(|it| it.kind == "jobs_failing").map(|it| it.message)
}

/// The running jobs, the failing jobs and the restarts.
fn metrics(node: &Node) -> [u64; 3] {
    let (mut registry, mut text) = (Registry::default(), String::new());
    headcount::metrics::register(node, &mut registry);
    encode(&mut text, &registry).expect("a text");
    ["jobs_running ", "jobs_failing ", "job_restarts_total "].map(|name| {
        text.lines().find_map(|line| line.strip_prefix(name)?.parse().ok()).expect(name)
    })
}

async fn fail_unless_good(job: Job) -> Outcome {
    if job.value() != "good" {
        return Err("the password hunter2 is wrong");
    }
    job.stopping().await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_job_is_a_problem_from_its_third_failure_until_it_has_run_for_30_s() {
    let (_cluster, node) = lone_worker().await;
    sleep(CALM).await;
    let map = work_list(&node);
    let _jobs = node.watch_ownership(is_worker).spawn_map_jobs(map.clone(), fail_unless_good);
    map.put("job", "bad").unwrap();
    sleep(SECOND / 4).await;
    assert_eq!((problem(&node), metrics(&node)), (None, [0, 0, 1]));
    sleep(SECOND / 4).await;
    assert_eq!(problem(&node).unwrap(), r#"1 job keeps failing: "job""#);
    assert_eq!(metrics(&node), [0, 1, 2]);

    map.put("job", "good").unwrap();
    sleep(29 * SECOND).await;
    assert_eq!(metrics(&node), [1, 1, 2]);
    sleep(2 * SECOND).await;
    assert_eq!((problem(&node), metrics(&node)), (None, [1, 0, 2]));
}

#[tokio::test(start_paused = true)]
async fn the_problem_has_a_few_keys_and_no_error_and_ends_with_the_keys() {
    let (_cluster, node) = lone_worker().await;
    let jobs = node.watch_ownership(is_worker).spawn_jobs(keys(50), fail_unless_good);
    sleep(CALM).await;
    let expected = r#"50 jobs keep failing: "job-00", "job-01", "job-02" and more"#;
    assert_eq!(problem(&node).unwrap(), expected);
    assert!(!format!("{:?}", node.problems()).contains("hunter2"));

    jobs.set_keys(keys(2));
    sleep(SECOND).await;
    assert_eq!(problem(&node).unwrap(), r#"2 jobs keep failing: "job-00", "job-01""#);
    drop(jobs);
    sleep(SECOND).await;
    assert_eq!((problem(&node), metrics(&node)[1]), (None, 0));
}

#[tokio::test(start_paused = true)]
async fn failures_between_good_runs_are_no_problem() {
    for good_run in [SECOND, 30 * SECOND] {
        let (_cluster, node) = lone_worker().await;
        let journal = Journal::default();
        let _jobs = node.watch_ownership(is_worker).spawn_jobs(["job"], move |job| {
            let is_good = journal.open("a", &job).number % 2 == 0;
            async move {
                if is_good {
                    sleep(good_run).await;
                }
                if is_good && good_run == SECOND { Ok(()) } else { Err("a fault") }
            }
        });
        for _ in 0..300 {
            sleep(SECOND).await;
            assert_eq!(problem(&node), None);
        }
    }
}
