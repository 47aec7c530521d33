//! A saved copy of the maps is checked against the deletions that the peers may have forgotten.

use std::fs;

use headcount::Node;
use headcount::store::EntryChange;
use tokio::time::{Instant, sleep, timeout};

use super::saved_maps::{Hosts, text};
use super::{AGENT_LEAVE, DAY, SECOND, SETTLE, crash};

/// A limit of the maps under which a node remembers about 250 deletions.
pub(super) const SHARED_BYTES: usize = 40_000;

/// Deletes so many entries that all earlier deletions are forgotten.
pub(super) fn forget_deletions(node: &Node) {
    let jobs = node.store().map("jobs", None);
    (0..400).for_each(|key| jobs.delete(format!("{key:04}")).expect("a valid key"));
}

async fn small_hosts(names: &[&str]) -> Hosts {
    let mut hosts = Hosts::new(&[]).await;
    hosts.shared_bytes = SHARED_BYTES;
    hosts.start(names).await;
    sleep(SETTLE).await;
    hosts
}

/// `a` and `b` run, and have forgotten that they deleted `p`. The file of `c` has it.
async fn with_outdated_file() -> Hosts {
    let mut hosts = small_hosts(&["a", "b", "c"]).await;
    hosts.write("a", "p=1 q=1").await;
    hosts.stop(&["c"]).await;
    sleep(SECOND).await;
    hosts.write("a", "p").await;
    forget_deletions(hosts.cluster.node("a"));
    sleep(SETTLE).await;
    hosts
}

#[tokio::test(start_paused = true)]
async fn no_read_or_watch_shows_an_outdated_entry_and_a_copy_of_the_file_keeps_it() {
    let mut hosts = with_outdated_file().await;
    let file = fs::read(hosts.path("c.maps")).unwrap();
    hosts.cluster.delay(SECOND / 10, ["c"], ["a", "b"]);
    hosts.start(&["c"]).await;
    let mut changes = hosts.map("c").watch();
    while !hosts.cluster.node("c").is_ready_with_data() {
        assert!(hosts.map("c").get("p").is_none() && !text(hosts.cluster.node("c")).contains('p'));
        sleep(SECOND / 100).await;
    }
    assert_eq!(text(hosts.cluster.node("c")), "q=1");
    assert_eq!(changes.next().await, Some(EntryChange::Set { key: "q".into(), value: "1".into() }));
    assert!(timeout(SETTLE, changes.next()).await.is_err());
    assert!(fs::read(hosts.path("c.maps.unused-1")).unwrap().starts_with(&file));
}

#[tokio::test(start_paused = true)]
async fn a_host_whose_network_is_late_shows_its_file_but_revives_nothing() {
    let mut hosts = with_outdated_file().await;
    hosts.cluster.cut(["c"], ["a", "b"]);
    hosts.start(&["c"]).await;
    sleep(SECOND * 7).await;
    assert_eq!(text(hosts.cluster.node("c")), "p=1 q=1");
    hosts.write("c", "r=1").await;
    hosts.cluster.heal();
    hosts.assert_all_have("q=1 r=1").await;
}

#[tokio::test(start_paused = true)]
async fn an_old_file_revives_nothing_among_hosts_that_start_together() {
    for order in [["a", "b", "c"], ["c", "b", "a"]] {
        let mut hosts = with_outdated_file().await;
        hosts.stop(&["a", "b"]).await;
        hosts.start(&order).await;
        hosts.assert_all_have("q=1").await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_host_that_starts_first_and_restarts_alone_is_still_checked() {
    let mut hosts = with_outdated_file().await;
    hosts.stop(&["a", "b"]).await;
    for changes in ["r=1", "r=2"] {
        hosts.stop(&["c"]).await;
        hosts.start(&["c"]).await;
        sleep(SETTLE).await;
        hosts.write("c", changes).await;
    }
    assert_eq!(text(hosts.cluster.node("c")), "p=1 q=1 r=2");
    hosts.start(&["a", "b"]).await;
    hosts.assert_all_have("q=1 r=2").await;
}

#[tokio::test(start_paused = true)]
async fn a_file_that_opens_at_a_later_try_is_checked() {
    let mut hosts = with_outdated_file().await;
    let lock = fs::File::open(hosts.path("c.maps")).unwrap();
    lock.lock().unwrap();
    hosts.start(&["c"]).await;
    sleep(SETTLE).await;
    drop(lock);
    hosts.assert_all_have("q=1").await;
    assert!(hosts.path("c.maps.unused-1").exists());
}

#[tokio::test(start_paused = true)]
async fn old_entries_of_a_current_file_stay_when_the_peer_crashes_before_the_check() {
    for pause_ms in (0..700).step_by(50) {
        let mut hosts = small_hosts(&["a", "b"]).await;
        hosts.write("a", "p=1").await;
        forget_deletions(hosts.cluster.node("a"));
        sleep(SETTLE).await;
        hosts.stop(&["b"]).await;
        hosts.cluster.delay(SECOND / 8, ["a"], ["b"]);
        hosts.start(&["b"]).await;
        sleep(SECOND * pause_ms / 1_000).await;
        assert_eq!(text(hosts.cluster.node("b")), "", "the check is not over after {pause_ms} ms");
        let folder = hosts.path("");
        crash(&mut hosts.cluster, &folder, "a").await;
        sleep(SECOND * (pause_ms % 7)).await;
        hosts.start(&["a"]).await;
        hosts.assert_all_have("p=1").await;
        assert!(hosts.cluster.nodes().all(Node::is_ready_with_data), "{pause_ms}");
        assert!(!hosts.path("a.maps.unused-1").exists() && !hosts.path("b.maps.unused-1").exists());
    }
}

#[tokio::test(start_paused = true)]
async fn a_file_is_current_at_any_age_if_no_deletion_was_forgotten_since() {
    let mut hosts = small_hosts(&["a", "b"]).await;
    hosts.write("b", "p=1").await;
    forget_deletions(hosts.cluster.node("a"));
    sleep(SETTLE).await;
    hosts.write("b", "q=1").await;
    hosts.stop(&["a", "b"]).await;
    sleep(DAY * 30).await;
    hosts.start(&["a", "b"]).await;
    hosts.assert_all_have("p=1 q=1").await;
}

#[tokio::test(start_paused = true)]
async fn a_host_is_ready_only_when_it_shows_its_saved_maps() {
    for (returning, is_cut) in [(&["a", "b"][..], false), (&["a"], false), (&["a"], true)] {
        let mut hosts = Hosts::new(&["a", "b"]).await;
        hosts.write("a", "p=1").await;
        hosts.stop(&["a", "b"]).await;
        if is_cut {
            hosts.cluster.cut(["a"], ["b"]);
        }
        hosts.start(returning).await;
        let node = hosts.cluster.node("a");
        timeout(SETTLE, hosts.cluster.until(|| node.is_ready_with_data())).await.unwrap();
        assert_eq!(text(node), "p=1", "{returning:?} {is_cut}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_peer_of_a_restarted_sole_host_gets_its_maps_at_once() {
    let mut hosts = Hosts::new(&["a"]).await;
    hosts.write("a", "p=1").await;
    hosts.stop(&["a"]).await;
    hosts.start(&["a"]).await;
    sleep(SETTLE).await;
    let joined = Instant::now();
    hosts.start(&["b"]).await;
    hosts.cluster.until(|| text(hosts.cluster.node("b")) == "p=1").await;
    assert!(joined.elapsed() < SECOND * 2, "{:?}", joined.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_sole_host_brings_its_maps_to_two_new_hosts() {
    let mut hosts = Hosts::new(&["a"]).await;
    hosts.write("a", "p=1").await;
    hosts.stop(&["a"]).await;
    let key = hosts.key.clone();
    let b = hosts.cluster.add("b", |_| Node::builder("testing").name("b").keys(&key)).await;
    hosts.cluster.add("c", |it| it.seeds([b.address()]).keys(&key)).await;
    sleep(SETTLE).await;
    let path = hosts.path("a");
    hosts.cluster.add("a", |it| it.seeds([b.address()]).state_file(path).keys(&key)).await;
    hosts.assert_all_have("p=1").await;
}

#[tokio::test(start_paused = true)]
async fn an_outdated_file_that_cannot_be_replaced_takes_writes_and_is_checked_again() {
    let mut hosts = with_outdated_file().await;
    // As with a disk that has no room for a second file.
    fs::create_dir(hosts.path("c.maps.new")).unwrap();
    hosts.start(&["c"]).await;
    hosts.assert_all_have("q=1").await;
    assert!(!hosts.path("c.maps.unused-1").exists());
    hosts.stop(&["a", "b"]).await;
    hosts.write("c", "r=1").await;
    hosts.stop(&["c"]).await;

    fs::remove_dir(hosts.path("c.maps.new")).unwrap();
    hosts.start(&["a", "b", "c"]).await;
    hosts.assert_all_have("q=1 r=1").await;
    assert!(hosts.path("c.maps.unused-1").exists());
}

#[tokio::test(start_paused = true)]
async fn a_survivor_keeps_its_maps_when_an_empty_host_has_made_deletions() {
    // The first number fills over half of the room for tombstones, and the second one more than all.
    for deletions in [200, 400] {
        let mut hosts = small_hosts(&["a", "b"]).await;
        hosts.write("a", "p=1").await;
        hosts.stop(&["a", "b"]).await;
        sleep(SECOND).await;
        hosts.start(&["c", "d"]).await;
        sleep(SETTLE).await;
        let jobs = hosts.cluster.node("c").store().map("jobs", None);
        (0..deletions).for_each(|key| jobs.delete(format!("{key:04}")).unwrap());
        hosts.start(&["b"]).await;
        hosts.assert_all_have("p=1").await;
        assert!(!hosts.path("b.maps.unused-1").exists(), "{deletions}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_behind_a_cut_stays_although_the_cluster_has_forgotten_deletions_since() {
    let mut hosts = small_hosts(&["a", "b", "c"]).await;
    hosts.write("a", "p=1").await;
    hosts.cluster.cut(["c"], ["a", "b"]);
    sleep(SETTLE).await;
    hosts.write("c", "q=1").await;
    hosts.stop(&["c"]).await;
    hosts.write("a", "p").await;
    forget_deletions(hosts.cluster.node("a"));
    hosts.cluster.heal();
    hosts.start(&["c"]).await;
    hosts.assert_all_have("q=1").await;
}

/// As [`with_outdated_file`], but no tombstone shows that deletions are forgotten.
async fn with_outdated_file_and_few_tombstones() -> Hosts {
    let hosts = with_outdated_file().await;
    let jobs = hosts.cluster.node("a").store().map("jobs", None);
    (0..400).for_each(|key| jobs.put(format!("{key:04}"), "").expect("it fits"));
    sleep(SETTLE).await;
    hosts
}

#[tokio::test(start_paused = true)]
async fn forgotten_deletions_are_recorded_across_restarts_and_replacements() {
    // Each step stops some hosts, and starts others.
    let plans: [&[(&[&str], &[&str])]; 3] = [
        &[(&["a"], &["a"]), (&["b"], &["b"])],
        &[(&["a", "b"], &["a", "b"])],
        &[(&["a"], &["d"]), (&["b"], &["e"])],
    ];
    for plan in plans {
        let mut hosts = with_outdated_file_and_few_tombstones().await;
        for (stopped, started) in plan {
            hosts.stop(stopped).await;
            hosts.start(started).await;
            sleep(SETTLE).await;
        }
        hosts.start(&["c"]).await;
        hosts.assert_all_have("q=1").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_hand_over_passes_on_what_the_leaver_has_forgotten() {
    let mut hosts = with_outdated_file_and_few_tombstones().await;
    hosts.stop(&["b"]).await;
    hosts.start(&["d"]).await;
    let [a, d] = ["a", "d"].map(|name| hosts.cluster.node(name).clone());
    // With constant writes, the catch-up takes longer than the leave.
    let store = a.store().clone();
    tokio::spawn(async move {
        for value in 0..500 {
            let _ = store.set("busy", value.to_string());
            sleep(SECOND / 1_000).await;
        }
    });
    hosts.cluster.until(|| a.member("d").is_some()).await;
    assert!(!d.is_ready_with_data());
    a.leave(AGENT_LEAVE).await;
    assert_eq!(text(&d), "q=1");
    hosts.stop(&["a"]).await;
    sleep(SETTLE).await;
    hosts.start(&["c"]).await;
    hosts.assert_all_have("q=1").await;
}

#[tokio::test(start_paused = true)]
async fn a_file_has_the_time_of_the_leave_so_its_last_entries_are_checked() {
    let mut hosts = small_hosts(&[]).await;
    // The entries are then later than the save that follows them.
    hosts.cluster.set_clock("a", 5_000);
    hosts.start(&["a", "b", "c"]).await;
    sleep(SETTLE).await;
    hosts.write("a", "p=1 q=1").await;
    sleep(SETTLE).await;
    hosts.cluster.node("c").leave(AGENT_LEAVE).await;
    hosts.stop(&["c"]).await;
    sleep(SECOND).await;
    hosts.write("a", "p").await;
    forget_deletions(hosts.cluster.node("a"));
    sleep(SETTLE).await;
    hosts.start(&["c"]).await;
    hosts.assert_all_have("q=1").await;
}

#[tokio::test(start_paused = true)]
async fn an_outdated_entry_stays_deleted_if_the_only_peer_dies_during_the_catch_up() {
    let mut hosts = Hosts::new(&[]).await;
    hosts.shared_bytes = 8_000_000;
    hosts.start(&["a", "c"]).await;
    sleep(SETTLE).await;
    hosts.write("a", "p=1 q=1").await;
    hosts.stop(&["c"]).await;
    hosts.write("a", "p").await;
    let large = hosts.cluster.node("a").store().map("l".repeat(255), None);
    (0..4_000).for_each(|key| large.delete(format!("{key:0255}")).unwrap());
    (0..120).for_each(|key| large.put(format!("{key}"), vec![0; 60_000]).unwrap());

    hosts.cluster.delay(SECOND / 10, ["a"], ["c"]);
    hosts.start(&["c"]).await;
    sleep(SECOND * 7).await;
    assert!(!hosts.cluster.node("c").is_ready_with_data());
    assert_eq!(text(hosts.cluster.node("c")), "");
    hosts.stop(&["a"]).await;
    hosts.start(&["d"]).await;
    sleep(SETTLE).await;
    hosts.assert_all_have("q=1").await;
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_restarts_without_its_files_during_the_check_outdates_no_entry() {
    for pause_ms in (0..1_500).step_by(100) {
        let mut hosts = small_hosts(&["a", "b", "c"]).await;
        hosts.write("a", "p=1").await;
        hosts.stop(&["c"]).await;
        sleep(SECOND).await;
        forget_deletions(hosts.cluster.node("a"));
        sleep(SETTLE).await;

        // So `c` checks its file with `a`.
        hosts.cluster.delay(SECOND / 8, ["a"], ["c"]);
        hosts.cluster.delay(SECOND / 2, ["b"], ["c"]);
        hosts.start(&["c"]).await;
        sleep(SECOND * pause_ms / 1_000).await;
        hosts.stop(&["a"]).await;
        // The new process lacks the entry, and answers before `c` has learned of the restart.
        hosts.cluster.lose(1.0, ["a"], ["c"]);
        hosts.cluster.cut(["a"], ["b"]);
        hosts.cluster.add("a", |_| Node::builder("testing").name("a").keys(&hosts.key)).await;
        sleep(SETTLE).await;
        assert!(!hosts.path("c.maps.unused-1").exists(), "after {pause_ms} ms");
    }
}
