//! Reading the keys of other members: behind a barrier, and together with the members.

use std::time::Duration;

use headcount::store::{Changes, MemberState, ServingChange};
use headcount::testing::{Cluster, Network};
use headcount::{Builder, Node, Serving};
use tokio::time::timeout;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_refresh_shows_earlier_writes_and_names_silent_members() {
    let cluster = Cluster::start(3).await;
    let [reader, writer] = ["n0", "n1"].map(|name| cluster.node(name).store());
    cluster.lose(1.0, ["n1", "n2"], ["n0"]);
    for value in ["1", "2"] {
        writer.set("position", value).expect("short");
        assert!(reader.refresh(SECOND).await.is_empty());
        assert_eq!(reader.get("n1", "position"), Some(value.into()));
    }
    cluster.cut(["n0"], ["n2"]);
    writer.delete("position").expect("short");
    assert_eq!(reader.refresh(SECOND).await, ["n2"]);
    assert_eq!(reader.get("n1", "position"), None);
}

/// The name, the tags and the keys.
fn show(state: &MemberState) -> String {
    let tags = state.member.tags().keys().map(|tag| format!(" #{tag}"));
    let keys = state.keys.iter().map(|(key, value)| format!(" {key}={}", value.escape_ascii()));
    format!("{}{}", state.member.name(), tags.chain(keys).collect::<String>())
}

/// All changes until there is none for 20 seconds.
async fn read(changes: &mut Changes<ServingChange>) -> Vec<String> {
    let mut all = Vec::new();
    loop {
        let change = tokio::select! {
            biased;
            () = tokio::time::sleep(SECOND * 20) => return all,
            change = changes.next() => change.expect("the node runs"),
        };
        all.push(match change {
            ServingChange::Added(state) => format!("+{}", show(&state)),
            ServingChange::Removed(state) => format!("-{}", show(&state)),
            ServingChange::Updated { previous, current } => {
                format!("{} > {}", show(&previous), show(&current))
            }
            other => panic!("{other:?}"),
        });
    }
}

#[tokio::test(start_paused = true)]
async fn watch_serving_includes_initial_keys_and_reports_a_restart_as_remove_then_add() {
    let mut cluster = Cluster::start(2).await;
    let store = cluster.node("n0").store().clone();
    assert_eq!(read(&mut store.watch_serving(&[])).await, ["+n0", "+n1"]);
    let mut changes = store.watch_serving(&["port"]);
    let b = cluster.add("b", |it| it.initial_key("port", "1").initial_key("cpu", "4")).await;
    assert_eq!(read(&mut changes).await, ["+b cpu=4 port=1"]);
    b.store().delete("cpu").expect("short");
    assert_eq!(read(&mut changes).await, ["b cpu=4 port=1 > b port=1"]);
    b.set_tag("api", "yes").await.expect("it runs");
    assert_eq!(read(&mut changes).await, ["b port=1 > b #api port=1"]);

    cluster.kill("b").await;
    let b = cluster.add("b", |it| it.initial_key("port", "2")).await;
    cluster.until(|| store.get("b", "port") == Some("2".into())).await;
    assert_eq!(read(&mut changes).await, ["-b #api port=1", "+b port=2"]);
    b.set_serving(Serving::Draining).await.expect("it runs");
    assert_eq!(read(&mut changes).await, ["-b port=2"]);
    cluster.kill("n0").await;
    assert!(matches!(timeout(SECOND, changes.next()).await, Ok(None)));
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_stays_as_it_was_and_has_the_last_keys_of_dead_members() {
    let mut cluster = Cluster::new(0);
    let a = cluster.add("a", |it| it.initial_key("at", "1")).await;
    cluster.add("b", |it| it.initial_key("at", "2")).await;
    cluster.until(|| a.store().get("b", "at").is_some()).await;
    cluster.kill("b").await;
    cluster.until(|| a.members().live_len() == 1).await;
    let snapshot = a.store().snapshot();
    a.store().set("at", "3").expect("short");
    assert_eq!(snapshot.iter().map(show).collect::<Vec<_>>(), ["a at=1", "b at=2"]);
    assert_eq!(show(&a.store().member("a").expect("a member")), "a at=3");
    assert!(a.store().member("c").is_none());
}

#[tokio::test(start_paused = true)]
async fn the_process_number_survives_a_false_failure_and_grows_on_restart_despite_a_clock_reset() {
    let folder = tempfile::tempdir().expect("a folder");
    let numbered = |it: Builder| it.process_number_key("n").state_file(folder.path().join("b"));
    let number = |node: &Node| -> Option<u64> {
        std::str::from_utf8(&node.store().get("b", "n")?).ok()?.parse().ok()
    };
    let mut cluster = Cluster::start(2).await;
    let first = number(&cluster.add("b", numbered).await).expect("it is there from the start");
    let peer = cluster.node("n0").clone();
    cluster.until(|| number(&peer) == Some(first)).await;
    cluster.cut(["b"], ["n0", "n1"]);
    cluster.until(|| number(&peer).is_none()).await;
    cluster.heal();
    cluster.until(|| number(&peer) == Some(first)).await;
    assert!(peer.member("b").expect("it is back").life().generation > first);
    cluster.kill("b").await;
    // The clock of each cluster starts at the same time.
    assert!(number(&Cluster::new(1).add("b", numbered).await) > Some(first));
}

#[tokio::test(start_paused = true)]
async fn an_invalid_initial_key_prevents_the_start() {
    let memory = Network::new(0).bind(([127, 0, 0, 1], 7_946).into());
    let started = Node::builder("keys").name("a").initial_key("", "1").start_on(memory).await;
    assert_eq!(
        started.expect_err("it is empty").to_string(),
        "initial_key: the key has 0 bytes; use 1 to 255"
    );
}
