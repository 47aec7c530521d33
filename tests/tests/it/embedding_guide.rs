//! The recipes of `docs/embedding.md` and of `Node::owns`, through restarts and faults.

#![deny(unused_must_use)]

use std::sync::mpsc;
use std::time::Duration;

use headcount::Event;
use headcount::testing::Cluster;
use headcount::{Doubt, Member, Node, ownership::Assignment};
use tokio::time::sleep;

/// Longer than a failure or a doubt takes to show, or to end.
const SETTLED: Duration = Duration::from_secs(30);

async fn report_changes(node: headcount::Node, report: impl Fn(String)) {
    let report_doubt = || match node.doubt() {
        Some(doubt) => report(format!("in doubt: {doubt}")),
        None => report("not in doubt".to_owned()),
    };
    let mut events = node.events();
    while let Some(event) = events.next().await {
        match event {
            Event::Snapshot(members) | Event::Gap { members, .. } => {
                report(format!("{} members are live", members.live().count()));
                report_doubt();
            }
            Event::Joined(member) | Event::Recovered(member) => {
                report(format!("{} is here", member.name()));
            }
            Event::Failed(member) | Event::Left(member) => {
                report(format!("{} is gone", member.name()));
            }
            // After a quick restart, no `Failed` or `Left` may have come first.
            Event::Restarted(member) => report(format!("{} is a new process", member.name())),
            Event::DoubtChanged { .. } => report_doubt(),
            _ => {}
        }
    }
}

fn is_worker(member: &Member) -> bool {
    member.tags().get("role").is_some_and(|role| role == "worker")
}

/// Stops: a node in doubt owns no key.
fn is_mine(node: &Node, key: &str) -> bool {
    node.owns(key, is_worker)
}

/// Goes on alone: a worker that hears no peer takes every key. A node that is joining or excluded
/// assigns none.
fn go_on_alone(node: &Node) -> Assignment {
    let is_this_node = |member: &Member| member.name().as_str() == node.name();
    match node.doubt() {
        None => node.assignment(is_worker),
        Some(Doubt::Alone { .. }) => {
            node.assignment(|member| is_worker(member) && is_this_node(member))
        }
        Some(_) => Assignment::default(),
    }
}

#[tokio::test(start_paused = true)]
async fn the_event_loop_reports_every_end_of_a_process_and_of_a_doubt() {
    let mut cluster = Cluster::start(3).await;
    sleep(SETTLED).await;
    let (sender, reports) = mpsc::channel();
    // Fails only once the test has ended.
    tokio::spawn(report_changes(cluster.node("n0").clone(), move |line| _ = sender.send(line)));
    let reported = async || {
        sleep(SETTLED).await;
        Vec::from_iter(reports.try_iter())
    };
    assert_eq!(reported().await, ["3 members are live", "not in doubt"]);

    cluster.add("n3", |builder| builder).await;
    assert_eq!(reported().await, ["n3 is here"]);
    cluster.node("n3").leave(Duration::from_secs(3)).await;
    cluster.kill("n3").await;
    assert_eq!(reported().await, ["n3 is gone"]);

    // The host reboots before anybody has missed it.
    cluster.cut(["n2"], ["n0", "n1"]);
    cluster.kill("n2").await;
    sleep(Duration::from_secs(1)).await;
    cluster.add("n2", |builder| builder).await;
    cluster.heal();
    assert_eq!(reported().await, ["n2 is a new process"]);

    cluster.cut(["n0"], ["n1", "n2"]);
    assert_eq!(reported().await, ["in doubt: alone"]);
    cluster.heal();
    assert_eq!(reported().await.last().expect("a report"), "not in doubt");

    cluster.kill("n2").await;
    assert_eq!(reported().await, ["n2 is gone"]);
}

#[tokio::test(start_paused = true)]
async fn only_a_worker_goes_on_alone() {
    let mut cluster = Cluster::new(1);
    for (name, role) in [("a", "worker"), ("b", "worker"), ("gateway", "gateway")] {
        cluster.add(name, |builder| builder.tag("role", role)).await;
    }
    sleep(SETTLED).await;
    let holders = |name: &str| -> Vec<String> {
        go_on_alone(cluster.node(name)).members().map(|member| member.name().to_string()).collect()
    };
    let owners = || cluster.nodes().filter(|node| is_mine(node, "key")).count();
    assert_eq!(holders("gateway"), ["a", "b"]);
    assert_eq!(owners(), 1);

    cluster.cut(["gateway"], ["a", "b"]);
    cluster.cut(["a"], ["b"]);
    sleep(SETTLED).await;
    assert_eq!(["a", "b", "gateway"].map(holders), [vec!["a"], vec!["b"], vec![]]);
    assert_eq!(owners(), 0);
}

/// Once the hosts of fixed seeds are replaced, a restarted instance finds nobody.
#[test]
fn the_first_seed_for_several_hosts_is_a_name_and_fixed_seeds_are_renewed() {
    let guide = include_str!("../../../docs/embedding.md");
    let rows = guide.lines().filter(|line| line.starts_with('|') && line.contains(".seeds(["));
    let rows: Vec<&str> = rows.filter(|row| !row.contains("127.0.0.1")).collect();
    let [by_name, fixed] = rows[..] else { panic!("not two recipes: {rows:?}") };
    assert!(by_name.contains(r#".seeds(["orders.internal"]).bootstrap_expect(1)"#), "{by_name}");
    assert!(fixed.contains(".state_file(path)") && fixed.contains("renew"), "{fixed}");
}
