//! Wall clocks that are wrong, and their correction.

use std::time::Duration;

use headcount::Node;
use headcount::testing::Cluster;
use tokio::time::sleep;

use super::{DAY_MS, SECOND, SETTLE, bans, missing, names};

const HOUR: Duration = Duration::from_secs(3_600);
const HOUR_MS: i64 = 3_600_000;
const YEAR_MS: i64 = 365 * DAY_MS;

/// Everything works again this long after a correction.
const RECOVERY: Duration = Duration::from_secs(120);

fn put(node: &Node, lifetime: Option<Duration>, value: &'static str) {
    node.store().map("m", lifetime).put("k", value).expect("it is written");
}

fn assert_all_read(cluster: &Cluster, lifetime: Option<Duration>, value: &str, case: &str) {
    for node in cluster.nodes() {
        let read = node.store().map("m", lifetime).get("k");
        assert_eq!(read.as_deref(), Some(value.as_bytes()), "{case}, at {}", node.name());
    }
}

async fn cluster_with_entry_and_ban(hosts: usize) -> Cluster {
    let cluster = Cluster::start(hosts).await;
    put(cluster.node("n0"), Some(HOUR), "before");
    cluster.node("n0").evict("x", HOUR, "").await.expect("there is room");
    sleep(SETTLE).await;
    cluster
}

#[cfg(feature = "system-tests")]
#[tokio::test(start_paused = true)]
async fn a_minority_of_wrong_clocks_ends_no_entry_and_no_ban_on_other_hosts() {
    for (hosts, wrong) in [(2, 1), (3, 1), (5, 2), (11, 5)] {
        let mut cluster = cluster_with_entry_and_ban(hosts).await;
        let wrong: Vec<String> = (0..wrong).map(|number| format!("n{number}")).collect();
        wrong.iter().for_each(|name| cluster.set_clock(name, 2 * HOUR_MS));
        for _ in 0..90 {
            sleep(SECOND).await;
            for node in cluster.nodes().filter(|node| !wrong.iter().any(|it| it == node.name())) {
                assert!(node.store().map("m", Some(HOUR)).get("k").is_some(), "{hosts} hosts");
                assert_eq!(bans(node), names(["x"]), "{hosts} hosts");
            }
        }
        // A change publishes the list of a host with a wrong clock.
        cluster.node("n0").evict("y", HOUR, "").await.expect("there is room");
        assert!(cluster.node("n0").unban("y").await.expect("it runs"));
        sleep(SETTLE).await;
        wrong.iter().for_each(|name| cluster.set_clock(name, 0));
        sleep(RECOVERY).await;
        assert_all_read(&cluster, Some(HOUR), "before", &format!("{hosts} hosts"));
        cluster.nodes().for_each(|node| assert_eq!(bans(node), names(["x"]), "{hosts} hosts"));
    }
}

#[tokio::test(start_paused = true)]
async fn clocks_that_are_wrong_in_turn_never_form_a_majority() {
    let mut cluster = cluster_with_entry_and_ban(3).await;
    for name in ["n0", "n1"] {
        cluster.set_clock(name, 2 * HOUR_MS);
        sleep(SECOND * 10).await;
        assert_all_read(&cluster, Some(HOUR), "before", name);
        cluster.set_clock(name, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_starts_with_a_wrong_clock_goes_by_the_time_of_the_majority() {
    for ahead_ms in [2 * HOUR_MS, -2 * HOUR_MS] {
        let mut cluster = cluster_with_entry_and_ban(3).await;
        cluster.set_clock("wrong", ahead_ms);
        let wrong = cluster.add("wrong", |it| it).await;
        sleep(SETTLE).await;
        wrong.evict("y", HOUR, "").await.expect("there is room");
        put(&wrong, Some(HOUR), "after");
        sleep(SETTLE).await;
        assert_all_read(&cluster, Some(HOUR), "after", &format!("{ahead_ms} ms"));
        cluster.nodes().for_each(|node| assert_eq!(bans(node), names(["x", "y"])));
    }
}

#[tokio::test(start_paused = true)]
async fn everything_works_again_after_all_clocks_are_corrected() {
    for years in [-50, -1, 10, 200] {
        let (mut cluster, case) = (Cluster::new(0), format!("{years} years"));
        let hosts = ["a", "b", "c", "d"];
        for name in hosts {
            cluster.set_clock(name, years * YEAR_MS);
            cluster.add(name, |it| it).await;
        }
        let (a, b) = (cluster.node("a").clone(), cluster.node("b").clone());
        put(&a, None, "before");
        a.evict("x", SECOND, "").await.expect("there is room");
        sleep(SETTLE).await;
        for name in hosts {
            cluster.set_clock(name, 0);
            sleep(SECOND * 3).await;
        }
        sleep(RECOVERY - SECOND * 3).await;
        cluster.add("new", |it| it).await;
        sleep(SECOND * 5).await;
        assert_all_read(&cluster, None, "before", &case);
        put(&b, None, "after");
        put(&b, Some(HOUR), "after");
        b.evict("y", HOUR, "").await.expect("there is room");
        cluster.kill("d").await;
        sleep(SETTLE).await;
        assert_all_read(&cluster, None, "after", &case);
        assert_all_read(&cluster, Some(HOUR), "after", &case);
        for node in cluster.nodes() {
            let seen = (node.members().live_len(), missing(node), bans(node));
            assert_eq!(seen, (4, names(["d"]), names(["y"])), "{case}, at {}", node.name());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_is_refused_for_its_clock_joins_once_that_is_corrected() {
    let (mut cluster, folder) = (Cluster::start(2).await, tempfile::tempdir().expect("a folder"));
    let with_file = |it: headcount::Builder| it.state_file(folder.path().join("state"));
    cluster.set_clock("wrong", 20 * YEAR_MS);
    let wrong = cluster.add("wrong", with_file).await;
    sleep(SETTLE).await;
    assert!(!wrong.is_ready());
    cluster.set_clock("wrong", 0);
    sleep(RECOVERY).await;
    assert!(cluster.nodes().all(|node| node.is_ready() && node.members().live_len() == 3));
    // The state file has the generation of the wrong clock.
    cluster.kill("wrong").await;
    cluster.add("wrong", with_file).await;
    sleep(SETTLE).await;
    assert!(cluster.nodes().all(|node| node.is_ready() && node.members().live_len() == 3));
}

#[tokio::test(start_paused = true)]
async fn one_of_two_hosts_can_still_evict_after_its_clock_was_far_ahead() {
    let mut cluster = Cluster::start(2).await;
    cluster.set_clock("n0", 20 * YEAR_MS);
    sleep(SETTLE).await;
    cluster.node("n0").evict("x", HOUR, "").await.expect("there is room");
    cluster.set_clock("n0", 0);
    sleep(RECOVERY).await;
    cluster.node("n0").evict("y", HOUR, "").await.expect("there is room");
    sleep(SETTLE).await;
    assert!(bans(cluster.node("n1")).contains("y"));
}

#[tokio::test(start_paused = true)]
async fn the_sessions_of_one_host_do_not_outvote_the_clocks_of_the_others() {
    let mut cluster = cluster_with_entry_and_ban(3).await;
    for name in ["s0", "s1", "s2"] {
        cluster.add(name, |it| it.tag("session", "n0")).await;
    }
    sleep(SETTLE).await;
    ["n0", "s0", "s1", "s2"].iter().for_each(|name| cluster.set_clock(name, 2 * HOUR_MS));
    sleep(RECOVERY).await;
    assert_all_read(&cluster, Some(HOUR), "before", "three sessions");
    cluster.nodes().for_each(|node| assert_eq!(bans(node), names(["x"]), "{}", node.name()));
}
