//! A confirmed `evict`, `unban`, `forget` or `set` survives the end of its node.

use std::fs;
use std::path::Path;
use std::time::Duration;

use headcount::Node;
use headcount::config::Detector;
use headcount::internal::{ForgetOutcome, NodeInternals};
use headcount::testing::Cluster;
use tokio::time::{Instant, sleep};

use super::{DAY, LEAVE, SECOND, SETTLE, address, bans, crash, missing};

const HOSTS: [&str; 4] = ["a", "b", "c", "d"];

#[derive(Clone, Copy, Debug)]
enum Change {
    Evict,
    Unban,
    Forget,
    Set,
}

impl Change {
    const ALL: [Change; 4] = [Change::Evict, Change::Unban, Change::Forget, Change::Set];

    /// Returns the warning.
    async fn make(self, node: &Node) -> Option<String> {
        match self {
            Change::Evict => {
                node.evict_with_warning("new", DAY, String::new()).await.map(|it| it.warning)
            }
            Change::Unban => node.unban_with_warning("old").await.map(|it| it.warning),
            Change::Forget => {
                node.forget_with_outcomes(vec!["dead".into()]).await.map(|it| it.warning)
            }
            Change::Set => {
                let set = node.set_parameters_with_warning(Detector::Observers, SECOND * 6);
                set.await.map(|it| it.warning)
            }
        }
        .expect("the node runs")
    }

    fn holds_at(self, node: &Node) -> bool {
        match self {
            Change::Evict => bans(node).contains("new"),
            Change::Unban => !bans(node).contains("old"),
            Change::Forget => !missing(node).contains("dead"),
            Change::Set => node.parameters().detection_time == SECOND * 6,
        }
    }
}

async fn start(cluster: &mut Cluster, folder: &Path, host: &str) {
    cluster.add(host, |it| it.seeds((1..=4).map(address)).state_file(folder.join(host))).await;
}

/// `old` is banned, and `dead` is missing.
async fn prepared(seed: u64, folder: &Path, hosts: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(seed);
    for host in hosts {
        start(&mut cluster, folder, host).await;
    }
    cluster.add("dead", |it| it).await;
    sleep(SECOND * 6).await;
    cluster.kill("dead").await;
    cluster.node("a").evict("old", DAY, "").await.expect("the node runs");
    sleep(SETTLE).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_change_is_at_a_peer_within_a_few_round_trips() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = prepared(0, folder.path(), &HOSTS).await;
    cluster.delay(SECOND / 100, HOSTS, HOSTS);
    for change in Change::ALL {
        let began = Instant::now();
        assert_eq!(change.make(cluster.node("a")).await, None);
        assert!(began.elapsed() < SECOND / 4, "{change:?}: {:?}", began.elapsed());
        assert!(HOSTS[1..].iter().any(|host| change.holds_at(cluster.node(host))), "{change:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn behind_a_cut_a_change_warns_after_three_seconds_and_then_at_once() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = prepared(0, folder.path(), &HOSTS[..3]).await;
    cluster.cut(["a"], ["b", "c"]);
    for (change, longest) in [(Change::Evict, SECOND * 3), (Change::Unban, Duration::ZERO)] {
        let began = Instant::now();
        assert!(change.make(cluster.node("a")).await.unwrap().contains("no other member"));
        assert!(began.elapsed() <= longest, "{:?}", began.elapsed());
        sleep(SECOND * 5).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_sole_node_warns_only_if_it_cannot_write_its_state_file() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::new(0);
    let node = cluster.add("a", |it| it.state_file(folder.path().join("a"))).await;
    assert_eq!(Change::Evict.make(&node).await, None);
    assert!(fs::read_to_string(folder.path().join("a")).unwrap().contains("\"new\""));
    drop(folder);
    assert!(Change::Set.make(&node).await.unwrap().contains("not in the state file"));
}

#[tokio::test(start_paused = true)]
async fn a_leave_delivers_a_change_that_no_peer_has_confirmed() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = prepared(0, folder.path(), &HOSTS[..2]).await;
    cluster.delay(SECOND / 20, &HOSTS[..2], &HOSTS[..2]);
    let a = cluster.node("a").clone();
    assert!(tokio::time::timeout(SECOND / 1_000, Change::Evict.make(&a)).await.is_err());
    a.leave(LEAVE).await;
    cluster.kill("a").await;
    assert!(Change::Evict.holds_at(cluster.node("b")));
}

#[tokio::test(start_paused = true)]
async fn forget_has_an_outcome_for_each_name() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = prepared(0, folder.path(), &HOSTS[..2]).await;
    let (node, names) = (cluster.node("a"), ["dead", "b", "typo"]);
    let forgotten = node.forget_with_outcomes(names.map(String::from).into()).await.unwrap();
    let outcomes = Vec::from_iter(forgotten.result.into_iter().map(|(_, outcome)| outcome));
    assert_eq!(outcomes, [ForgetOutcome::Forgotten, ForgetOutcome::Live, ForgetOutcome::Unknown]);
    assert_eq!(node.forget(&names).await.unwrap(), ["dead"]);
}

#[tokio::test(start_paused = true)]
async fn commands_in_quick_succession_on_different_hosts_are_confirmed_at_once() {
    let cluster = Cluster::start(9).await;
    sleep(SETTLE).await;
    for (number, node) in (0..45).zip(Vec::from_iter(cluster.nodes()).into_iter().cycle()) {
        let (name, began) = (format!("x{number}"), Instant::now());
        let evicted = node.evict_with_warning(&name, DAY, String::new()).await.unwrap();
        assert!(evicted.warning.is_none() && began.elapsed() < SECOND / 4, "{name}");
        assert!(cluster.nodes().filter(|node| bans(node).contains(&name)).count() > 1, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn simultaneous_commands_are_in_both_state_files_when_they_return() {
    for (seed, lost) in (0..8).zip(["a", "b"].into_iter().cycle()) {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = prepared(seed, folder.path(), &HOSTS[..3]).await;
        cluster.kill("c").await;
        sleep(SETTLE).await;
        cluster.delay(SECOND / 50, ["a", "b"], ["a", "b"]);
        let forget = async |host, name: &str| {
            cluster.node(host).forget_with_outcomes(vec![name.to_owned()]).await.unwrap().warning
        };
        assert_eq!(tokio::join!(forget("a", "c"), forget("b", "dead")), (None, None));

        for host in ["a", "b"] {
            crash(&mut cluster, folder.path(), host).await;
        }
        fs::remove_file(folder.path().join(lost)).unwrap();
        for host in ["a", "b"] {
            start(&mut cluster, folder.path(), host).await;
        }
        sleep(SETTLE).await;
        assert_eq!(missing(cluster.node("a")), [].into(), "{seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_spreads_at_once_after_a_peer_has_forgotten_an_unknown_name() {
    for seed in 0..8 {
        let folder = tempfile::tempdir().unwrap();
        let cluster = prepared(seed, folder.path(), &HOSTS).await;
        cluster.node("a").forget(&["unknown"]).await.unwrap();
        cluster.node("b").evict("new", DAY, "").await.unwrap();
        sleep(SECOND).await;
        for node in cluster.nodes() {
            let is_banned = node.bans().iter().any(|ban| ban.name.as_str() == "new");
            assert!(is_banned, "{} with the seed {seed}", node.name());
        }
    }
}
