//! `--node`: commands that operate a cluster without an agent.

use std::assert_matches;
use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use headcount::internal::NodeInternals;
use headcount::internal::inspector::{InspectError, Inspector, Pages};
use headcount::internal::operation::{Command, MapId, Outcome};
use headcount::{Builder, Node};
use headcount_tests::{Agent, Finished, assert_refused, cluster_name, eventually, headcount};
use headcount_wire::{ClusterId, Operation, OperationEntry};
use serde_json::json;
use tempfile::TempDir;

use crate::inspect::Embedded;

const DEADLINE: Duration = Duration::from_secs(60);

/// A folder with a key file.
struct Shell(TempDir);

fn new_key() -> String {
    headcount::keys::generate().expect("randomness").to_text()
}

impl Shell {
    fn new(keys: &str) -> Shell {
        let shell = Shell(tempfile::tempdir().expect("a folder"));
        shell.set_keys(keys);
        shell
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    fn set_keys(&self, keys: &str) {
        fs::write(self.path("new"), keys).expect("a file");
        fs::rename(self.path("new"), self.path("keys")).expect("a file");
    }

    fn settings(&self, builder: Builder) -> Builder {
        builder.key_file(self.path("keys"))
    }

    fn flags(&self, address: &str) -> String {
        format!("--node {address} --cluster {} --key-file {}", cluster_name(), self.text("keys"))
    }

    fn run(&self, node: &Node, command: &str) -> Finished {
        run(&format!("{command} {}", self.flags(&node.address().to_string())))
    }

    fn output(&self, node: &Node, command: &str) -> String {
        let ended = self.run(node, command);
        assert_eq!(ended.code, Some(0), "{command}: {}{}", ended.stdout, ended.stderr);
        ended.stdout
    }
}

fn run(line: &str) -> Finished {
    headcount(&Vec::from_iter(line.split(' ')))
}

#[test]
fn an_operator_runs_a_cluster_of_embedded_nodes_from_the_shell() {
    let (old_key, key) = (new_key(), new_key());
    let shell = Shell::new(&old_key);
    let mut cluster = Embedded::start(&["a", "b", "c"], |it| shell.settings(it));
    let [a, b] = [0, 1].map(|index| cluster.nodes[index].clone());
    let settings = b.store().map("settings", None);
    settings.put("limit", "wrong").unwrap();
    (0..30).for_each(|key| settings.put(format!("large-{key}"), vec![0xff; 60_000]).unwrap());

    eventually("a has all", || a.store().map("settings", None).len() == 31);
    shell.output(&a, "state set limit 10 --map settings");
    eventually("the setting is repaired", || settings.get("limit").unwrap() == "10");

    let entries = settings.entries();
    let backup = shell.output(&a, "state list --map settings --json --complete");
    fs::write(shell.path("backup"), backup).unwrap();
    settings.keys().into_iter().for_each(|key| settings.delete(key).unwrap());
    let import = format!("state import {} --map settings", shell.text("backup"));
    assert_eq!(shell.output(&b, &import), "imported 31 keys\n");
    assert_eq!(settings.entries(), entries);

    shell.output(&a, "set --detection-time 8s");
    eventually("b has the time", || b.parameters().detection_time == Duration::from_secs(8));

    let removable = || {
        let keys = shell.run(&a, "keys --json").json()["keys"].as_array().unwrap().clone();
        let on_all = keys.iter().filter(|key| key["members"] == 3).count();
        (on_all, keys.iter().filter(|key| key["removable"] == true).count())
    };
    shell.set_keys(&format!("{key}\n{old_key}"));
    eventually("the old key can go", || removable() == (2, 1));
    shell.set_keys(&key);
    eventually("it is gone", || removable() == (1, 0));

    for name in ["a", "b", "c"] {
        let node = cluster.nodes.remove(0);
        cluster.runtime.block_on(async {
            node.leave(Duration::from_secs(3)).await;
            node.shutdown().await;
        });
        cluster.add(name, |it| shell.settings(it));
        shell.output(&cluster.nodes[2], "wait --caught-up --members 3 --timeout 2m");
        assert_eq!(cluster.nodes[2].store().map("settings", None).entries(), entries);
    }
    assert!(cluster.nodes.iter().all(|node| node.members().len() == 3), "no caller is a member");
}

#[test]
fn each_command_prints_the_same_through_an_agent_and_through_its_node() {
    let shell = Shell::new(&new_key());
    let flags = ["--key-file", &shell.text("keys")];
    let agent = Agent::start_with("a", &[], &flags);
    let peer = Agent::start_with("b", &[&agent.gossip], &flags);
    assert_eq!([&agent, &peer].map(|it| it.send("PUT", "/v1/state/role", "db").0), [204; 2]);
    let sources = [format!("--agent {}", agent.api()), shell.flags(&agent.gossip)];
    eventually("a has the key of b", || agent.get("/v1/state").as_array().unwrap().len() == 2);
    let entries = json!([{ "key": "x", "value": "1\n" }, { "key": "y", "value": null, "value_base64": "/w==" }]);
    fs::write(shell.path("backup"), entries.to_string()).unwrap();

    let table = [
        (0, "wait --caught-up".to_owned()),
        (0, "state maps".to_owned()),
        (2, "state list --map=".to_owned()),
        (0, "state set k v --map m".to_owned()),
        (0, "state set k brief --map m --lifetime 1h".to_owned()),
        (2, format!("state set {} v --map m", "k".repeat(256))),
        (0, "state get k --map m".to_owned()),
        (0, "state get k --map m --lifetime 1h".to_owned()),
        (2, "state get absent --map m".to_owned()),
        (0, format!("state import {} --map m", shell.text("backup"))),
        (0, "state list --map m".to_owned()),
        (0, "state list x --map m --json --complete".to_owned()),
        (0, "state list absent --map m".to_owned()),
        (0, "state delete x --map m".to_owned()),
        (0, "state maps".to_owned()),
        (0, "state maps --json".to_owned()),
        (0, "state get role".to_owned()),
        (0, "state get role --member b".to_owned()),
        (2, "state get absent".to_owned()),
        (2, "state get absent --member b".to_owned()),
        (0, "state list".to_owned()),
        (0, "state list --json".to_owned()),
        (0, "state list absent".to_owned()),
        (0, "set --detection-time 6s".to_owned()),
        (0, "set --detector observers".to_owned()),
        (2, "set --detection-time 1ms".to_owned()),
        (0, "keys".to_owned()),
        (0, "keys --json".to_owned()),
        (1, "quorum".to_owned()),
        (1, "quorum --json".to_owned()),
    ];
    for (code, command) in table {
        // The node comes first, so that its writes are the ones that the next commands read.
        let [of_node, of_agent] = [&sources[1], &sources[0]].map(|source| {
            let Finished { code, stdout, stderr, .. } = run(&format!("{command} {source}"));
            (code, stdout.replace(source, "SOURCE"), stderr.replace(source, "SOURCE"))
        });
        assert_eq!(of_node, of_agent, "{command}");
        assert_eq!(of_node.0, Some(code), "{command}: {of_node:?}");
    }
}

#[test]
fn the_store_and_set_need_the_key_even_on_the_same_host_and_beside_plain() {
    let key = new_key();
    let shell = Shell::new(&format!("plain\n{key}"));
    let cluster = Embedded::start(&["a"], |it| shell.settings(it));
    let node = &cluster.nodes[0];
    assert_eq!(cluster.run(&["keys"]).code, Some(0));
    for command in [&["state", "maps"][..], &["state", "get", "k"], &["set", "--detector", "swim"]]
    {
        let refused = cluster.run(command);
        assert!(
            refused.code == Some(2) && refused.stderr.contains("no key was given"),
            "{command:?}"
        );
    }
    let wrong = Shell::new(&format!("{}\nplain", new_key())).run(node, "state maps");
    assert!(wrong.code == Some(2) && wrong.stderr.contains("--key-file"), "{}", wrong.stderr);

    let write = Command::Write { map: MapId { name: "m".into(), lifetime: None }, key: "k".into() };
    let document = serde_json::to_string(&write).unwrap();
    let request = Operation { document, entries: vec![OperationEntry::default()] };
    let (mut plain, mut reply) = (TcpStream::connect(node.address()).unwrap(), Vec::new());
    plain.write_all(&request.encode_request(ClusterId::of(&cluster_name()))).unwrap();
    plain.read_to_end(&mut reply).unwrap();
    assert!(String::from_utf8_lossy(&reply).contains("needs an encrypted connection"));
    assert!(node.store().maps().is_empty());
    shell.output(node, "state set k v --map m");
}

#[test]
fn an_incomplete_store_knows_no_absent_key_and_a_leaving_node_takes_no_write() {
    let (shell, silent) = (Shell::new(&new_key()), TcpListener::bind("127.0.0.1:0").unwrap());
    let mut cluster = Embedded::start(&[], |it| it);
    cluster.add("a", |it| shell.settings(it).seeds([silent.local_addr().unwrap()]));
    let node = &cluster.nodes[0];
    let says = |command, code, text| {
        let ended = shell.run(node, command);
        assert!(
            ended.code == Some(code) && ended.stderr.contains(text),
            "{command}: {}",
            ended.stderr
        );
    };
    says("state get k --map m", 3, "cannot tell whether the key exists");
    says("state list --map m", 0, "warning: the node may not have the cluster's data (joining)");
    says("state maps --complete", 3, "may not have the cluster's data");
    says("state set k v --map m", 0, "warning: the change is made, but may be lost");
    node.note_stop_signal();
    says("state delete k --map m", 3, "is leaving");
    cluster.runtime.block_on(node.leave(Duration::from_millis(100)));
    says("state delete k --map m", 3, "is leaving");
}

#[test]
fn stalled_lists_show_one_moment_keep_no_inspector_out_and_lose_their_connections() {
    let shell = Shell::new(&new_key());
    let cluster = Embedded::start(&["a"], |it| shell.settings(it));
    let (node, runtime) = (&cluster.nodes[0], &cluster.runtime);
    let (map, value) = (node.store().map("m", None), hyper::body::Bytes::from(vec![7; 60_000]));
    // More than the buffers of a connection hold.
    (0..500).for_each(|key| map.put(format!("{key:03}"), value.clone()).unwrap());
    let settings = shell.settings(Node::builder(cluster_name()));
    let inspector = runtime.block_on(Inspector::new(&settings)).unwrap();
    let list = Command::List {
        map: Some(MapId { name: "m".into(), lifetime: None }),
        prefix: String::new(),
    };
    let begin = |deadline| {
        let (outcome, pages) =
            runtime.block_on(inspector.operate(&[node.address()], &list, Vec::new(), deadline))?;
        assert_matches!(outcome, Outcome::List { doubt: None });
        Ok::<_, InspectError>(pages)
    };
    let count = |mut pages: Pages| {
        let mut count = 0;
        while let length @ 1.. = runtime.block_on(pages.next())?.len() {
            count += length;
        }
        Ok::<_, InspectError>(count)
    };

    let first = begin(DEADLINE).unwrap();
    map.delete("499").unwrap();
    assert_eq!(count(first).unwrap(), 500);

    let mut stalled = Vec::from_iter((0..8).map(|_| begin(DEADLINE).unwrap()));
    shell.output(node, "doctor");
    // It gets a slot only when a stalled caller has lost its own.
    let later = Vec::from_iter((0..8).map(|_| begin(DEADLINE).unwrap()));
    assert_matches!(count(stalled.remove(0)), Err(InspectError::BrokeOff));
    drop(later);
}

/// Relays connections to `node`, at 8 kB/s in that direction. Returns its own address.
fn slow_link(node: SocketAddr) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("an address");
    thread::spawn(move || {
        for mut caller in listener.incoming().flatten() {
            let mut callee = TcpStream::connect(node).expect("the node");
            let [mut from, mut to] = [&callee, &caller].map(|it| it.try_clone().expect("a socket"));
            thread::spawn(move || std::io::copy(&mut from, &mut to));
            let mut part = [0; 800];
            while let Ok(length @ 1..) = caller.read(&mut part)
                && callee.write_all(&part[..length]).is_ok()
            {
                thread::sleep(Duration::from_millis(100));
            }
        }
    });
    address.to_string()
}

#[test]
fn an_import_passes_a_slow_link() {
    let shell = Shell::new(&new_key());
    let cluster = Embedded::start(&["a", "b"], |it| shell.settings(it));
    let entry = |key: u32| json!({ "key": key.to_string(), "value": "x".repeat(10_000) });
    fs::write(shell.path("backup"), json!(Vec::from_iter((0..8).map(entry))).to_string()).unwrap();
    let flags = shell.flags(&slow_link(cluster.nodes[0].address()));
    let ended = run(&format!("state import {} --map m {flags}", shell.text("backup")));
    assert_eq!(ended.stdout, "imported 8 keys\n", "{}", ended.stderr);
}

#[test]
fn doctor_suggests_set_only_where_the_node_takes_it() {
    let shell = Shell::new(&new_key());
    for has_key in [true, false] {
        let settings = |it| if has_key { shell.settings(it) } else { it };
        let mut cluster = Embedded::start(&["a"], settings);
        cluster.add("b", |it| settings(it).detection_time(Duration::from_secs(9)));
        let node = &cluster.nodes[1];
        eventually("b reports its setting", || !node.problems().is_empty());
        let text = match has_key {
            true => shell.run(node, "doctor").stdout,
            false => run(&format!("doctor --node {}", node.address())).stdout,
        };
        let text = Vec::from_iter(text.split_whitespace()).join(" ");
        assert_eq!(text.contains("headcount set --detection-time 9s --node"), has_key, "{text}");
        assert_eq!(text.contains("Node::set_parameters"), !has_key, "{text}");
    }
}

#[test]
fn a_command_that_needs_an_agent_says_so_and_names_the_alternative() {
    for (command, alternative) in [
        ("drain", "set_serving"),
        ("tag set a=b", "set_tags"),
        ("state watch", "state list --node"),
        ("leaders", "start an agent"),
        ("value db", "start an agent"),
        ("state set k v", "--map"),
        ("state delete k", "--map"),
        ("state set k - --map m --ticket-file -", "one of them as a file"),
        ("state import --map m --ticket-file -", "one of them as a file"),
    ] {
        let line = format!("{command} --node 127.0.0.1:1");
        assert_refused(&Vec::from_iter(line.split(' ')), &[alternative]);
        assert!(!run(&line).stderr.contains("-- --node"), "{command}");
    }
    assert_refused(&["value", "db", "--delete"], &["<KEY>"]);
    assert_refused(&["value", "db", "--if-absent"], &["<VALUE>"]);
}
