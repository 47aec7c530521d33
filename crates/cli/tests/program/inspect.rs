//! `--node`: commands that read from any node without joining its cluster.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::time::{Duration, Instant};

use headcount::keys::{self, KeyList, Ticket};
use headcount::{Builder, Node, Problem};
use headcount_state::{
    Attributes, AttributesVersion, Claim, Instance, KeyIds, Life, Name, Serving, Status, Tags,
    Update, Version,
};
use headcount_tests::{
    Agent, Finished, assert_refused, cluster_name, eventually, headcount, headcount_with, spawn,
};
use headcount_wire::{ClusterId, Frame, FrameMessage, Heartbeat, Hello, PROTOCOL, Purpose, Target};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

/// Nodes of the test's cluster in this process, as a service embeds them.
pub(crate) struct Embedded {
    pub(crate) nodes: Vec<Node>,
    pub(crate) runtime: Runtime,
}

impl Embedded {
    /// Starts nodes with these names, and waits until each knows all.
    pub(crate) fn start(names: &[&str], settings: impl Fn(Builder) -> Builder) -> Embedded {
        let mut all = Embedded { nodes: Vec::new(), runtime: Runtime::new().expect("a runtime") };
        names.iter().for_each(|name| all.add(name, &settings));
        let knows_all = |node: &Node| node.is_ready() && node.members().live_len() == names.len();
        eventually("all know all", || all.nodes.iter().all(knows_all));
        all
    }

    pub(crate) fn add(&mut self, name: &str, settings: impl Fn(Builder) -> Builder) {
        let builder = Node::builder(cluster_name()).name(name).bind("127.0.0.1:0");
        let builder = settings(builder.seeds(self.nodes.first().map(Node::address)));
        self.nodes.push(self.runtime.block_on(builder.start()).expect("it starts"));
    }

    /// Stops a node without a graceful leave, and waits until the first one has noticed.
    pub(crate) fn kill(&self, index: usize) {
        let node = &self.nodes[index];
        self.runtime.block_on(node.shutdown());
        let is_failed = |member: &headcount::Member| member.status() == Status::Failed;
        eventually("it fails", || self.nodes[0].members().get(node.name()).is_some_and(is_failed));
    }

    /// Runs a command with `--node` and the address of the first node.
    pub(crate) fn run(&self, args: &[&str]) -> Finished {
        let address = self.nodes[0].address().to_string();
        headcount(&[args, &["--node", &address, "--cluster", &cluster_name()]].concat())
    }
}

/// A TCP port that this test holds, and at which nothing listens.
pub(crate) fn closed_port() -> (socket2::Socket, String) {
    let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None);
    let socket = socket.expect("a socket");
    socket.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).expect("a free port");
    let address = socket.local_addr().expect("bound").as_socket().expect("an IP address");
    (socket, address.to_string())
}

fn assert_says(ended: &Finished, code: i32, text: &str) {
    let all = format!("{}{}", ended.stdout, ended.stderr);
    assert!(
        ended.code == Some(code) && all.contains(text),
        "{:?}, not {text:?}: {all}",
        ended.code
    );
}

#[test]
fn a_dead_member_of_an_embedded_cluster_is_shown_and_looking_changes_no_table() {
    let cluster = Embedded::start(&["a", "b", "c; d"], |node| node.expected_size(3));
    cluster.kill(2);
    let tables = || -> Vec<Vec<String>> {
        let row = |it: &headcount::Member| format!("{it} {:?} {}", it.life(), it.incarnation());
        cluster.nodes[..2].iter().map(|node| node.members().iter().map(row).collect()).collect()
    };
    eventually("b has noticed too", || tables()[0] == tables()[1]);
    // The level changes at the node's next period.
    eventually("its health has changed", || cluster.run(&["health"]).code == Some(1));
    let before = tables();

    let (members, name) = (cluster.run(&["members"]), cluster_name());
    assert_says(&members, 0, &format!("{name}  3 members  2 up  0 suspect  1 down"));
    let node = cluster.nodes[0].address();
    assert_says(&members, 0, &format!("headcount explain 'c; d' --node {node} --cluster {name}\n"));
    let down = cluster.run(&["members", "--status", "down", "--json"]).json();
    assert_eq!(down["members"].as_array().map(Vec::len), Some(1));
    assert_says(&cluster.run(&["health"]), 1, "2 of 3 members are up");
    let doctor = cluster.run(&["doctor"]);
    assert_says(&doctor, 1, &format!("`headcount forget 'c; d' --node {node} --cluster {name}`"));
    assert_says(&cluster.run(&["explain", "c; d"]), 0, "declared down by");
    assert_says(&cluster.run(&["diff", "a", "b"]), 0, "a and b see the same members");
    assert_says(&cluster.run(&["view", "--census"]), 0, "1 view among 2 nodes: converged");

    let problems = cluster.run(&["doctor", "--json"]).json();
    let mut problems = problems.as_array().expect("a list").iter();
    let failed = problems.find(|problem| problem["about"] == "c; d").expect("its problem");
    let [text, message, remedy] =
        ["text", "message", "remedy"].map(|it| failed[it].as_str().expect(it));
    assert!(remedy.contains("`headcount forget 'c; d'`"), "{failed}");
    assert_eq!(text, format!("{message}; {remedy}"));
    assert_eq!(tables(), before);
}

#[test]
fn the_history_of_an_embedded_node_is_read_and_followed() {
    let cluster = Embedded::start(&["a", "b", "c"], |node| node);
    let (address, name) = (cluster.nodes[0].address().to_string(), cluster_name());
    let mut follow =
        spawn(&[], &["events", "--follow", "--json", "--node", &address, "--cluster", &name]);
    let lines = BufReader::new(follow.0.stdout.take().expect("piped")).lines();
    let mut events =
        lines.map(|line| serde_json::from_str::<Value>(&line.expect("text")).expect("JSON"));
    assert_eq!(events.next().expect("a snapshot")["view"]["live"], 3);
    cluster.kill(2);
    assert!(events.any(|it| it["event"] == "failed" && it["member"]["name"] == "c"));

    let report = |args: &[&str]| {
        cluster.run(&[&["report", "--json"], args].concat()).json()["members"].take()
    };
    eventually("the failure is recorded", || report(&["--member", "c"])[0]["failures"] == 1);
    assert_eq!(report(&["--member", "c"])[0]["events"][0]["event"], "joined");
    assert_eq!(report(&[]).as_array().map(Vec::len), Some(2));
    assert_eq!(report(&[])[0]["events"], Value::Null);
    assert_says(&cluster.run(&["report", "--member", "x"]), 2, "a has no history of this member");
    assert_says(&cluster.run(&["events"]), 0, "failed: ");
}

#[test]
fn an_agent_and_its_node_give_the_same_documents() {
    let first = Agent::start("a", &["--tag", "role=api", "--zone", "eu"]);
    let second = Agent::start("b", &["--seed", &first.gossip]);
    eventually("b joins", || first.members().len() == 2);
    second.kill();
    eventually("b fails", || first.members()[1].1 == "failed");
    assert_eq!(first.send("POST", "/v1/evict", r#"{"name": "x", "for": "1h"}"#).0, 200);

    /// Ages differ from one request to the next.
    fn without_ages(value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(without_ages),
            Value::Object(fields) => {
                fields.retain(|key, _| !key.ends_with("_s") && key != "text" && key != "message");
                fields.values_mut().for_each(without_ages);
            }
            _ => {}
        }
    }
    let both = |args: &[&str]| {
        [["--agent", &first.http], ["--node", &first.gossip]]
            .map(|source| headcount(&[args, &source].concat()))
    };
    for command in ["members", "health", "doctor"] {
        eventually(&format!("{command} is the same"), || {
            let [agent, node] = both(&[command, "--json"]).map(|ended| {
                let mut document = ended.json();
                without_ages(&mut document);
                (ended.code, document)
            });
            agent == node
        });
    }
    let [agent, node] = both(&["explain", "x"]);
    assert!(
        node.stdout.starts_with("evicted until")
            && node.stdout.split(';').next() == agent.stdout.split(';').next(),
        "{}",
        node.stdout
    );
}

#[test]
fn an_encrypted_tcp_only_cluster_needs_its_key_from_a_flag_or_a_variable() {
    let key = keys::generate().expect("a key");
    let other = std::iter::repeat_with(|| keys::generate().expect("a key"));
    let wrong = other.into_iter().find(|other| other.id() != key.id()).expect("another id");
    let keys = KeyList { keys: vec![key.clone()], ..KeyList::default() };
    let ticket = Ticket { cluster: cluster_name(), seeds: Vec::new(), keys }.to_text();
    let cluster = Embedded::start(&["a", "b"], |node| node.ticket(&ticket).tcp_only());
    let folder = tempfile::tempdir().expect("a folder");
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).expect("it is written");
        path.display().to_string()
    };
    let (ticket_file, key_file) = (file("ticket", &ticket), file("keys", &key.to_text()));
    let address = cluster.nodes[0].address().to_string();
    let run = |variables: &[(&str, &str)], flags: &[&str]| {
        headcount_with(variables, &[&["diff", "a", "b", "--node", &address], flags].concat())
    };
    let name = cluster_name();
    let named = ("HEADCOUNT_CLUSTER", name.as_str());
    for ended in [
        run(&[], &["--ticket-file", &ticket_file]),
        run(
            &[("HEADCOUNT_KEYS", &wrong.to_text())],
            &["--key-file", &key_file, "--cluster", &name],
        ),
        run(&[("HEADCOUNT_TICKET", &ticket), ("HEADCOUNT_AGENT", "unix:/nowhere")], &[]),
        run(&[("HEADCOUNT_TICKET_FILE", &ticket_file)], &[]),
        run(&[named, ("HEADCOUNT_KEY_FILE", &key_file)], &[]),
        run(&[named, ("HEADCOUNT_KEYS", &key.to_text())], &[]),
    ] {
        assert_says(&ended, 0, "a and b see the same members");
    }
    let stranger = run(&[], &[]);
    assert!(stranger.code == Some(2) && !stranger.stderr.contains(&name), "{}", stranger.stderr);
    assert_says(&run(&[named], &[]), 2, "and no key was given");
    assert_says(
        &run(&[named, ("HEADCOUNT_KEYS", &wrong.to_text())], &[]),
        2,
        "wrong key: it has the key",
    );
    assert_says(
        &run(&[], &["--key-file", &key_file]),
        2,
        "its cluster is not called \"headcount\"",
    );
    assert_says(&run(&[], &["--ticket-file", &key_file]), 2, "the ticket ");
}

#[test]
fn explain_says_nothing_about_the_checks_of_an_embedded_node_that_serves() {
    let embedded = Embedded::start(&["a"], |builder| builder);
    let seed = embedded.nodes[0].address().to_string();
    let agent = Agent::start("b", &["--seed", &seed]);
    let explain = |more: &[&str]| {
        headcount(&[&["explain", "a", "--agent", &agent.http], more].concat()).stdout
    };
    eventually("a answers", || explain(&["--json"]).contains("it is an embedded node"));
    let text = explain(&[]);
    assert!(text.contains("a has been up") && !text.contains("checks"), "{text}");
}

#[test]
fn each_mistake_has_a_message_with_its_cause() {
    let (agent, (_held, closed)) = (Agent::start("a", &[]), closed_port());
    let node = agent.gossip.as_str();
    assert_says(&headcount(&["members", "--node", &closed]), 3, "nothing listens there");
    let foreign = headcount(&["members", "--node", node, "--cluster", "other"]);
    assert_says(
        &foreign,
        3,
        &format!("its cluster is not called \"other\", but {:?}", cluster_name()),
    );
    let key = keys::generate().expect("a key").to_text();
    let keyed = headcount_with(&[("HEADCOUNT_KEYS", &key)], &["members", "--node", node]);
    assert_says(&keyed, 2, "it is not encrypted");
    assert_refused(&["members", "--node", &agent.http], &["HTTP port", "--agent"]);
    assert_refused(&["explain", "x", "--node", node], &["a knows no member of this name"]);
    assert_refused(&["diff", "a", "x", "--node", node], &["no member is called x"]);
    assert_refused(&["members", "--node", node, "--agent", &agent.http], &["exclude each other"]);
    assert_refused(&["members", "--cluster", "shop"], &["--node"]);
}

#[test]
fn no_path_and_no_text_of_the_application_is_sent() {
    let folder = tempfile::tempdir().expect("a folder");
    let state = folder.path().join("private-folder/state");
    let cluster = Embedded::start(&["a"], |node| node.state_file(&state));
    let reporter = cluster.nodes[0].problem_reporter();
    reporter.set(Some(Problem::custom("database", "private-password is refused")));
    // Other problems of this kind have texts that are sent.
    let of_known_kind = cluster.nodes[0].problem_reporter();
    of_known_kind.set(Some(Problem::custom("no_leader", "the hook prints private-password")));
    let names_it = |problem: &&Problem| problem.text.contains("private-");
    eventually("all are known", || {
        cluster.nodes[0].problems().iter().filter(names_it).count() == 3
    });
    for command in ["doctor", "health", "members"] {
        let shown = cluster.run(&[command, "--json"]).stdout;
        assert!(shown.contains("state_file") && shown.contains("\"database\""), "{shown}");
        assert!(!shown.contains("private-"), "{shown}");
    }
}

#[test]
fn many_inspectors_are_served_without_blocking_members() {
    let cluster = Embedded::start(&["a", "b"], |node| node);
    let (a, b) = (&cluster.nodes[0], &cluster.nodes[1]);
    let (address, deadline) = (a.address().to_string(), headcount_tests::HANG_TIMEOUT);
    cluster.runtime.block_on(async {
        let inspector =
            headcount::internal::inspector::Inspector::new(&Node::builder(cluster_name())).await;
        let inspector = inspector.expect("no keys");
        let crowd = (0..100).map(|_| inspector.inspect(&address, deadline));
        let (answers, view) = tokio::join!(futures_util::future::join_all(crowd), b.view_of("a"));
        assert!(view.is_ok(), "{view:?}");
        for answer in answers {
            assert_eq!(answer.expect("each gets its turn").view.members.len(), 2);
        }
    });
    assert_eq!(b.stats().calls.waited, 0);
    assert!(a.problems().iter().all(|problem| problem.kind != "overloaded"), "{:?}", a.problems());
}

/// The record of a member that exists only in a table.
fn record(number: u64, address: SocketAddr) -> (Life, Update) {
    let name = Name::new(&format!("orders-{number}")).expect("a name");
    let life = Life { generation: 1, instance: Instance::from_u64(number).expect("not zero") };
    let attributes = Attributes {
        version: AttributesVersion::new(life, 1),
        name: name.clone(),
        address,
        serving: Serving::Serving,
        zone: "eu-1".to_owned(),
        tags: Tags::from([("role".to_owned(), "api".to_owned())]),
        protocol: PROTOCOL,
        unreachable: Vec::new(),
        keys: KeyIds::PLAIN,
    };
    let claim = Claim { id: name.id(), version: Version::new(life, 0, Status::Alive), over: None };
    let attributes = Some(Arc::new(attributes.with_digest()));
    (life, Update { claim, attributes, age: Duration::ZERO, accuser: None, evidence: None })
}

/// With `--nocapture`, this prints the time that the command takes.
#[test]
fn a_table_of_1000_members_is_read_whole() {
    // The address of all invented members: sockets of this test that never answer.
    let bind = || {
        let tcp = TcpListener::bind("127.0.0.1:0").expect("a free port");
        Some((UdpSocket::bind(tcp.local_addr().expect("bound")).ok()?, tcp))
    };
    let (silent, _tcp) = (0..100).find_map(|_| bind()).expect("a port for both protocols");
    let record = |number| record(number, silent.local_addr().expect("bound"));
    let cluster = Embedded::start(&["a"], |node| node.detection_time(Duration::from_secs(60)));

    let (life, own) = record(1);
    let heartbeat = Heartbeat {
        sender: Target::of(own.claim.id, life),
        seq: 1,
        view: 0,
        sync: 0,
        dead: 0,
        vitals: None,
        clock: None,
        epoch: 0,
        grade: 0,
        store: 0,
    };
    let hello = Hello {
        purpose: Purpose::Join,
        protocol: PROTOCOL,
        own: Some(own),
        parameters: None,
        after: None,
        unix_ms: 0,
    };
    let mut updates: Vec<Update> = (2..1_000).map(|number| record(number).1).collect();
    updates.sort_by_key(|update| update.claim.id);
    let chunks = updates.chunks(250).enumerate();
    let chunks = chunks.map(|(index, it)| Frame::Chunk { updates: it.to_vec(), last: index == 3 });
    let mut stream = TcpStream::connect(cluster.nodes[0].address()).expect("it listens");
    for frame in [Frame::Hello(hello)].into_iter().chain(chunks) {
        let bytes = FrameMessage::new(heartbeat, frame).encode(ClusterId::of(&cluster_name()));
        stream.write_all(&bytes).expect("it reads");
    }
    eventually("it knows all", || cluster.nodes[0].members().len() == 1_000);

    let begun = Instant::now();
    let table = cluster.run(&["members", "--all"]).stdout;
    eprintln!("members --all --node: {:?}", begun.elapsed());
    assert_eq!(
        table.lines().filter(|line| line.contains(" orders-") && line.contains("eu-1")).count(),
        999
    );
    let view = cluster.run(&["members", "--json"]).json();
    assert_eq!(view["members"].as_array().map(Vec::len), Some(1_000));
    assert_eq!(view["members"][999]["tags"], json!({"role": "api"}));
}

#[test]
fn an_embedded_cluster_is_repaired_from_the_shell() {
    let cluster = Embedded::start(&["a", "b", "c", "d"], |node| node);
    let peer = &cluster.nodes[1];
    [2, 3].into_iter().for_each(|index| cluster.kill(index));
    assert_says(&cluster.run(&["forget", "b", "--yes"]), 2, "is up");
    assert_says(&cluster.run(&["forget", "typo", "--yes"]), 2, "is unknown");
    assert_says(&cluster.run(&["forget", "c", "--yes"]), 0, "c is forgotten");
    assert_says(&cluster.run(&["forget", "--all-down", "--yes"]), 0, "forgot 1 member");
    eventually("the cluster is healthy", || cluster.run(&["health"]).code == Some(0));

    let evicted = cluster.run(&["evict", "x", "--yes", "--reason", "a test"]);
    assert_says(&evicted, 0, "`headcount unban --node ");
    assert_eq!((evicted.stderr.as_str(), peer.bans().len()), ("", 1));
    assert_says(&cluster.run(&["bans"]), 0, "a test");
    assert_says(&cluster.run(&["unban", "x"]), 0, "x may return");
    assert_eq!(peer.bans(), []);
    assert_says(&cluster.run(&["unban", "x"]), 2, "there is no ban of x");

    let _frozen = cluster.runtime.block_on(headcount::testing::freeze(peer));
    assert_says(
        &cluster.run(&["evict", "y", "--yes"]),
        0,
        "warning: no other member has confirmed",
    );
}

#[test]
fn an_order_to_an_encrypted_node_needs_its_key() {
    let key = keys::generate().expect("a key").to_text();
    let cluster = Embedded::start(&["a"], |node| node.keys(&key));
    let (address, name) = (cluster.nodes[0].address().to_string(), cluster_name());
    let evict = ["evict", "x", "--yes", "--node", &address, "--cluster", &name];
    assert_says(&headcount(&evict), 2, "it is encrypted");
    assert_eq!(cluster.nodes[0].bans(), []);
    assert_says(&headcount_with(&[("HEADCOUNT_KEYS", &key)], &evict), 0, "x stays out");
    assert_eq!(cluster.nodes[0].bans().len(), 1);
}
