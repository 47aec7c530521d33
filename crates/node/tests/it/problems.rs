//! Problems begin and end with their causes.

use std::fs;
use std::time::Duration;

use headcount::discovery::SeedFile;
use headcount::testing::{Cluster, Network};
use headcount::{Node, Problem, keys};
use tokio::time::sleep;

/// The kinds of a node's problems, after every part of it has looked.
async fn kinds(node: &Node) -> Vec<String> {
    sleep(Duration::from_secs(25)).await;
    let mut kinds: Vec<String> = node.problems().into_iter().map(|problem| problem.kind).collect();
    kinds.sort();
    kinds
}

const NONE: [&str; 0] = [];

#[tokio::test(start_paused = true)]
async fn unusable_key_seed_and_state_files_are_reported_until_they_are_fixed() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name| folder.path().join(name);
    let key = keys::generate().unwrap().to_text();
    fs::write(path("keys"), &key).unwrap();
    let mut cluster = Cluster::new(0);
    let node = cluster.add("a", |builder| {
        let builder = builder.key_file(path("keys")).state_file(path("lib/state"));
        builder.discover(SeedFile(path("seeds")))
    });
    let node = node.await;
    fs::write(path("keys"), &key[..20]).unwrap();
    assert_eq!(kinds(&node).await, ["key_file", "seed_source", "state_file"]);
    fs::write(path("keys"), &key).unwrap();
    fs::write(path("seeds"), "").unwrap();
    fs::create_dir(path("lib")).unwrap();
    cluster.add("b", |builder| builder.keys(&key)).await;
    assert_eq!(kinds(&node).await, NONE);
}

#[tokio::test(start_paused = true)]
async fn voters_that_match_no_member_are_named_with_the_likely_one() {
    let (mut cluster, voters) = (Cluster::new(0), ["db-1", "db-2", "db-3"]);
    for name in ["DB-1", "db-2.example.org", "db-30"] {
        cluster.add(name, |builder| builder.voters(voters)).await;
    }
    let node = cluster.node("DB-1").clone();
    assert_eq!(node.problems(), [], "voters get the time to start");
    assert_eq!(
        kinds(&node).await,
        ["no_quorum", "unknown_voter", "unknown_voter", "unknown_voter"]
    );
    for (problem, hint) in node.problems().iter().zip(["DB-1", "db-2.example.org", "start it"]) {
        assert!(problem.text.contains(hint), "{problem}");
    }
    for name in voters {
        cluster.add(name, |builder| builder.voters(voters)).await;
    }
    assert_eq!(kinds(&node).await, NONE);
    cluster.kill("db-3").await;
    sleep(Duration::from_secs(600)).await;
    assert_eq!(kinds(&node).await, ["missing"], "its name is right");
}

#[tokio::test(start_paused = true)]
async fn full_maps_are_a_problem_until_entries_are_deleted() {
    let cluster = Cluster::start(1).await;
    let node = cluster.node("n0");
    let (map, value) = (node.store().map("m", None), bytes::Bytes::from(vec![0; 64 << 10]));
    let entries =
        (0..).take_while(|key: &u32| map.put(key.to_string(), value.clone()).is_ok()).count();
    assert_eq!(kinds(node).await, ["maps_full"]);
    (0..entries / 10).for_each(|key| map.delete(key.to_string()).unwrap());
    assert_eq!(kinds(node).await, NONE);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_returns_alone_says_so_until_a_peer_is_back() {
    let (folder, mut cluster) = (tempfile::tempdir().unwrap(), Cluster::start(1).await);
    let state = folder.path().join("state");
    cluster.add("a", |builder| builder.state_file(&state)).await;
    cluster.agreement().await;
    cluster.kill("a").await;
    cluster.kill("n0").await;
    let node = cluster.add("a", |builder| builder.state_file(&state)).await;
    assert_eq!(kinds(&node).await, ["missing", "old_peers_silent"]);
    cluster.add("n0", |builder| builder).await;
    assert_eq!(kinds(&node).await, NONE);
}

#[tokio::test(start_paused = true)]
async fn a_local_address_is_a_problem_at_a_node_that_listens_to_other_hosts() {
    for address in ["127.0.0.1", "fe80::1"] {
        let transport = Network::new(0).bind("0.0.0.0:7".parse().unwrap());
        let builder = Node::builder("c").name("a").plain().advertise(address);
        assert_eq!(kinds(&builder.start_on(transport).await.unwrap()).await, ["local_address"]);
    }
}

#[test]
fn every_kind_is_documented() {
    let page = include_str!("../../../../docs/operations.md");
    for kind in Problem::KINDS {
        assert!(page.contains(&format!("`{kind}`")), "{kind}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_only_some_members_reach_says_so_itself() {
    let cluster = Cluster::start(4).await;
    cluster.cut(["n0"], ["n3"]);
    sleep(Duration::from_secs(30)).await;
    let own = || cluster.node("n0").problems().into_iter().find(|it| it.about.is_none());
    let problem = own().expect("a problem of its own");
    assert_eq!(problem.kind, "partially_reachable");
    for part in ["127.0.0.1:7946", "n3", "--advertise"] {
        assert!(problem.text.contains(part), "{problem}");
    }
    cluster.heal();
    assert_eq!(kinds(cluster.node("n0")).await, NONE);
}

#[tokio::test(start_paused = true)]
async fn a_missing_ttl_beyond_49_days_is_reported() {
    for (days, expected) in [(49, &NONE[..]), (50, &["setting_ignored"])] {
        let mut cluster = Cluster::new(0);
        let node = cluster.add("a", |it| it.missing_ttl(Duration::from_secs(days * 86_400))).await;
        assert_eq!(kinds(&node).await, expected);
    }
}
