//! The log follows the protocol, and each line names its node.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use headcount::config::Detector;
use headcount::discovery::SeedFile;
use headcount::internal::BuilderInternals;
use headcount::keys::{Key, KeyList, Ticket};
use headcount::testing::{Cluster, Network};
use headcount::{Builder, Node, Problem};
use serde_json::Value;
use tokio::time::sleep;
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Instrument, Level};
use tracing_subscriber::fmt::format::FmtSpan;

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().expect("a lock").write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The JSON lines that this thread logs during `work`, with a line for each span that closes.
pub(crate) async fn logged<T>(level: Level, work: impl Future<Output = T>) -> Vec<Value> {
    // With a single dispatcher, `tracing` lets another test's thread decide whether a line is
    // enabled.
    let _second = Dispatch::new(NoSubscriber::new());
    let log = Log::default();
    let writer = log.clone();
    let format = tracing_subscriber::fmt().json().flatten_event(true).with_max_level(level);
    let format = format.with_span_events(FmtSpan::CLOSE).with_writer(move || writer.clone());
    let _default = tracing::subscriber::set_default(format.finish());
    let running = work.await;
    let text = String::from_utf8(log.0.lock().expect("a lock").clone()).expect("text");
    // The nodes stop here, and not during the next call.
    drop(running);
    sleep(Duration::from_secs(10)).await;
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

pub(crate) fn warns_of_loss(lines: &[Value]) -> bool {
    lines.iter().any(|line| line["message"].as_str().is_some_and(|it| it.contains("may be lost")))
}

/// n3 stalls until it has failed, and returns. n0 reports a problem and leaves.
async fn stall(detector: Detector) -> Cluster {
    let mut cluster = Cluster::new(1);
    for name in ["n0", "n1", "n2", "n3"] {
        cluster.add(name, |builder| builder.detector(detector)).await;
    }
    cluster.agreement().await;
    cluster.freeze("n3").await;
    sleep(Duration::from_secs(40)).await;
    cluster.thaw("n3");
    sleep(Duration::from_secs(20)).await;
    cluster.node("n0").problem_reporter().set(Some(Problem::custom("disk", "the disk is full")));
    cluster.node("n0").leave(Duration::from_secs(1)).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn the_log_follows_a_failure_and_its_refutation_with_each_detector() {
    for detector in Detector::ALL {
        let lines = logged(Level::TRACE, stall(detector)).await;
        let has = |level: &str, message: &str, fields: &[&str]| {
            let is_it = |line: &&Value| line["level"] == level && line["message"] == message;
            let is_complete = |line: &Value| fields.iter().all(|field| !line[field].is_null());
            assert!(lines.iter().filter(is_it).any(is_complete), "{detector:?}: {message}");
        };
        has("DEBUG", "a probe got no ack", &["member"]);
        has("DEBUG", "asked peers about a silent member", &["member", "peers"]);
        match detector {
            Detector::Observers => {
                has("DEBUG", "a peer has answered about a silent member", &["peer", "finding"])
            }
            Detector::Lifeguard => has("DEBUG", "a relay got no ack either", &["member", "peer"]),
            _ => {}
        }
        has("DEBUG", "suspects a member", &["member", "accuser"]);
        has("DEBUG", "declares a member failed", &["member"]);
        has("DEBUG", "this node refutes an accusation", &["status"]);
        has("DEBUG", "a member has refuted an accusation", &["member", "version"]);
        has("TRACE", "adopted an update", &["member", "old", "new", "sender"]);
        for message in [
            "sent a datagram",
            "received a datagram",
            "sent a stream frame",
            "received a stream frame",
        ] {
            has("TRACE", message, &["kind", "address"]);
        }
        assert_eq!(lines.iter().find(|line| !line["span"]["node"].is_string()), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_leaves_the_warnings_about_health_and_quorum_to_its_agent() {
    let lose_voters = async {
        let mut cluster = Cluster::new(1);
        let voters = ["a", "b", "c"];
        for name in voters {
            cluster.add(name, |builder| builder.voters(voters)).await;
        }
        cluster.add("quiet", |builder| builder.voters(voters).quiet()).await;
        cluster.add("tagged", |builder| builder.voters(voters).tag("session", "a")).await;
        cluster.add("session", |builder| builder.voters(voters).quiet().tag("session", "a")).await;
        sleep(Duration::from_secs(30)).await;
        cluster.kill("b").await;
        cluster.kill("c").await;
        sleep(Duration::from_secs(30)).await;
        cluster
    };
    let lines = logged(Level::WARN, lose_voters).await;
    for event in ["health_changed", "quorum_changed"] {
        let warns =
            |node| lines.iter().any(|it| it["event"] == event && it["span"]["node"] == node);
        let nodes = ["a", "quiet", "tagged", "session"];
        assert_eq!(nodes.map(warns), [true, true, true, false], "{event}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_some_members_cannot_reach_warns_once_of_its_address() {
    let cut_twice = async {
        let cluster = Cluster::start(4).await;
        for _ in 0..2 {
            cluster.cut(["n0"], ["n3"]);
            sleep(Duration::from_secs(30)).await;
            cluster.heal();
            sleep(Duration::from_secs(30)).await;
        }
        cluster
    };
    let lines = logged(Level::WARN, cut_twice).await;
    let warnings = |node: &str| -> Vec<&str> {
        let own = lines.iter().filter(|line| line["span"]["node"] == node);
        let messages = own.filter_map(|line| line["message"].as_str());
        messages.filter(|message| message.contains("--advertise")).collect()
    };
    assert_eq!(["n0", "n1", "n2", "n3"].map(|node| warnings(node).len()), [1, 0, 0, 1]);
    for part in ["n3", "127.0.0.1:7946", "routes and firewalls"] {
        assert!(warnings("n0")[0].contains(part), "{:?}", warnings("n0"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_returns_from_a_partition_causes_no_warning_of_its_peers_addresses() {
    let peers = ["n0", "n1", "n2", "n3"];
    let cut_off = async {
        let cluster = Cluster::start(5).await;
        for round in 0..6 {
            cluster.cut(["n4"], peers);
            sleep(Duration::from_millis(25_000 + round * 170)).await;
            // One link returns first, and carries the reports on the other peers.
            cluster.heal();
            cluster.cut(["n4"], &peers[1..]);
            sleep(Duration::from_secs(3)).await;
            cluster.heal();
            sleep(Duration::from_secs(60)).await;
        }
        cluster
    };
    let lines = logged(Level::WARN, cut_off).await;
    let of_peers = lines.iter().filter(|line| line["span"]["node"] != "n4");
    let warnings = of_peers.filter(|line| line["message"].to_string().contains("--advertise"));
    assert_eq!(Vec::from_iter(warnings), [&Value::Null; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_doubt_adds_no_line() {
    let lines = logged(Level::DEBUG, stall(Detector::Observers)).await;
    let has_event = |name: &str| lines.iter().any(|line| line["event"] == name);
    assert!(has_event("failed") && !has_event("doubt_changed"));
}

#[tokio::test(start_paused = true)]
async fn warnings_name_their_node_at_the_level_warn() {
    let lines = logged(Level::WARN, stall(Detector::Observers)).await;
    assert!(lines.iter().any(|line| line["problem"] == "disk"), "{lines:?}");
    assert_eq!(lines.iter().find(|line| !line["span"]["node"].is_string()), None);
}

#[tokio::test(start_paused = true)]
async fn a_running_node_does_not_keep_the_span_of_its_caller_open() {
    let start = async { Cluster::start(2).instrument(tracing::info_span!("caller")).await };
    let lines = logged(Level::INFO, start).await;
    assert!(
        lines.iter().any(|line| line["message"] == "close" && line["span"]["name"] == "caller")
    );
}

#[tokio::test(start_paused = true)]
async fn no_error_problem_or_log_line_quotes_a_misplaced_secret() {
    type Setting = fn(Builder, &str) -> Builder;
    let settings: [Setting; 9] = [
        |it, secret| it.advertise(secret),
        |it, secret| it.seeds([format!("{secret}:x")]),
        |it, secret| it.key_file(secret),
        |it, secret| it.discover(SeedFile(secret.into())),
        |it, secret| it.history_file(format!("/nonexistent/{secret}")),
        |it, secret| it.state_file(format!("/nonexistent/{secret}")),
        |it, secret| it.zone(format!("{secret}\n")),
        |it, secret| it.tags([(format!("{secret}\n"), "")]),
        |it, secret| it.ticket(format!("x{}", &secret[1..])),
    ];
    let key = Key::from_bytes(std::array::from_fn(|index| 7 * index as u8));
    let keys = KeyList { keys: vec![key.clone()], ..KeyList::default() };
    let ticket = Ticket { cluster: "c".to_owned(), seeds: Vec::new(), keys }.to_text();
    for (index, setting) in settings.into_iter().enumerate() {
        for secret in [&key.to_text(), &ticket] {
            let mut text = String::new();
            let start = async {
                let transport = Network::new(0).bind(([127, 0, 0, 1], 7_946).into());
                let started =
                    setting(Node::builder("c").name("a"), secret).start_on(transport).await;
                sleep(Duration::from_secs(15)).await;
                text = format!("{:?}", started.as_ref().map(Node::problems));
                started
            };
            let lines = logged(Level::TRACE, start).await;
            assert_ne!(text, "Ok([])", "setting {index} is accepted");
            let all = format!("{text} {lines:?}");
            assert!(!all.contains(&secret[10..30]), "setting {index}: {all}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_of_an_embedded_node_suggests_commands_that_reach_it() {
    for is_agent in [false, true] {
        let lines = logged(Level::WARN, async {
            let mut cluster = Cluster::new(0);
            cluster.add("a", |it| if is_agent { it.agent() } else { it }).await;
            cluster.add("b", Builder::quiet).await;
            sleep(Duration::from_secs(10)).await;
            cluster.cut(["a"], ["b"]);
            sleep(Duration::from_secs(30)).await;
            cluster
        });
        let lines = lines.await;
        let text =
            lines.iter().find(|line| line["problem"] == "alone").unwrap()["message"].to_string();
        assert_eq!(text.contains(" --node 127.0.0.1:7946`"), !is_agent, "{text}");
    }
}
