//! The spread of updates on the page of `headcount sim plot`, against the nodes' own tables and
//! messages.

use std::collections::BTreeSet;
use std::fs;

use headcount_tests::headcount;
use serde_json::Value;

/// With this much loss, gossip misses some nodes, and pings and table exchanges inform them.
const SCENARIO: &str = r#"
name = "news"
nodes = 12
duration = "50s"
network.loss = 0.3
engine = { gossip_fanout = 1, copies = 1 }
faults = [
    { kind = "power-off", at = "10s", nodes = ["n4"] },
    { kind = "leave", at = "25s", nodes = ["n2"] },
    { kind = "join", at = "35s", count = 2 },
]
"#;

fn items(list: &Value) -> &[Value] {
    list.as_array().expect("a list")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("text")
}

/// The kind of a message, or that of the only datagram that it carries over TCP.
fn kind_of(message: &Value) -> &str {
    let tunnelled = message["note"].as_str().and_then(|note| note.strip_prefix("tunnel: "));
    tunnelled.filter(|it| !it.contains(';')).unwrap_or(text(&message["kind"]))
}

/// The status of a member in the table of a node, at a moment of `sim run --json`.
fn status<'a>(moment: &'a Value, node: &str, member: &str) -> &'a str {
    let mut groups = items(&moment["groups"]).iter();
    let group = groups.find(|it| items(&it["observers"]).iter().any(|name| name == node));
    let Some(group) = group else { return "not running" };
    let mut entries = items(&group["differences"]).iter().chain(items(&moment["members"]));
    entries.find(|it| it["name"] == member).map_or("unknown", |it| text(&it["status"]))
}

fn data_of(page: &str) -> Value {
    let html = fs::read_to_string(page).expect("a page");
    let data = html.split("id=\"replay-data\">").nth(1).and_then(|it| it.split('<').next());
    serde_json::from_str(data.expect("the data")).expect("JSON")
}

#[cfg(feature = "system-tests")]
#[test]
fn each_drawn_arrival_is_the_microsecond_in_which_a_message_changed_that_table() {
    let folder = tempfile::tempdir().expect("a folder");
    let [file, page] =
        ["news.toml", "news.html"].map(|it| folder.path().join(it).display().to_string());
    fs::write(&file, SCENARIO).expect("written");
    assert_eq!(headcount(&["sim", "plot", &file, "--seed", "1", "--out", &page]).code, Some(0));
    let data = data_of(&page);
    let updates = items(&data["history"]["updates"]);
    let at_us = |arrival: &Value| arrival["at_us"].as_u64().expect("a time");

    let times = updates.iter().flat_map(|it| items(&it["arrivals"])).map(at_us);
    let flags: Vec<String> =
        times.flat_map(|us| [us - 1, us]).map(|us| format!("--at={us}us")).collect();
    let args = ["sim", "run", &file, "--json"].into_iter().chain(flags.iter().map(String::as_str));
    let run = headcount(&args.collect::<Vec<_>>()).json();
    let is_at = |item: &Value, us: u64| {
        item["at_s"].as_f64().is_some_and(|s| (s * 1e6).round() as u64 == us)
    };
    let moment =
        |us| items(&run["views"]).iter().find(|it| is_at(it, us)).expect("it was asked for");

    let (mut kinds, mut routes) = (BTreeSet::new(), BTreeSet::new());
    for update in updates {
        let (member, kind) = (text(&update["member"]), text(&update["kind"]));
        let known: &[&str] = match kind {
            "join" => &["alive", "suspect"],
            "leave" => &["left"],
            _ => &["failed"],
        };
        let trace = headcount(&["sim", "replay", &file, "--member", member, "--json"]).json();
        for arrival in items(&update["arrivals"]) {
            let (node, us) = (format!("n{}", arrival["node"]), at_us(arrival));
            let knows = |us| known.contains(&status(moment(us), &node, member));
            assert_eq!((knows(us - 1), knows(us)), (false, true), "{kind} of {member}: {arrival}");

            let is_received = |it: &&Value| {
                let claims = it["message"]["claims"].as_array().into_iter().flatten();
                let mut statuses = claims.map(|claim| text(&claim["status"]));
                it["node"] == *node
                    && is_at(it, us)
                    && statuses.any(|it| known.contains(&it))
                    && it["from"].is_string()
            };
            let message = items(&trace["entries"]).iter().find(is_received);
            let route = text(&arrival["route"]);
            let possible: &[&str] = match message.map(|it| kind_of(&it["message"])) {
                // A member can also show by any message of its own that it has joined.
                None if arrival["from"] == update["node"] && kind == "join" => &[route],
                None => &["observation"],
                Some("gossip") => &["gossip", "exchange"],
                Some("hello" | "chunk" | "sketch" | "wants" | "more" | "compare") => &["exchange"],
                Some(_) => &["ping"],
            };
            assert!(possible.contains(&route), "{arrival}: {message:?}");
            assert!(
                message.is_none_or(|it| it["from"] == format!("n{}", arrival["from"])),
                "{arrival}"
            );
            routes.insert(route);
        }
        if kind != "silence" {
            assert_eq!(
                items(&update["arrivals"]).len(),
                items(&update["audience"]).len(),
                "{update}"
            );
        }
        kinds.insert(kind);
    }
    assert!(["crash", "join", "leave"].iter().all(|kind| kinds.contains(kind)), "{kinds:?}");
    assert_eq!(routes, BTreeSet::from(["exchange", "gossip", "observation", "ping"]));
}

#[test]
fn each_tag_change_reaches_every_node_from_a_node_that_knew_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let page = folder.path().join("tags.html").display().to_string();
    let faults = r#"faults=[{kind="tag",at="5s",until="7s",interval="2s",nodes=["n1"],tags={v="{n}"}},{kind="drain",at="9s",nodes=["n2"]}]"#;
    let ended = headcount(&[
        "sim", "plot", "--nodes", "12", "--set", faults, "--seed", "1", "--out", &page,
    ]);
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    let data = data_of(&page);
    let changes: Vec<_> =
        items(&data["history"]["updates"]).iter().filter(|it| it["kind"] == "tags").collect();
    assert_eq!(changes.len(), 2);
    for change in changes {
        let mut informed = vec![&change["node"]];
        for arrival in items(&change["arrivals"]) {
            assert!(informed.contains(&&arrival["from"]), "{arrival}");
            assert!(arrival["at_us"].as_u64() > change["at_us"].as_u64(), "{arrival}");
            informed.push(&arrival["node"]);
        }
        assert_eq!(informed.len(), 12);
    }
}

#[test]
fn table_rounds_count_as_gossip() {
    let folder = tempfile::tempdir().expect("a folder");
    let page = folder.path().join("tables.html").display().to_string();
    let faults = r#"--set=faults=[{kind="tag",at="9s",nodes=["n1"],tags={v="1"}}]"#;
    let sim = |args: &[&str]| {
        headcount(&[&["sim"], args, &["--nodes=4", "--gossip=tables", "--seed=1", faults]].concat())
    };
    assert!(sim(&["run", "--json"]).json()["metrics"]["table_rounds"].as_f64() > Some(0.0));
    assert_eq!(sim(&["plot", "--out", &page]).code, Some(0));
    let data = data_of(&page);
    let change = items(&data["history"]["updates"]).iter().find(|it| it["kind"] == "tags");
    let routes = items(&change.expect("a tag change")["arrivals"]).iter().map(|it| &it["route"]);
    assert_eq!(Vec::from_iter(routes), ["gossip"; 3]);
}
