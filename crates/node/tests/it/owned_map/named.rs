//! A named map moves its values, and carries calls to their owners.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::{pending, ready};
use std::sync::{Arc, Mutex};

use headcount::ownership::OwnedMap;
use headcount::testing::{Cluster, Network};
use headcount::{Bytes, Node, Serving};
use prometheus_client::registry::Registry;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use tracing::Level;

use super::{SECOND, VOTERS, get, key_of};
use crate::log::logged;

type Outdated = Arc<Mutex<Vec<String>>>;

fn named<T: Serialize + DeserializeOwned + Send + 'static>(node: &Node) -> (OwnedMap<T>, Outdated) {
    let changes = node.watch_ownership(|_| true);
    let changes = if node.quorum().is_majority() && VOTERS.contains(&node.name()) {
        changes.require_quorum()
    } else {
        changes
    };
    let (map, outdated) = (changes.into_named_map("map"), Outdated::default());
    let keys = Arc::clone(&outdated);
    map.on_outdated(move |key, _| keys.lock().expect("no panic").push(key.to_owned()));
    (map, outdated)
}

async fn settled(nodes: usize) -> Cluster {
    let cluster = Cluster::start(nodes).await;
    sleep(SECOND * 20).await;
    cluster
}

/// Gives each of these keys its number, at its owner.
async fn fill(maps: &[&OwnedMap<u64>], count: u64) {
    for number in 0..count {
        for map in maps {
            _ = get(map, &number.to_string(), number).await;
        }
    }
}

async fn assert_filled(maps: &[&OwnedMap<u64>], count: u64) {
    for number in 0..count {
        let mut values = Vec::new();
        for map in maps {
            values.extend(get(map, &number.to_string(), u64::MAX).await.map(|value| *value));
        }
        assert_eq!(values, [number]);
    }
}

fn dropped(node: &Node, reason: &str) -> u64 {
    let (mut registry, mut text) = (Registry::default(), String::new());
    headcount::metrics::register(node, &mut registry);
    prometheus_client::encoding::text::encode(&mut text, &registry).expect("text");
    let series = format!("owned_values_dropped_total{{reason=\"{reason}\"}} ");
    text.lines().find_map(|line| line.split_once(&series)?.1.parse().ok()).expect("the series")
}

#[tokio::test(start_paused = true)]
async fn values_move_in_pages_to_members_that_join_together_and_at_a_leave() {
    let mut cluster = settled(1).await;
    let (first, _) = named::<u64>(cluster.node("n0"));
    fill(&[&first], 30_000).await;
    let (x, _) = named(&cluster.add("x", |it| it).await);
    let (y, _) = named(&cluster.add("y", |it| it).await);
    sleep(SECOND * 5).await;
    assert!(first.len() < 11_000 && first.len() + x.len() + y.len() == 30_000);

    drop(first);
    assert!(cluster.node("n0").leave(SECOND * 33).await.values_moved);
    cluster.kill("n0").await;
    assert_filled(&[&x, &y], 30_000).await;
}

#[tokio::test(start_paused = true)]
async fn values_follow_a_chain_of_drains_and_resume_without_a_successor() {
    for gap_ms in [0, 20, 60, 100, 140, 500] {
        let (cluster, names) = (settled(3).await, ["n0", "n1", "n2"]);
        let maps = names.map(|name| named::<u64>(cluster.node(name)).0);
        fill(&maps.each_ref(), 300).await;
        cluster.delay(SECOND / 50, names, names);
        for name in names {
            cluster.node(name).set_serving(Serving::Draining).await.unwrap();
            sleep(SECOND * gap_ms / 1_000).await;
        }
        sleep(SECOND * 30).await;
        cluster.node("n1").set_serving(Serving::Serving).await.unwrap();
        sleep(SECOND * 3).await;
        assert_filled(&maps.each_ref(), 300).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_member_reports_that_its_values_are_lost() {
    let lines = logged(Level::WARN, async {
        let cluster = settled(1).await;
        let (map, outdated) = named::<u64>(cluster.node("n0"));
        fill(&[&map], 10).await;
        let began = Instant::now();
        assert!(!cluster.node("n0").leave(SECOND * 33).await.values_moved);
        assert!(began.elapsed() < SECOND / 10, "{:?}", began.elapsed());
        cluster.node("n0").shutdown().await;
        sleep(SECOND).await;
        assert_eq!(outdated.lock().unwrap().len(), 10);
        cluster
    });
    let lines = lines.await;
    assert!(
        lines.iter().any(|line| line.to_string().contains("not all values of the named maps")),
        "{lines:?}"
    );
    assert_eq!(
        lines.iter().filter(|line| line.to_string().contains("has dropped 10 values")).count(),
        1
    );
}

#[tokio::test(start_paused = true)]
async fn a_deploy_can_add_a_field_and_no_other_value_is_lost_in_silence() {
    #[derive(Serialize, Deserialize)]
    struct Old {
        text: String,
        count: i64,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct New {
        #[serde(default)]
        added: BTreeMap<(u8, u8), f64>,
        count: u64,
        text: String,
    }

    let mut cluster = settled(1).await;
    let (old, outdated) = named(cluster.node("n0"));
    let mut in_use = None;
    for (key, bytes, count) in
        [("good", 1, 7), ("large", 5 << 20, 0), ("negative", 1, -1), ("used", 1, 0)]
    {
        let value = Old { text: "x".repeat(bytes), count };
        in_use = old.get_or_load(key, || ready(Ok::<_, Infallible>(value))).await.ok();
    }
    let (new, _) = named::<New>(&cluster.add("n1", |it| it).await);
    sleep(SECOND).await;
    assert!(!cluster.node("n0").leave(SECOND * 33).await.values_moved);
    let value = new.get_or_load("good", || ready(Err("it has not moved"))).await.unwrap();
    assert_eq!(*value, New { added: BTreeMap::new(), count: 7, text: "x".to_owned() });

    drop(in_use);
    outdated.lock().unwrap().sort();
    assert_eq!(*outdated.lock().unwrap(), ["large", "negative", "used"]);
    assert_eq!(
        ["too_large", "unreadable", "in_use"].map(|it| dropped(cluster.node("n0"), it)),
        [1; 3]
    );
}

#[tokio::test(start_paused = true)]
async fn a_partition_outdates_only_the_values_of_the_minority() {
    let mut cluster = Cluster::new(0);
    for name in VOTERS {
        cluster.add(name, |builder| builder.voters(VOTERS)).await;
    }
    sleep(SECOND * 20).await;
    let all = VOTERS.map(|name| named::<u64>(cluster.node(name)));
    let maps = all.each_ref().map(|(map, _)| map);
    fill(&maps, 100).await;
    let of_minority = [maps[0].len(), maps[1].len()];
    cluster.cut(["a", "b"], ["c", "d", "e"]);
    sleep(SECOND * 30).await;
    fill(&maps[2..], 100).await;
    cluster.heal();
    sleep(SECOND * 60).await;
    let outdated = all.each_ref().map(|(_, outdated)| outdated.lock().unwrap().len());
    assert_eq!(outdated, [of_minority[0], of_minority[1], 0, 0, 0]);
    assert_eq!(dropped(cluster.node("a"), "overridden"), of_minority[0] as u64);
    assert_filled(&maps, 100).await;
}

#[tokio::test(start_paused = true)]
async fn hidden_values_are_outdated_if_a_peer_ends_before_it_replies() {
    let mut cluster = settled(3).await;
    let [(map, _), _others @ ..] = ["n0", "n1", "n2"].map(|name| named::<u64>(cluster.node(name)));
    get(&map, &key_of(&map, "n0"), 1).await.unwrap();
    cluster.cut(["n0"], ["n1", "n2"]);
    cluster.until(|| map.owner("").is_none()).await;
    cluster.kill("n2").await;
    cluster.heal();
    sleep(SECOND * 20).await;
    assert_eq!((map.len(), dropped(cluster.node("n0"), "peer_ended")), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn hidden_values_resume_if_a_peer_ends_after_it_has_replied() {
    let cluster = settled(4).await;
    let [(map, _), _others @ ..] =
        ["n0", "n1", "n2", "n3"].map(|name| named::<u64>(cluster.node(name)));
    let key = key_of(&map, "n0");
    get(&map, &key, 1).await.unwrap();
    cluster.cut(["n0"], ["n1", "n2", "n3"]);
    cluster.until(|| map.owner("").is_none()).await;
    cluster.heal();
    // This peer keeps the values hidden.
    cluster.cut(["n0"], ["n3"]);
    cluster.until(|| map.owner("").is_some()).await;
    sleep(SECOND).await;
    cluster.node("n2").leave(SECOND * 3).await;
    cluster.heal();
    sleep(SECOND * 20).await;
    assert_eq!(get(&map, &key, 2).await.as_deref(), Ok(&1));
}

#[tokio::test(start_paused = true)]
async fn the_giver_gives_up_before_an_owner_behind_a_cut_link_goes_on() {
    let mut cluster = settled(2).await;
    let [(first, outdated), (second, _)] =
        ["n0", "n1"].map(|name| named::<u64>(cluster.node(name)));
    let node = cluster.add("n2", |it| it.serving(Serving::Starting)).await;
    let (third, _) = named::<u64>(&node);
    fill(&[&first, &second], 100).await;
    sleep(SECOND * 20).await;
    cluster.cut(["n0"], ["n2"]);
    node.set_serving(Serving::Serving).await.unwrap();
    sleep(SECOND * 12).await;
    let key = outdated.lock().unwrap()[0].clone();
    assert!(get(&third, &key, 0).await.is_err() && dropped(cluster.node("n0"), "not_fetched") > 0);
    sleep(SECOND * 5).await;
    // The other peer has kept its values for that long.
    assert_eq!(first.len() + second.len() + third.len() + outdated.lock().unwrap().len(), 100);
    assert!(get(&third, &key, 0).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_call_runs_at_most_once_and_tells_whether_it_may_have_run() {
    let cluster = settled(2).await;
    let [(first, _), (second, _)] = ["n0", "n1"].map(|name| named::<u64>(cluster.node(name)));
    let key = key_of(&first, "n1");
    let call = async |body: Bytes| first.call(&key, body, SECOND * 2).await;
    let began = Instant::now();
    assert!(!call("".into()).await.unwrap_err().may_have_run());
    assert_eq!(began.elapsed().as_secs(), 2);

    let serve = async {
        sleep(SECOND).await;
        second.serve(
            |_| ready(Ok(0)),
            |mut count, body| async move {
                *count += 1;
                match &body[..] {
                    b"fail" => Err("a fault"),
                    b"hang" => {
                        drop(count);
                        pending().await
                    }
                    _ => Ok(count.to_string().into()),
                }
            },
        );
    };
    assert_eq!(tokio::join!(call("".into()), serve).0.unwrap(), "1");
    for body in ["fail", "hang"] {
        assert!(call(body.into()).await.unwrap_err().may_have_run());
    }
    assert_eq!(call("".into()).await.unwrap(), "4");

    let began = Instant::now();
    let unnamed = cluster.node("n0").watch_ownership(|_| true).into_map::<u64>();
    let namesake = named::<u64>(cluster.node("n0")).0;
    for refused in [
        call(vec![0; 5 << 20].into()).await,
        unnamed.call("k", "", SECOND).await,
        namesake.call("k", "", SECOND).await,
    ] {
        assert!(!refused.unwrap_err().may_have_run() && began.elapsed().is_zero());
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_refuses_a_page_whose_keys_have_moved_on() {
    for gap_ms in (0..2_000).step_by(200) {
        let cluster = settled(3).await;
        cluster.node("n2").set_serving(Serving::Starting).await.unwrap();
        sleep(SECOND * 5).await;
        let maps = ["n0", "n1", "n2"].map(|name| named::<u64>(cluster.node(name)).0);
        fill(&maps.each_ref(), 100).await;
        cluster.delay(SECOND * 3 / 10, ["n0"], ["n1"]);
        cluster.node("n0").set_serving(Serving::Draining).await.unwrap();
        sleep(SECOND * gap_ms / 1_000).await;
        cluster.node("n2").set_serving(Serving::Serving).await.unwrap();
        sleep(SECOND * 5).await;
        assert_filled(&maps.each_ref(), 100).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_finds_a_successor_whose_record_is_on_its_way() {
    let mut cluster = settled(1).await;
    let node = cluster.add("n1", |it| it.serving(Serving::Starting)).await;
    let [first, second] = ["n0", "n1"].map(|name| named::<u64>(cluster.node(name)).0);
    sleep(SECOND * 5).await;
    fill(&[&first], 10).await;
    cluster.delay(SECOND / 5, ["n1"], ["n0"]);
    node.set_serving(Serving::Serving).await.unwrap();
    assert!(cluster.node("n0").leave(SECOND * 33).await.values_moved);
    assert_filled(&[&second], 10).await;
}

#[tokio::test(start_paused = true)]
async fn remove_waits_for_a_moving_value_and_an_earlier_drop_fails_no_leave() {
    let mut cluster = settled(1).await;
    let (first, outdated) = named::<u64>(cluster.node("n0"));
    let mut guards = Vec::new();
    for key in 0..20 {
        guards.push(get(&first, &key.to_string(), 7).await.unwrap());
    }
    let (second, _) = named::<u64>(&cluster.add("n1", |it| it).await);
    sleep(SECOND / 2).await;
    let key = key_of(&first, "n1");
    let (removed, ()) = tokio::join!(second.remove(&key), async {
        sleep(SECOND * 2).await;
        drop(guards.remove(key.parse().unwrap()));
    });
    sleep(SECOND * 2).await;
    drop(guards);
    assert!(removed == Some(7) && !outdated.lock().unwrap().is_empty());
    assert!(cluster.node("n0").leave(SECOND * 33).await.values_moved);
}

#[tokio::test(start_paused = true)]
async fn a_drain_that_was_undone_does_not_shorten_the_next_one() {
    let cluster = settled(2).await;
    let maps = ["n0", "n1"].map(|name| named::<u64>(cluster.node(name)).0);
    fill(&maps.each_ref(), 20).await;
    let node = cluster.node("n0");
    cluster.cut(["n0"], ["n1"]);
    node.set_serving(Serving::Draining).await.unwrap();
    sleep(SECOND / 100).await;
    node.set_serving(Serving::Serving).await.unwrap();
    cluster.heal();
    sleep(SECOND * 98 / 10).await;
    cluster.delay(SECOND / 5, ["n0", "n1"], ["n0", "n1"]);
    node.set_serving(Serving::Draining).await.unwrap();
    sleep(SECOND * 5).await;
    assert_filled(&[&maps[1]], 20).await;
}

#[tokio::test(start_paused = true)]
async fn peers_that_have_gone_on_without_a_value_outdate_none() {
    let mut cluster = settled(3).await;
    let [(map, outdated), _others @ ..] =
        ["n0", "n1", "n2"].map(|name| named::<u64>(cluster.node(name)));
    let key = key_of(&map, "n0");
    get(&map, &key, 1).await.unwrap();
    cluster.freeze("n0").await;
    sleep(SECOND * 8).await;
    cluster.thaw("n0");
    sleep(SECOND * 20).await;
    assert!(outdated.lock().unwrap().is_empty() && *get(&map, &key, 2).await.unwrap() == 1);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_has_begun_alone_fetches_the_values_of_an_idle_peer() {
    let network = Network::new(0);
    let start = async |host: u8| {
        let transport = network.bind(([127, 0, 0, host], 7_946).into());
        Node::builder("test").name(format!("n{host}")).start_on(transport).await.unwrap()
    };
    let (peer, node) = (start(1).await, start(2).await);
    sleep(SECOND * 20).await;
    let (first, _) = named::<u64>(&peer);
    fill(&[&first], 20).await;
    sleep(SECOND / 100).await;
    let (second, _) = named::<u64>(&node);
    assert!(second.owner("").is_some());
    assert!(node.join([peer.address()], SECOND).await.joined());
    sleep(SECOND).await;
    assert_filled(&[&first, &second], 20).await;
}
