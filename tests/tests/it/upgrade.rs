//! A running cluster of the previous release is upgraded and rolled back, one agent after the
//! other. `tests/released/build` builds the binary of that release.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::time::Duration;

use headcount_tests::{Agent, eventually, program, request, skip};
use serde_json::{Value, json};
use tempfile::TempDir;

/// The first three are the voters. The last one leads a group.
const NAMES: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];

/// The gossip port of all agents.
const PORT: u16 = 27_948;

/// Longer than a test takes, so that the leader keeps its token.
const LEASE_MS: u64 = 300_000;

struct Cluster {
    /// The key file, and a folder for each agent that its next program uses too.
    folder: TempDir,
    agents: Vec<Agent>,
    token: Value,
}

impl Cluster {
    fn start(program: &Path) -> Cluster {
        let folder = tempfile::tempdir().expect("a folder");
        let key = Command::new(program).arg("keygen").output().expect("the program runs").stdout;
        std::fs::write(folder.path().join("keys"), key).expect("a key file");
        let mut cluster = Cluster { folder, agents: Vec::new(), token: Value::Null };
        for name in NAMES {
            let agent = cluster.start_agent(name, program);
            cluster.agents.push(agent);
        }
        for (name, agent) in NAMES.iter().zip(&cluster.agents) {
            let (status, text) = request(&agent.http, "PUT", &format!("/v1/maps/m/{name}"), name);
            assert!((200..300).contains(&status), "{status} {text}");
        }
        let ban = json!({ "name": "stranger", "for": "1h" }).to_string();
        let (status, text) = request(&cluster.agents[0].http, "POST", "/v1/evict", &ban);
        assert_eq!(status, 200, "{text}");
        // New voters delay a group's first lease by its length, so the first one is short.
        let short = json!({ "token": cluster.claim(1, 2_000) }).to_string();
        eventually("the short lease is released", || {
            request(&cluster.agents[4].http, "POST", "/v1/leaders/db/release", &short).0 == 200
        });
        cluster.token = cluster.claim(2, LEASE_MS);
        cluster
    }

    fn start_agent(&self, name: &str, program: &Path) -> Agent {
        let path = |file: &str| self.folder.path().join(file).display().to_string();
        // Loopback addresses of this process alone, because a member keeps its port.
        let [.., high, low] = std::process::id().to_be_bytes();
        let address = format!("127.{high}.{low}.{}:{PORT}", &name[1..]);
        let mut command = Command::new(program);
        command.args(["agent", "--name", name, "--bind", &address, "--http", "127.0.0.1:0"]);
        command.args(["--cluster", "upgrade", "--key-file", &path("keys")]);
        command.args(["--state", &path(&format!("{name}.state"))]);
        command.args(["--history", &path(&format!("{name}.history"))]);
        command.args(NAMES[..3].iter().flat_map(|voter| ["--voter", voter]));
        if NAMES[..3].contains(&name) {
            command.args(["--arbiter", &path(name)]);
        }
        for other in self.agents.iter().filter(|other| other.gossip != address) {
            command.args(["--seed", &other.gossip]);
        }
        let agent = Agent::spawn(name, command);
        // Keys of a member end with its process.
        let (status, text) = request(&agent.http, "PUT", "/v1/state/role", name);
        assert!((200..300).contains(&status), "{status} {text}");
        agent
    }

    /// Ends an agent as systemd does, and starts another program in its place.
    fn replace(&mut self, index: usize, program: &Path) {
        let agent = &mut self.agents[index];
        agent.signal("TERM");
        assert!(agent.wait().success(), "{}", agent.log());
        no_false_failure(agent);
        self.agents[index] = self.start_agent(NAMES[index], program);
    }

    /// Asks for the seat, or renews it, and returns the token.
    fn claim(&self, term: u64, lease_ms: u64) -> Value {
        let body = json!({ "term": term, "lease_ms": lease_ms }).to_string();
        let mut token = Value::Null;
        eventually("the voters answer", || {
            let (status, text) =
                request(&self.agents[4].http, "POST", "/v1/leaders/db/claim", &body);
            let answer: Value = serde_json::from_str(&text).expect("valid JSON");
            // New voters grant nothing until a lease has passed.
            if status != 200 || answer["member"] == "" {
                return false;
            }
            assert_eq!(answer["answer"], "granted", "{answer}");
            token = answer["token"].clone();
            true
        });
        token
    }

    /// Reads a value of the group through the first voter, or sets it to the argument.
    fn value(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(program());
        command.args(["value", "db", "k", "--agent", &self.agents[0].api()]).args(arguments);
        command.output().expect("the program runs")
    }

    /// Runs commands of this program with `--node`, at the gossip port of an agent.
    fn operate(&self, program: &Path, index: usize) {
        for (arguments, expected) in [
            ("members --releases", "n5"),
            ("quorum", "of 3 voters"),
            ("state get n5 --map m", "n5"),
            ("state set k v --map operated", ""),
            ("wait --caught-up --timeout 4m", ""),
        ] {
            let mut command = Command::new(program);
            command.args(arguments.split(' ')).args(["--node", &self.agents[index].gossip]);
            command
                .args(["--cluster", "upgrade", "--key-file"])
                .arg(self.folder.path().join("keys"));
            let output = command.output().expect("the program runs");
            let is_shown = String::from_utf8_lossy(&output.stdout).contains(expected);
            assert!(output.status.success() && is_shown, "{arguments}: {output:?}");
        }
    }

    fn check(&self) {
        assert_eq!(self.claim(2, LEASE_MS), self.token, "n5 still leads");
        eventually("all have one view", || {
            let views: Vec<_> = self.agents.iter().filter_map(|it| it.json("members")).collect();
            let is_whole = |view: &Value| {
                let members = view["members"].as_array().expect("a list");
                let alive = members.iter().filter(|member| member["status"] == "alive");
                alive.map(|member| &member["name"]).eq(NAMES)
            };
            views.len() == NAMES.len()
                && views.iter().all(|it| is_whole(it) && it["view_id"] == views[0]["view_id"])
        });
        for agent in &self.agents {
            eventually("all know the leader", || {
                let leaders = agent.get("/v1/leaders");
                leaders[0]["member"] == "n5" && leaders[0]["token"] == self.token
            });
            eventually("all have the keys of all members", || {
                let keys = agent.get("/v1/state?prefix=role");
                let of = |name| json!({ "member": name, "key": "role", "value": name });
                let keys = keys.as_array().expect("a list");
                keys.len() == NAMES.len() && NAMES.iter().all(|name| keys.contains(&of(name)))
            });
            eventually("all have the shared map", || {
                let map = agent.get("/v1/maps/m");
                map.as_array().expect("a list").iter().map(|entry| &entry["value"]).eq(NAMES)
            });
            eventually("all know the ban", || agent.get("/v1/bans")[0]["name"] == "stranger");
        }
    }
}

/// Runs a command of the present release against an agent.
pub(crate) fn run(agent: &Agent, arguments: &str) -> Output {
    let mut command = Command::new(program());
    command.args(arguments.split(' ')).args(["--agent", &agent.api()]);
    command.output().expect("the program runs")
}

/// A member that stops and starts again has left, and never failed.
fn no_false_failure(agent: &Agent) {
    let failed: Vec<_> =
        agent.events().into_iter().filter(|(_, event, _)| event == "failed").collect();
    assert!(failed.is_empty(), "{failed:?}");
}

/// The binary of the previous release: the path in `HEADCOUNT_PREVIOUS`, or the one in the cache.
/// Without either, reports that the test is skipped.
pub(crate) fn previous() -> Option<PathBuf> {
    let commit = &include_str!("../../released/previous")[..7];
    let cached = || Some(std::env::home_dir()?.join(".cache/headcount").join(commit));
    let path = std::env::var_os("HEADCOUNT_PREVIOUS").map(PathBuf::from);
    let path = path.or_else(|| cached().filter(|path| path.exists()));
    if path.is_none() {
        skip("the binary of the previous release (run tests/released/build)");
    }
    path
}

#[test]
fn a_running_cluster_is_upgraded_and_rolled_back() {
    let Some(previous) = previous() else { return };
    // A build may take long.
    let present = program();
    let version = Command::new(&previous).arg("-V").output().expect("the program runs").stdout;
    let version = String::from_utf8(version).expect("text");
    let release = version.trim().strip_prefix("headcount ").expect("a version");

    let mut cluster = Cluster::start(&previous);
    cluster.check();
    for program in [present, &previous] {
        for index in 0..NAMES.len() {
            cluster.replace(index, program);
            let waited = run(&cluster.agents[index], "wait --caught-up --timeout 4m");
            assert!(waited.status.success(), "{waited:?}");
            cluster.check();
            if program == present && index == 0 {
                eventually("doctor mentions both releases, and finds no problem", || {
                    let doctor = run(&cluster.agents[0], "doctor");
                    let text = String::from_utf8_lossy(&doctor.stdout).replace("\n  ", " ");
                    text.contains(&format!("different releases: {release} on n2"))
                        && doctor.status.success()
                });
                eventually("the voters store a value", || cluster.value(&["v"]).status.success());
                // The fourth agent and two of the voters still run the previous release.
                let listed = run(&cluster.agents[3], "value db --json").stdout;
                assert_eq!(serde_json::from_slice::<Value>(&listed).unwrap(), json!({ "k": "v" }));
                cluster.operate(present, 3);
                cluster.operate(&previous, 0);
            }
        }
    }
    cluster.agents.iter().for_each(no_false_failure);
    eventually("the value has survived", || cluster.value(&[]).stdout == b"v\n");
}

/// Writes the state file of `a`, which bans a name and then stops together with its only peer.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn stop_together(state: &Path) {
    let time = Duration::from_secs(15);
    let mut cluster = headcount::testing::Cluster::new(1);
    let a = cluster.add("a", |builder| builder.state_file(state)).await;
    let b = cluster.add("b", |builder| builder).await;
    // The generations of this cluster lie in 2030, and an agent takes a generation for the time.
    let decade = Duration::from_secs(10 * 365 * 86_400);
    a.evict("stranger", decade, "").await.expect("a ban");
    tokio::time::sleep(time).await;
    tokio::join!(a.leave(time), b.leave(time));
    a.shutdown().await;
}

/// The previous release overwrites a state file that it cannot read.
#[test]
fn the_previous_release_reads_the_state_file() {
    let Some(previous) = previous() else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let state = folder.path().join("state");
    stop_together(&state);

    let mut command = Command::new(&previous);
    command.args(["agent", "--name", "a", "--cluster", "testing", "--state"]).arg(&state);
    command.args(["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    let agent = Agent::spawn("a", command);
    eventually("the ban is restored", || agent.get("/v1/bans")[0]["name"] == "stranger");
    // The host of b refuses connections, so the agent reports b but has no doubt.
    eventually("it misses b", || agent.get("/v1/view").to_string().contains("old_peers"));
}

#[test]
fn members_that_have_met_each_other_first_take_the_parameters_of_an_older_previous_release() {
    let Some(previous) = previous() else { return };
    let flags = ["--cluster", "origins", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    let start = |program: &Path, name: &str, more: &[&str]| {
        let mut command = Command::new(program);
        command.args(["agent", "--name", name]).args(flags).args(more);
        Agent::spawn(name, command)
    };
    let old = start(&previous, "old", &["--detection-time", "10s"]);
    let a = start(program(), "a", &[]);
    let b = start(program(), "b", &["--seed", &a.gossip]);
    eventually("the new members meet", || b.members().len() == 2);
    assert!(run(&b, &format!("join {}", old.gossip)).status.success());
    eventually("b has the older time", || b.get("/v1/parameters")["detection_time_s"] == 10.0);
}
