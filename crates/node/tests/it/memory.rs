//! Clusters in memory: the faults of `headcount::testing`, and that a run repeats itself.

#[path = "../../benches/eventful/mod.rs"]
mod eventful;

use std::time::Duration;

use headcount::health::Standing;
use headcount::testing::Cluster;
use headcount::{Event, Node, Status};
use headcount_tiers::thorough;
use tokio::time::{Instant, sleep};

use eventful::{NODES, run};

fn status(node: &Node, of: &str) -> Option<Status> {
    node.member(of).map(|member| member.status())
}

#[tokio::test(start_paused = true)]
async fn a_killed_node_fails_and_is_the_same_member_after_its_restart() {
    let mut cluster = Cluster::start(3).await;
    let n0 = cluster.node("n0").clone();
    let address = cluster.node("n2").address();
    cluster.kill("n2").await;
    cluster.until(|| status(&n0, "n2") == Some(Status::Failed)).await;
    cluster.agreement().await;
    let n2 = cluster.add("n2", |builder| builder.tag("version", "2")).await;
    cluster.agreement().await;
    assert_eq!(n2.address(), address);
    assert_eq!(n0.member("n2").expect("back").tags()["version"], "2");
}

#[tokio::test(start_paused = true)]
async fn a_partition_splits_the_views_until_it_heals() {
    let cluster = Cluster::start(5).await;
    cluster.cut(["n0", "n1"], ["n2", "n3", "n4"]);
    let live = |name: &str| cluster.node(name).members().live_len();
    cluster.until(|| live("n0") == 2 && live("n4") == 3).await;
    cluster.heal();
    cluster.agreement().await;
}

#[tokio::test(start_paused = true)]
async fn a_short_freeze_is_tolerated_and_a_long_one_is_a_failure() {
    let mut cluster = Cluster::start(4).await;
    let (n0, mut events) = (cluster.node("n0").clone(), cluster.node("n0").events());
    cluster.freeze("n3").await;
    sleep(Duration::from_secs(3)).await;
    cluster.thaw("n3");
    sleep(Duration::from_secs(20)).await;
    while let Ok(Some(event)) = tokio::time::timeout(Duration::ZERO, events.next()).await {
        assert!(!matches!(event, Event::Failed(_)), "{event}");
    }
    cluster.freeze("n3").await;
    cluster.until(|| status(&n0, "n3") == Some(Status::Failed)).await;
    cluster.thaw("n3");
    cluster.agreement().await;
}

#[tokio::test(start_paused = true)]
async fn loss_and_delay_show_in_the_link() {
    let cluster = Cluster::start(2).await;
    let contacts = cluster.node("n0").contacts();
    let link = || {
        let all = contacts.all();
        all.iter().find_map(|(_, contact)| contact.link)
    };
    cluster.delay(Duration::from_millis(40), ["n0"], ["n1"]);
    let latency = || link().and_then(|link| link.latency).unwrap_or_default();
    cluster.until(|| latency() > Duration::from_millis(30)).await;
    cluster.lose(0.5, ["n0"], ["n1"]);
    cluster.until(|| link().is_some_and(|link| link.loss > 0.2)).await;
}

#[tokio::test(start_paused = true)]
async fn each_member_heard_is_found_by_its_id() {
    let cluster = Cluster::start(8).await;
    let contacts = cluster.node("n0").contacts();
    cluster.until(|| contacts.all().len() == 7).await;
    for (member, contact) in contacts.all() {
        assert_eq!(contacts.get(member), Some(contact));
    }
}

#[test]
fn runs_with_the_same_seed_give_the_same_events() {
    let (many, nodes) = if thorough() { (5, NODES) } else { (1, 15) };
    let half = || std::thread::spawn(move || (0..many).map(|_| run(nodes)).collect::<Vec<_>>());
    let halves = [half(), half()].map(|half| half.join().expect("no run panics"));
    let runs = halves.concat();
    assert!(runs[0].iter().any(|event| event.contains("failed")), "{:#?}", runs[0]);
    assert!(runs.iter().all(|run| *run == runs[0]));
}

#[cfg(feature = "system-tests")]
#[tokio::test(start_paused = true)]
async fn an_evicted_member_stays_out_through_restarts_and_partitions_until_it_is_let_in() {
    let mut cluster = Cluster::start(5).await;
    let hour = Duration::from_secs(3_600);
    // One member does not hear of it yet.
    cluster.cut(["n4"], ["n0", "n1", "n2", "n3"]);
    cluster.until(|| cluster.node("n0").members().live_len() == 4).await;
    cluster.node("n0").evict("n2", hour, "it corrupts data").await.expect("there is room");
    let gone = |cluster: &Cluster, from: &[&str]| {
        from.iter().all(|name| status(cluster.node(name), "n2").is_none_or(|s| s == Status::Left))
    };
    cluster.until(|| gone(&cluster, &["n0", "n1", "n3"])).await;
    let standing = |cluster: &Cluster| cluster.node("n2").condition().standing;
    cluster.until(|| standing(&cluster) == Standing::Evicted).await;
    cluster.heal();
    cluster.until(|| gone(&cluster, &["n0", "n1", "n3", "n4"])).await;

    cluster.kill("n2").await;
    cluster.add("n2", |builder| builder).await;
    cluster.until(|| standing(&cluster) == Standing::Evicted).await;
    sleep(hour / 4).await;
    assert!(gone(&cluster, &["n0", "n1", "n3", "n4"]), "longer than any record of it is kept");
    assert!(!cluster.node("n2").is_ready());
    assert_eq!(cluster.node("n3").bans()[0].reason, "it corrupts data");

    assert!(cluster.node("n3").unban("n2").await.expect("it runs"));
    cluster.agreement().await;
    let ban = if thorough() { hour } else { hour / 6 };
    cluster.node("n1").evict("n2", ban, "").await.expect("there is room");
    cluster.until(|| gone(&cluster, &["n0", "n1", "n3", "n4"])).await;
    sleep(ban).await;
    cluster.agreement().await;
}

#[tokio::test(start_paused = true)]
async fn views_converge_after_a_ban_is_lifted_immediately() {
    let cluster = Cluster::start(4).await;
    let node = cluster.node("n0");
    // The banned member hears of neither.
    cluster.cut(["n2"], ["n0", "n1", "n3"]);
    node.evict("n2", Duration::from_secs(3_600), "a mistake").await.expect("there is room");
    assert!(node.unban("n2").await.expect("it runs"));
    cluster.heal();
    cluster.until(|| status(node, "n2") == Some(Status::Left)).await;
    let healed = Instant::now();
    cluster.until(|| status(node, "n2") == Some(Status::Alive)).await;
    cluster.agreement().await;
    assert!(healed.elapsed() < Duration::from_secs(30), "{:?}", healed.elapsed());
}

#[tokio::test(start_paused = true)]
async fn an_evicted_dead_member_is_no_longer_missing() {
    let mut cluster = Cluster::start(4).await;
    cluster.kill("n3").await;
    let missing = |cluster: &Cluster, name| cluster.node(name).health().missing;
    cluster.until(|| missing(&cluster, "n0") == 1 && missing(&cluster, "n1") == 1).await;
    // Its record is gone by now.
    sleep(Duration::from_secs(1_200)).await;
    assert_eq!(missing(&cluster, "n1"), 1);
    cluster.node("n0").evict("n3", Duration::from_secs(60), "replaced").await.expect("room");
    cluster.until(|| missing(&cluster, "n0") == 0 && missing(&cluster, "n1") == 0).await;
}

#[tokio::test(start_paused = true)]
async fn cuts_freezes_and_delays_affect_connections_that_are_already_open() {
    let mut cluster = Cluster::start(2).await;
    cluster.node("n0").serve("echo", async |body| body);
    let caller = cluster.node("n1").clone();
    let answers_within = async |millis| {
        let call = caller.call_repeatable("n0", "echo", "");
        matches!(tokio::time::timeout(Duration::from_millis(millis), call).await, Ok(Ok(_)))
    };
    assert!(answers_within(10).await);
    cluster.cut(["n0"], ["n1"]);
    assert!(!answers_within(500).await, "cut");
    cluster.heal();
    assert!(answers_within(10).await);
    cluster.freeze("n0").await;
    sleep(Duration::from_millis(1)).await;
    assert!(!answers_within(500).await, "frozen");
    cluster.thaw("n0");
    assert!(answers_within(10).await);
    cluster.delay(Duration::from_millis(100), ["n0"], ["n1"]);
    assert!(!answers_within(99).await, "delayed");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_ready_lists_all_members() {
    let mut cluster = Cluster::start(4).await;
    for number in 4..12 {
        let node = cluster.add(&format!("n{number}"), |builder| builder).await;
        node.ready().await.expect("it runs");
        assert_eq!(node.members().live_len(), number + 1);
        cluster.agreement().await;
    }
}

#[tokio::test(start_paused = true)]
async fn try_next_yields_every_waiting_event() {
    let cluster = Cluster::start(1).await;
    let (node, mut events) = (cluster.node("n0"), cluster.node("n0").events());
    for number in 0..400 {
        node.set_tag("number", number.to_string()).await.expect("it fits");
        sleep(Duration::from_millis(200)).await;
    }
    let updates = std::iter::from_fn(|| events.try_next());
    assert_eq!(updates.filter(|event| matches!(event, Event::Updated(_))).count(), 400);
}

#[tokio::test(start_paused = true)]
async fn a_seed_without_a_port_gets_the_default_port() {
    let network = headcount::testing::Network::new(0);
    let start = async |host: u8, seeds: &[&str]| {
        let builder = Node::builder("ports").name(host.to_string()).seeds(seeds);
        builder.start_on(network.bind(([127, 0, 0, host], 7_946).into())).await.expect("it starts")
    };
    let first = start(1, &[]).await;
    let (_second, third, fourth) =
        (start(2, &["127.0.0.1"]).await, start(3, &[]).await, start(4, &[]).await);
    third.set_seeds(["127.0.0.1"]).await.expect("it is a seed");
    assert!(fourth.join(["127.0.0.1"], Duration::from_secs(5)).await.joined());
    tokio::time::timeout(Duration::from_secs(120), first.wait_for(4)).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn datagrams_dropped_by_a_full_transport_inbox_are_counted() {
    use headcount::transport::{Inbox, Transport};

    let inbox = Inbox::new(1);
    (0..3).for_each(|item| inbox.push(item));
    assert_eq!(inbox.dropped(), 2);
    let network = headcount::testing::Network::new(0);
    let [own, mut peer] = [1, 2].map(|host| network.bind(([127, 0, 0, host], 7_946).into()));
    let node = Node::builder("full").name("a").start_on(own).await.expect("it starts");
    (0..4_100).for_each(|_| peer.send(node.address(), &[]).expect("sent"));
    sleep(Duration::from_secs(2)).await;
    assert_eq!(node.stats().sockets.inbox_dropped, 4);
}
