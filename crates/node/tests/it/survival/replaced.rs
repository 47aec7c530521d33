//! Failed members whose places other members have taken.

use std::collections::BTreeMap;

use headcount::config::Detector;
use headcount::health::HealthLevel;
use headcount::testing::Network;
use headcount::view::QuorumView;
use headcount::{Builder, Event, Node};
use tokio::time::sleep;

use super::{LEAVE, SECOND, SETTLE, address, missing, names};

async fn start(
    network: &Network,
    host: u8,
    name: &str,
    with: impl FnOnce(Builder) -> Builder,
) -> Node {
    let builder = Node::builder("c").name(name).seeds([address(1)]).tombstone_ttl(SECOND * 30);
    with(builder).start_on(network.bind(address(host))).await.expect("it starts")
}

/// The members a, b and old, on the hosts 1 to 3.
async fn three(network: &Network, with: impl Fn(Builder) -> Builder) -> [Node; 3] {
    let nodes = [
        start(network, 1, "a", &with).await,
        start(network, 2, "b", &with).await,
        start(network, 3, "old", &with).await,
    ];
    sleep(SETTLE).await;
    nodes
}

fn successors(node: &Node) -> BTreeMap<String, String> {
    node.problems().into_iter().flat_map(|problem| problem.replaced_by).collect()
}

/// The level, the number of missing members, and how many of them are replaced.
fn health(node: &Node) -> (HealthLevel, usize, usize) {
    (node.health().level, node.health().missing, successors(node).len())
}

#[tokio::test(start_paused = true)]
async fn a_replaced_member_stays_missing_and_does_not_lower_the_health_level() {
    for detector in [Detector::Observers, Detector::Lifeguard] {
        for downtime in [SECOND / 100, SETTLE * 3] {
            let (network, with) = (Network::new(0), |it: Builder| it.detector(detector));
            let [a, b, old] = three(&network, with).await;
            old.shutdown().await;
            sleep(downtime).await;
            let new = start(&network, 3, "new", with).await;
            sleep(SETTLE * 3).await;
            let late = start(&network, 4, "late", with).await;
            sleep(SETTLE).await;
            for node in [&a, &b, &new, &late] {
                let case = format!("{} with {detector:?} and {downtime:?}", node.name());
                assert_eq!(health(node), (HealthLevel::Healthy, 1, 1), "{case}");
                assert_eq!((missing(node), &*successors(node)["old"]), (names(["old"]), "new"));
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_successor_needs_the_address_the_zone_and_the_tag_keys() {
    let cases = [
        (3, "x", "role", true),
        (4, "x", "role", false),
        (3, "y", "role", false),
        (3, "x", "job", false),
    ];
    for (host, zone, key, replaces) in cases {
        let network = Network::new(0);
        let [a, _b, old] = three(&network, |it| it.zone("x").tags([("role", "1")])).await;
        old.shutdown().await;
        let _new = start(&network, host, "new", |it| it.zone(zone).tags([(key, "2")])).await;
        sleep(SETTLE).await;
        let expected =
            if replaces { (HealthLevel::Healthy, 1, 1) } else { (HealthLevel::Degraded, 1, 0) };
        assert_eq!(health(&a), expected, "{host} {zone} {key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_replacement_lasts_while_the_successor_matches_and_is_live() {
    let network = Network::new(0);
    let [a, _b, old] = three(&network, |it| it.tags([("role", "db")])).await;
    old.shutdown().await;
    let new = start(&network, 3, "new", |it| it).await;
    sleep(SETTLE).await;
    assert_eq!([&a, &new].map(health), [(HealthLevel::Degraded, 1, 0); 2]);
    new.set_tag("role", "db").await.expect("there is room");
    sleep(SETTLE).await;
    assert_eq!([&a, &new].map(health), [(HealthLevel::Healthy, 1, 1); 2]);
    new.leave(LEAVE).await;
    sleep(SETTLE).await;
    assert_eq!(health(&a), (HealthLevel::Critical, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_replaced_member_that_is_forgotten_hides_no_other_failure() {
    let network = Network::new(0);
    let [a, b, old] = three(&network, |it| it).await;
    old.shutdown().await;
    let _new = start(&network, 3, "new", |it| it).await;
    b.shutdown().await;
    sleep(SETTLE * 2).await;
    assert_eq!(health(&a), (HealthLevel::Critical, 2, 1));
    a.evict("old", SECOND, "").await.expect("there is room");
    sleep(SETTLE).await;
    assert_eq!(health(&a), (HealthLevel::Critical, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn many_earlier_names_neither_fail_the_cluster_nor_hide_a_real_failure() {
    let network = Network::new(0);
    let [a, b, mut last] = three(&network, |it| it).await;
    let mut events = a.events();
    for number in 0..20 {
        last.shutdown().await;
        last = start(&network, 3, &format!("n{number}"), |it| it).await;
        sleep(SECOND * 3).await;
        while let Some(event) = events.try_next() {
            let is_failed = matches!(event, Event::HealthChanged { health, .. } if health.level == HealthLevel::Failed);
            assert!(!is_failed, "{event}");
        }
    }
    sleep(SETTLE).await;
    assert_eq!(health(&a), (HealthLevel::Healthy, 20, 20));
    b.shutdown().await;
    sleep(SETTLE * 3).await;
    assert_eq!(health(&a), (HealthLevel::Critical, 21, 20));
    assert_eq!(a.problems()[0].about.as_deref(), Some("b"));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_was_there_before_replaces_nobody() {
    let network = Network::new(0);
    let [a, _b, _old] = three(&network, |it| it).await;
    let shared = address(3).to_string();
    let second = start(&network, 4, "second", |it| it.advertise(shared)).await;
    sleep(SETTLE).await;
    second.shutdown().await;
    sleep(SETTLE * 3).await;
    assert_eq!((missing(&a), health(&a)), (names(["second"]), (HealthLevel::Degraded, 1, 0)));
}

#[tokio::test(start_paused = true)]
async fn a_replaced_member_still_counts_for_an_expected_size() {
    let (network, with) = (Network::new(0), |it: Builder| it.expected_size(3));
    let [a, _b, old] = three(&network, with).await;
    old.shutdown().await;
    let _new = start(&network, 3, "new", with).await;
    sleep(SETTLE).await;
    assert_eq!((health(&a), QuorumView::of(&a).excess), ((HealthLevel::Healthy, 1, 1), 1));
}

#[tokio::test(start_paused = true)]
async fn a_member_from_a_state_file_matches_any_tags() {
    let (network, folder) = (Network::new(0), tempfile::tempdir().expect("a folder"));
    let tagged = |it: Builder| it.tags([("role", "db")]);
    let with_file = |it: Builder| tagged(it).state_file(folder.path().join("state"));
    let nodes = [start(&network, 1, "a", with_file).await, start(&network, 2, "old", tagged).await];
    sleep(SETTLE).await;
    for node in nodes {
        node.shutdown().await;
    }
    let new = start(&network, 2, "new", tagged).await;
    sleep(SETTLE).await;
    let a = start(&network, 1, "a", with_file).await;
    sleep(SETTLE * 2).await;
    assert_eq!(health(&a), (HealthLevel::Healthy, 1, 1));
    assert_eq!(successors(&new).len(), 0, "only the file shows which names are new");
}

#[tokio::test(start_paused = true)]
async fn a_member_that_restarts_at_the_address_of_a_failed_one_replaces_nobody() {
    for (leaves, downtime) in [(true, SECOND), (true, SETTLE * 3), (false, SETTLE)] {
        let network = Network::new(0);
        let [a, b, old] = three(&network, |it| it).await;
        let _witness = start(&network, 5, "witness", |it| it).await;
        old.shutdown().await;
        sleep(SETTLE).await;
        if leaves {
            b.leave(LEAVE).await;
        }
        b.shutdown().await;
        sleep(downtime).await;
        let b = start(&network, 3, "b", |it| it).await;
        let late = start(&network, 4, "late", |it| it).await;
        sleep(SETTLE).await;
        let expected = [(HealthLevel::Degraded, 1, 0); 3];
        assert_eq!([&a, &b, &late].map(health), expected, "{leaves} {downtime:?}");
    }
}

/// The times alone would allow the replacement.
#[tokio::test(start_paused = true)]
async fn a_young_member_from_another_address_replaces_nobody() {
    let network = Network::new(0);
    let [a, _b, old] = three(&network, |it| it).await;
    let young = start(&network, 4, "young", |it| it).await;
    sleep(SECOND).await;
    old.shutdown().await;
    young.shutdown().await;
    let _young = start(&network, 3, "young", |it| it).await;
    sleep(SETTLE).await;
    assert_eq!(health(&a), (HealthLevel::Degraded, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_successor_that_restarts_stays_the_successor() {
    let network = Network::new(0);
    let [a, _b, old] = three(&network, |it| it).await;
    old.shutdown().await;
    let new = start(&network, 3, "new", |it| it).await;
    sleep(SETTLE).await;
    new.leave(LEAVE).await;
    let _new = start(&network, 3, "new", |it| it).await;
    sleep(SETTLE).await;
    assert_eq!(health(&a), (HealthLevel::Healthy, 1, 1));
}

#[tokio::test(start_paused = true)]
async fn members_that_return_on_shifted_addresses_after_a_power_cut_replace_nobody() {
    let (network, folder) = (Network::new(0), tempfile::tempdir().expect("a folder"));
    let run = async |names: &[&str]| {
        let mut nodes = Vec::new();
        for (host, name) in (1..).zip(names) {
            let file = folder.path().join(name);
            nodes.push(start(&network, host, name, |it| it.state_file(file)).await);
        }
        sleep(SETTLE * 2).await;
        nodes
    };
    for node in run(&["a", "b", "c", "d", "e"]).await {
        node.shutdown().await;
    }
    for node in &run(&["a", "d", "e", "new"]).await {
        assert_eq!(health(node), (HealthLevel::Critical, 2, 0), "{}", node.name());
    }
}

/// The members a and b, and the successor of old, each with a state file.
struct Replaced {
    network: Network,
    folder: tempfile::TempDir,
    nodes: Vec<Node>,
}

impl Replaced {
    async fn new() -> Replaced {
        let (network, folder) = (Network::new(0), tempfile::tempdir().expect("a folder"));
        let mut cluster = Replaced { network, folder, nodes: Vec::new() };
        cluster.nodes = vec![cluster.start(1, "a").await, cluster.start(2, "b").await];
        let old = cluster.start(3, "old").await;
        sleep(SETTLE).await;
        old.shutdown().await;
        let new = cluster.start(3, "new").await;
        cluster.nodes.push(new);
        sleep(SETTLE).await;
        cluster
    }

    async fn start(&self, host: u8, name: &str) -> Node {
        start(&self.network, host, name, |it| it.state_file(self.folder.path().join(name))).await
    }

    async fn restart(&mut self, index: usize, host: u8) {
        let node = &self.nodes[index];
        node.leave(LEAVE).await;
        node.shutdown().await;
        self.nodes[index] = self.start(host, node.name()).await;
        sleep(SETTLE).await;
    }

    fn health(&self) -> Vec<(HealthLevel, usize, usize)> {
        self.nodes.iter().map(health).collect()
    }
}

#[cfg(feature = "system-tests")]
#[tokio::test(start_paused = true)]
async fn two_rolling_restarts_in_any_order_keep_a_replacement() {
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        let mut cluster = Replaced::new().await;
        for index in order.repeat(2) {
            cluster.restart(usize::from(index), index + 1).await;
            assert_eq!(cluster.health(), [(HealthLevel::Healthy, 1, 1); 3], "{index} of {order:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stored_replacement_ends_for_good_when_the_successor_moves() {
    let mut cluster = Replaced::new().await;
    cluster.restart(0, 1).await;
    for host in [4, 3] {
        cluster.restart(2, host).await;
        assert_eq!(cluster.health(), [(HealthLevel::Degraded, 1, 0); 3], "on host {host}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stored_replacement_does_not_hide_a_later_failure_of_the_same_name() {
    let mut cluster = Replaced::new().await;
    cluster.nodes[1].shutdown().await;
    cluster.nodes[2].shutdown().await;
    let old = cluster.start(3, "old").await;
    sleep(SETTLE).await;
    old.shutdown().await;
    cluster.nodes[2] = cluster.start(3, "new").await;
    sleep(SETTLE).await;
    cluster.nodes[1] = cluster.start(2, "b").await;
    sleep(SETTLE).await;
    assert_eq!(cluster.health(), [(HealthLevel::Degraded, 1, 0); 3]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_knows_of_no_replacement_names_the_member_at_the_address() {
    let mut cluster = Replaced::new().await;
    cluster.restart(2, 3).await;
    let late = cluster.start(4, "late").await;
    sleep(SETTLE).await;
    assert_eq!(health(&late), (HealthLevel::Degraded, 1, 0));
    let text = &late.problems()[0].text;
    assert!(
        text.contains("new has its address") && text.contains("headcount forget old"),
        "{text}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_stored_replacement_survives_a_power_cut_and_passes_to_the_next_successor() {
    let mut cluster = Replaced::new().await;
    for node in &cluster.nodes {
        node.shutdown().await;
    }
    cluster.nodes = vec![cluster.start(1, "a").await, cluster.start(2, "b").await];
    let new = cluster.start(3, "new").await;
    sleep(SETTLE).await;
    assert_eq!(cluster.health(), [(HealthLevel::Healthy, 1, 1); 2]);
    new.shutdown().await;
    let _newer = cluster.start(3, "newer").await;
    sleep(SETTLE).await;
    assert_eq!(cluster.health(), [(HealthLevel::Healthy, 2, 2); 2]);
}
