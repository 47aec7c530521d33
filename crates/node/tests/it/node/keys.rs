//! Keys: who is let in, and how keys change while the cluster runs.

use std::path::Path;
use std::time::Duration;

use headcount::join::{JoinReport, SeedError, SeedOutcome};
use headcount::keys::{Key, KeyId, KeyList, Ticket};
use headcount::{Node, NodeError, Status};

use super::harness::{self, LONG_PERIOD, cluster_name, loopback_builder, wait_until, with_timeout};
use super::in_memory::{self, start, started};

fn key(byte: u8) -> Key {
    Key::from_bytes([byte; Key::BYTES])
}

fn text(byte: u8) -> String {
    key(byte).to_text()
}

async fn sealed(name: &str, keys: &str, seed: Option<&Node>) -> Node {
    let seeds = seed.map(Node::address);
    started(loopback_builder(name).keys(keys).seeds(seeds)).await
}

async fn join(node: &Node, seed: &Node) -> JoinReport {
    node.join([seed.address()], Duration::from_secs(10)).await
}

fn no_common_key(report: &JoinReport) -> String {
    match &report.seeds[0].outcome {
        SeedOutcome::Failed(SeedError::NoCommonKey(problem)) => problem.clone(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn members_with_one_key_see_each_other_and_strangers_see_nothing() {
    let a = sealed("a", &text(1), None).await;
    let b = sealed("b", &text(1), Some(&a)).await;
    wait_until(|| a.members().live_len() == 2 && b.members().live_len() == 2).await;
    assert_eq!(b.member("a").expect("known").keys().as_slice(), [key(1).id()]);
    assert_eq!(b.view_of("a").await.expect("it answers").members.len(), 2);

    // Each error names the keys of both.
    let other = sealed("other", &text(2), Some(&a)).await;
    let problem = no_common_key(&join(&other, &a).await);
    for id in [key(1).id(), key(2).id()] {
        assert!(problem.contains(&id.to_string()), "{problem}");
    }
    let plain = start("plain", &[&a]).await;
    let problem = no_common_key(&join(&plain, &a).await);
    assert!(problem.contains("no key") && problem.contains(&key(1).id().to_string()), "{problem}");
    let problem = no_common_key(&join(&a, &plain).await);
    assert!(problem.contains("no key"), "{problem}");
    assert!(!other.is_ready() && !plain.is_ready(), "neither begins a cluster of its own");
    assert_eq!((a.members().len(), other.members().len(), plain.members().len()), (2, 1, 1));
    wait_until(|| a.stats().seal.streams_without_key >= 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_crash_is_noticed_in_a_sealed_cluster() {
    let a = sealed("a", &text(1), None).await;
    let b = sealed("b", &text(1), Some(&a)).await;
    wait_until(|| a.members().live_len() == 2).await;
    b.shutdown().await;
    wait_until(|| a.member("b").is_some_and(|b| b.status() == Status::Failed)).await;
}

/// A key file that is replaced as a whole, as editors and Kubernetes do.
fn write(path: &Path, lines: &[&str]) {
    let new = path.with_extension("new");
    std::fs::write(&new, lines.join("\n")).expect("it is written");
    std::fs::rename(new, path).expect("it is replaced");
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_a_running_cluster_change_without_a_failure() {
    let folder = tempfile::tempdir().expect("a folder");
    let files: Vec<_> = ["a", "b", "c"].map(|name| folder.path().join(name)).into();
    let (old, new) = (&text(1), &text(2));
    let mut nodes: Vec<Node> = Vec::new();
    for (name, file) in ["a", "b", "c"].into_iter().zip(&files) {
        write(file, &["plain"]);
        let seeds = nodes.first().map(Node::address);
        nodes.push(started(loopback_builder(name).key_file(file).seeds(seeds)).await);
    }
    wait_until(|| nodes.iter().all(|node| node.members().live_len() == 3)).await;
    let mut events = nodes[0].events();

    let steps: [&[&str]; 6] =
        [&[old, "plain"], &[old], &[new, old], &[new], &[new, "plain"], &["plain"]];
    for lines in steps {
        let ids = lines.join("\n").parse::<KeyList>().expect("valid").ids();
        for file in &files {
            write(file, lines);
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        let told = |node: &Node| node.members().iter().all(|member| member.keys() == ids);
        wait_until(|| nodes.iter().all(told)).await;
    }
    // Longer than it takes to notice a member that is not heard.
    tokio::time::sleep(Duration::from_secs(2)).await;
    while let Some(event) = events.try_next() {
        assert!(!matches!(event.name(), "suspected" | "failed"), "{event}");
    }
    assert!(nodes.iter().all(|node| node.members().live_len() == 3));
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_newer_key_joins_members_that_lack_it() {
    let a = sealed("a", &text(1), None).await;
    let b = sealed("b", &[text(2), text(1)].join(","), Some(&a)).await;
    with_timeout(b.ready()).await.expect("it joins with the older key");
    wait_until(|| a.members().live_len() == 2).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    // An isolated node would still count its peer as live.
    assert_eq!([&a, &b].map(|node| node.members().serving().count()), [2, 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_ticket_is_all_that_a_node_needs() {
    let builder = |name| loopback_builder(name).period(LONG_PERIOD);
    let a = harness::started(builder("a").keys(text(1))).await;
    let keys = KeyList { keys: vec![key(1)], ..KeyList::default() };
    let seeds = vec![a.address().to_string()];
    let ticket = Ticket { cluster: cluster_name(), seeds, keys };
    let b = harness::started(builder("b").ticket(ticket.to_text())).await;
    with_timeout(b.ready()).await.expect("it joins");
    let elsewhere = Node::builder("other").bind("127.0.0.1:0").ticket(ticket.to_text()).start();
    let error = elsewhere.await.expect_err("another cluster").to_string();
    assert!(error.starts_with("cluster: \"other\""), "{error}");
}

#[tokio::test]
async fn a_node_beyond_loopback_needs_a_key_or_plain() {
    let builder = || Node::builder(cluster_name()).name("a").bind("0.0.0.0:0");
    let error = builder().start().await.expect_err("nobody decided");
    assert!(matches!(error, NodeError::NoKey { .. }), "{error}");
    assert!(error.to_string().contains("ticket --new --cluster NAME --seed "), "{error}");
    let elsewhere =
        loopback_builder("a").seeds(["192.0.2.1:7946"]).start_on(in_memory::bind()).await;
    assert!(matches!(elsewhere, Err(NodeError::NoKey { .. })), "the seed is on another host");
    assert_eq!(format!("{error:?}"), error.to_string(), "`?` in `main` prints the message");
    let url = || loopback_builder("a").seeds(["http://127.0.0.1:7946"]);
    let error = url().start_on(in_memory::bind()).await.expect_err("it is no address").to_string();
    assert!(error.starts_with("seeds: \"http://127.0.0.1:7946\" is a URL"), "{error}");
    url().plain().start_on(in_memory::bind()).await.expect("a malformed seed is only a problem");
    let plain = harness::started(builder().plain()).await;
    assert_eq!(plain.own().expect("a member").keys().as_slice(), [KeyId::PLAIN]);
    harness::started(builder().keys(text(1))).await;
    let both = builder().plain().keys(text(1)).start().await.expect_err("which one?");
    assert!(both.to_string().contains("add the line `plain`"), "{both}");
    let damaged = loopback_builder("a").ticket("hc1_AAAA").start().await.expect_err("damaged");
    assert!(damaged.to_string().starts_with("the ticket is damaged"), "{damaged}");
}

#[tokio::test]
async fn an_unusable_key_file_is_an_error_that_names_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("keys");
    let start = async || {
        let node = loopback_builder("a").key_file(&file).start().await;
        node.expect_err("no usable key").to_string()
    };
    let missing = start().await;
    assert!(missing.contains(folder.path().to_str().expect("text")), "{missing}");
    assert!(missing.contains("cannot be read"), "{missing}");
    write(&file, &["# to do"]);
    let empty = start().await;
    assert!(empty.contains("has no key"), "{empty}");
}
