//! A confirmed write survives a crash of all hosts, and a create replaces no value that it has missed.

use std::fs;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use headcount::store::{DeliveryError, Error, SharedMap};
use tokio::time::sleep;

use super::saved_maps::{Hosts, text};
use super::{DAY, SECOND, SETTLE, crash};

#[tokio::test(start_paused = true)]
async fn confirmed_writes_survive_a_crash_of_all_hosts() {
    let names = ["a", "b", "c"];
    let mut hosts = Hosts::new(&names).await;
    for key in ["p", "q", "r"] {
        hosts.map("a").put(key, "1").unwrap();
        hosts.map("a").delivered(SECOND / 10).await.unwrap();
    }
    let folder = hosts.path("");
    for name in names {
        hosts.cluster.cut([name], names.into_iter().filter(|other| *other != name));
    }
    let files = names.map(|name| fs::read(hosts.path(&format!("{name}.maps"))).unwrap_or_default());
    for (name, file) in names.into_iter().zip(files) {
        crash(&mut hosts.cluster, &folder, name).await;
        fs::write(hosts.path(&format!("{name}.maps")), file).unwrap();
    }
    hosts.cluster.heal();
    hosts.start(&names).await;
    hosts.assert_all_have("p=1 q=1 r=1").await;
}

#[tokio::test(start_paused = true)]
async fn after_a_failed_save_the_peer_suffices_and_writes_do_not_try_the_disk() {
    let hosts = Hosts::new(&["a", "b"]).await;
    fs::create_dir(hosts.path("a.maps")).unwrap();
    for key in ["p", "q"] {
        hosts.map("a").put(key, "1").unwrap();
        assert_eq!(hosts.map("a").delivered(SECOND).await, Ok(()));
        assert!(!hosts.path("a.maps").is_file(), "{key}");
        let _ = fs::remove_dir(hosts.path("a.maps"));
    }
    sleep(SETTLE).await;
    assert!(hosts.path("a.maps").is_file());
}

fn create(map: &SharedMap, key: &str) {
    map.update(key, |value| value.cloned().or(Some("default".into()))).expect("it fits");
}

/// `c` is cut off, and knows it. It has seen the deletion of `deleted` and `again`.
async fn with_cut_off_host() -> Hosts {
    let hosts = Hosts::new(&["a", "b", "c"]).await;
    hosts.write("a", "old=1 deleted=1 again=1").await;
    hosts.write("a", "deleted again").await;
    hosts.cluster.cut(["c"], ["a", "b"]);
    sleep(SETTLE).await;
    assert!(hosts.cluster.node("c").doubt().is_some());
    hosts
}

#[tokio::test(start_paused = true)]
async fn a_create_behind_a_cut_loses_only_to_a_value_that_it_has_missed() {
    let hosts = with_cut_off_host().await;
    hosts.write("a", "missed=2 again=2 kept=2").await;
    ["missed", "again", "deleted", "new"].into_iter().for_each(|key| create(&hosts.map("c"), key));
    hosts.map("c").update("kept", |_| None).unwrap();
    let shown = "again=default deleted=default missed=default new=default old=1";
    assert_eq!(text(hosts.cluster.node("c")), shown);
    hosts.cluster.heal();
    hosts.assert_all_have("again=2 deleted=default kept=2 missed=2 new=default old=1").await;
}

#[tokio::test(start_paused = true)]
async fn other_writes_behind_a_cut_keep_their_date() {
    let hosts = with_cut_off_host().await;
    let expiring = |name: &str| hosts.cluster.node(name).store().map("e", Some(DAY));
    let [on_a, on_c] = ["a", "c"].map(expiring);
    on_a.put("k", "2").unwrap();
    hosts.map("a").put_at(UNIX_EPOCH + SECOND, "dated", "2").unwrap();
    hosts.write("a", "old=2 plain=2 gone=2").await;

    let map = hosts.map("c");
    create(&on_c, "k");
    map.update("old", |_| Some("3".into())).unwrap();
    map.try_update("dated", Some(UNIX_EPOCH + DAY), |_| Ok::<_, Error>(Some("3".into()))).unwrap();
    hosts.write("c", "plain=3 gone").await;
    hosts.cluster.heal();
    hosts.assert_all_have("dated=3 old=3 plain=3").await;
    assert_eq!(on_a.get("k"), Some(Bytes::from("default")));
}

#[tokio::test(start_paused = true)]
async fn the_create_of_a_current_node_wins_against_a_deletion_that_is_on_its_way() {
    let hosts = Hosts::new(&["a", "b"]).await;
    hosts.cluster.delay(SECOND / 5, ["a"], ["b"]);
    hosts.map("a").delete("k").unwrap();
    sleep(SECOND / 20).await;
    create(&hosts.map("b"), "k");
    hosts.assert_all_have("k=default").await;
}

fn has_disk_problem(hosts: &Hosts) -> bool {
    hosts.cluster.node("a").problems().iter().any(|it| it.kind == "state_file")
}

async fn write_within(hosts: &Hosts, seconds: u32) -> Result<(), DeliveryError> {
    hosts.map("a").put("p", "1").expect("it fits");
    hosts.map("a").delivered(SECOND * seconds).await
}

/// Runs `check` on two hosts with a saved entry, while their disk hangs.
fn while_the_disk_hangs(check: impl AsyncFnOnce(&Hosts)) {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder
        .enable_time()
        .start_paused(true)
        .max_blocking_threads(1)
        .build()
        .expect("a runtime");
    runtime.block_on(async {
        let hosts = Hosts::new(&["a", "b"]).await;
        hosts.write("a", "old=1").await;
        sleep(SETTLE).await;
        // All file operations wait for this thread, which also keeps the clock from advancing by itself.
        let (release, released) = std::sync::mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || released.recv());
        let clock = tokio::spawn(async {
            loop {
                tokio::time::advance(SECOND / 200).await;
            }
        });
        check(&hosts).await;

        clock.abort();
        drop(release);
        sleep(SECOND).await;
        assert!(!has_disk_problem(&hosts));
    });
}

#[test]
fn a_disk_that_hangs_is_a_problem_and_the_peer_suffices_until_it_answers() {
    while_the_disk_hangs(async |hosts| {
        let mut results = Vec::new();
        // The second writer is waiting when the save counts as failed.
        for seconds in [3, 8, 1] {
            results.push((write_within(hosts, seconds).await, has_disk_problem(hosts)));
        }
        assert_eq!(
            results,
            [(Err(DeliveryError::TimedOut), false), (Ok(()), true), (Ok(()), true)]
        );
    });
}

#[test]
fn a_disk_that_hangs_outside_a_save_delays_no_later_write() {
    while_the_disk_hangs(async |hosts| {
        // An idle node looks at its file every 10 s.
        sleep(SECOND * 21).await;
        assert_eq!((write_within(hosts, 1).await, has_disk_problem(hosts)), (Ok(()), true));
    });
}
