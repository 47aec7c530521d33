//! A running cluster of each release is upgraded and rolled back, one agent after the other.
//!
//! `tests/released/build` builds the binaries of the releases.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use headcount_tests::{Agent, cluster_name, eventually, program, request, skip};
use serde_json::{Value, json};
use tempfile::TempDir;

/// The number and the commit of each release.
const RELEASES: [(&str, &str); 10] = [
    ("0.1.0", "6174293"),
    ("0.1.1", "3fb17be"),
    ("0.1.2", "c4d05c6"),
    ("0.1.3", "67a0fbf"),
    ("0.1.4", "8f4c51e"),
    ("0.1.5", "c7b2fd0"),
    ("0.1.6", "34d0e46"),
    ("0.1.7", "b9178e0"),
    ("0.1.8", "866692e"),
    ("0.1.9", "0fdeec4"),
];

/// The first three are the voters. The last one leads a group.
const NAMES: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];

/// Longer than a test takes, so that the leader keeps its token.
const LEASE_MS: u64 = 300_000;

struct Cluster {
    /// The key file, and a folder for each agent that its next program uses too.
    folder: TempDir,
    /// The gossip port of all agents. Each test has its own.
    port: u16,
    agents: Vec<Agent>,
    token: Value,
}

impl Cluster {
    fn start(program: &Path, port: u16) -> Cluster {
        let folder = tempfile::tempdir().expect("a folder");
        let key = Command::new(program).arg("keygen").output().expect("the program runs").stdout;
        std::fs::write(folder.path().join("keys"), key).expect("a key file");
        let mut cluster = Cluster { folder, port, agents: Vec::new(), token: Value::Null };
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
        let address = format!("127.{high}.{low}.{}:{}", &name[1..], self.port);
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

/// The binary of a release: the path in `HEADCOUNT_OLDER` that contains its commit, or the one in the cache.
/// Without either, reports that the test is skipped.
pub(crate) fn older(release: &str) -> Option<PathBuf> {
    let (_, commit) = RELEASES.into_iter().find(|it| it.0 == release).expect("a release");
    let named = std::env::var("HEADCOUNT_OLDER").unwrap_or_default();
    let mut paths = named.split(':').filter(|path| !path.is_empty());
    for path in paths.clone() {
        let is_known = RELEASES.iter().any(|(_, commit)| path.contains(commit));
        assert!(is_known, "each path in HEADCOUNT_OLDER needs a commit of {RELEASES:?}: {path}");
    }
    let cached = || Some(std::env::home_dir()?.join(".cache/headcount").join(commit));
    let path = paths.find(|path| path.contains(commit)).map(PathBuf::from);
    let path = path.or_else(|| cached().filter(|path| path.exists()));
    if path.is_none() {
        skip(format!("the binary of release {release} (run tests/released/build)"));
    }
    path
}

/// `mixed` runs when only the first voter is upgraded. Returns the cluster after the rollback.
fn upgrade_and_roll_back(older: &Path, port: u16, mixed: impl Fn(&Cluster)) -> Cluster {
    // A build may take long.
    let present = program();
    let version = Command::new(older).arg("-V").output().expect("the program runs").stdout;
    // Releases up to 0.1.2 all print 0.1.0. They report neither their release nor whether they have caught up.
    let version = String::from_utf8(version).expect("text");
    let release = version.trim().strip_prefix("headcount ").filter(|it| *it != "0.1.0");
    let mut cluster = Cluster::start(older, port);
    cluster.check();
    for program in [present, older] {
        for index in 0..NAMES.len() {
            cluster.replace(index, program);
            let agent = &cluster.agents[index];
            let waited = run(agent, "wait --caught-up --timeout 4m");
            assert_eq!(
                waited.status.code(),
                Some(if program == present || release.is_some() { 0 } else { 2 }),
                "{waited:?}"
            );
            cluster.check();
            if program == present && index == 0 {
                eventually("doctor mentions both releases", || {
                    let doctor = run(&cluster.agents[0], "doctor");
                    let text = String::from_utf8_lossy(&doctor.stdout).replace("\n  ", " ");
                    let release = release.unwrap_or("0.1.2 or older");
                    text.contains(&format!("different releases: {release} on n2"))
                });
                mixed(&cluster);
            }
        }
    }
    cluster.agents.iter().for_each(no_false_failure);
    cluster
}

#[test]
fn a_running_cluster_of_0_1_0_is_upgraded_and_rolled_back() {
    let Some(older) = older("0.1.0") else { return };
    upgrade_and_roll_back(&older, 27_950, |cluster| {
        eventually("a value is refused, and the older voters are named", || {
            let set = cluster.value(&["v"]);
            assert!(!set.status.success());
            let error = String::from_utf8_lossy(&set.stderr).replace("\n  ", " ");
            error.contains("n2: it runs an older release, n3: it runs an older release")
        });
    });
}

fn upgrade_and_roll_back_with_a_value(release: &str, port: u16) {
    let Some(older) = older(release) else { return };
    let cluster = upgrade_and_roll_back(&older, port, |cluster| {
        eventually("the voters store a value", || cluster.value(&["v"]).status.success());
    });
    eventually("the value has survived", || cluster.value(&[]).stdout == b"v\n");
}

#[test]
fn a_running_cluster_of_0_1_1_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.1", 27_951);
}

#[test]
fn a_running_cluster_of_0_1_2_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.2", 27_952);
}

#[test]
fn commands_work_from_either_release_in_a_cluster_with_0_1_3() {
    let Some(older) = older("0.1.3") else { return };
    let start = |name: &str, program: &Path, seed: Option<&Agent>| {
        let mut command = Command::new(program);
        command.args(["agent", "--name", name, "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
        command.args(seed.into_iter().flat_map(|seed| ["--seed", &seed.gossip]));
        Agent::spawn(name, command)
    };
    let old = start("old", &older, None);
    let [new, other] = ["new", "other"].map(|name| start(name, program(), Some(&old)));
    let all_have = |path: &str, holds: &dyn Fn(Value) -> bool| {
        eventually(path, || [&old, &new, &other].iter().all(|agent| holds(agent.get(path))));
    };
    let succeed = |agent: &Agent, arguments: &str| {
        let ended = run(agent, arguments);
        assert!(ended.status.success(), "{ended:?}");
    };
    let has_ban = |bans: Value, name: &str| {
        bans.as_array().expect("a list").iter().any(|it| it["name"] == name)
    };
    for (first, second, seconds, dead) in [(&old, &new, 6.0, "d1"), (&new, &old, 4.0, "d2")] {
        let victim = start(dead, program(), Some(first));
        all_have("/v1/view", &|view| view["live"] == 4);
        succeed(first, "evict x --yes");
        all_have("/v1/bans", &|bans| has_ban(bans, "x"));
        succeed(second, &format!("set --detection-time {seconds}s"));
        all_have("/v1/parameters", &|parameters| parameters["detection_time_s"] == seconds);
        succeed(second, "unban x");
        all_have("/v1/bans", &|bans| !has_ban(bans, "x"));
        victim.kill();
        all_have("/v1/health", &|health| health["missing"] == 1);
        let forgot = run(first, &format!("forget {dead} --yes"));
        assert!(forgot.stdout.ends_with(b"after a minute\n"), "{forgot:?}");
        all_have("/v1/bans", &|bans| has_ban(bans, dead));
        all_have("/v1/health", &|health| health["missing"] == 0);
    }
}

#[test]
fn a_running_cluster_of_0_1_3_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.3", 27_953);
}

#[test]
fn a_running_cluster_of_0_1_4_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.4", 27_954);
}

#[test]
fn a_running_cluster_of_0_1_5_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.5", 27_955);
}

#[test]
fn a_running_cluster_of_0_1_6_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.6", 27_956);
}

#[test]
fn a_running_cluster_of_0_1_7_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.7", 27_957);
}

#[test]
fn a_running_cluster_of_0_1_8_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.8", 27_958);
}

#[test]
fn a_running_cluster_of_0_1_9_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.9", 27_959);
}

/// Writes the state file of `a`, which bans a name and then stops together with its only peer.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn stop_together(state: &Path) {
    let time = Duration::from_secs(15);
    let mut cluster = headcount::testing::Cluster::new(1);
    let a = cluster.add("a", |builder| builder.state_file(state)).await;
    let b = cluster.add("b", |builder| builder).await;
    // The generations of this cluster lie in 2030, and older releases take a generation for the time.
    let decade = Duration::from_secs(10 * 365 * 86_400);
    a.evict("stranger", decade, "").await.expect("a ban");
    tokio::time::sleep(time).await;
    tokio::join!(a.leave(time), b.leave(time));
    a.shutdown().await;
}

#[test]
fn after_a_scale_down_every_release_reads_the_state_file_and_expects_no_peer() {
    for older in RELEASES.into_iter().filter_map(|(release, _)| older(release)) {
        let folder = tempfile::tempdir().expect("a folder");
        let state = folder.path().join("state");
        stop_together(&state);
        assert!(std::fs::read_to_string(&state).unwrap().contains("left_together"));

        let mut command = Command::new(&older);
        command.args(["agent", "--name", "a", "--cluster", "testing", "--state"]).arg(&state);
        command.args(["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
        let agent = Agent::spawn("a", command);
        eventually("the ban is restored", || agent.get("/v1/bans")[0]["name"] == "stranger");
        eventually("it is ready", || request(&agent.http, "GET", "/readyz", "").0 == 200);
        let view = agent.get("/v1/view");
        assert!(
            view["doubt"].is_null() && !view.to_string().contains("old_peers"),
            "{older:?}: {view}"
        );
    }
}

/// Later releases report their health.
#[test]
fn a_node_of_a_release_is_inspected_and_never_called_healthy() {
    for older in ["0.1.0", "0.1.1"].into_iter().filter_map(older) {
        let key = Command::new(&older).arg("keygen").output().expect("the program runs").stdout;
        let key = String::from_utf8(key).expect("text");
        let start = |name: &str, seed: Option<&str>| {
            let mut command = Command::new(&older);
            command.args([
                "agent",
                "--name",
                name,
                "--bind",
                "127.0.0.1:0",
                "--http",
                "127.0.0.1:0",
            ]);
            command.args(seed.into_iter().flat_map(|seed| ["--seed", seed]));
            command.env("HEADCOUNT_KEYS", &key);
            Agent::spawn(name, command)
        };
        let first = start("n1", None);
        let second = start("n2", Some(&first.gossip));
        let run = |arguments: &str| {
            let mut command = Command::new(program());
            command.args(arguments.split(' ')).args(["--node", &first.gossip]);
            let ended = command.env("HEADCOUNT_KEYS", &key).output().expect("the program runs");
            (
                ended.status.code(),
                String::from_utf8([ended.stdout, ended.stderr].concat()).expect("text"),
            )
        };
        for (arguments, code, expected) in [
            ("wait --members 2 --converged --timeout 2m", 0, "2 live members, converged"),
            (
                "members",
                0,
                "2 up  0 suspect  0 down  convergence unknown\nn1 runs an older release",
            ),
            ("diff n1 n2", 0, "see the same members"),
            ("explain n2", 0, "n1 runs an older release"),
            ("health", 1, "UNKNOWN  2 of 2 members are up"),
            ("health --json", 1, "old_release"),
            ("doctor", 1, "n1 runs an older release"),
            ("report", 1, "does not send its history"),
        ] {
            let (ended, text) = run(arguments);
            assert!(
                ended == Some(code) && text.contains(expected),
                "{arguments}: {ended:?} {text}"
            );
        }
        second.kill();
        eventually("doctor names the dead member", || run("doctor").1.contains("n2 has been down"));
    }
}

#[test]
fn watch_follows_an_agent_that_cannot_omit_old_failures() {
    let Some(older) = older("0.1.3") else { return };
    let watched = run(&plain_agent(&older, &[]), "watch --once --serving");
    let document: Value = serde_json::from_slice(&watched.stdout).expect("JSON");
    assert_eq!(document["members"][0]["name"], "older");
}

#[test]
fn forgetting_all_members_waits_for_free_bans_in_a_cluster_with_0_1_3() {
    let Some(older) = older("0.1.3") else { return };
    let new = Agent::start_with("new", &[], &[]);
    let older = plain_agent(&older, &["--seed", &new.gossip]);
    let both_have = |field: &str, count: u64| {
        [&new, &older].iter().all(|it| it.get("/v1/health")[field] == count)
    };
    let victims = ["a", "b"].map(|name| Agent::start_with(name, &[&new.gossip], &[]));
    eventually("all have joined", || both_have("present", 4));
    drop(victims);
    eventually("two are missing", || both_have("missing", 2));
    for number in 0..63 {
        let ban = json!({ "name": format!("x{number}"), "for": "1h" }).to_string();
        assert_eq!(request(&new.http, "POST", "/v1/evict", &ban).0, 200);
    }

    let mut forget = Command::new(program());
    forget.args(["forget", "--all-down", "--yes", "--agent", &new.http]);
    let mut forget = forget.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it runs");
    let mut note = String::new();
    BufReader::new(forget.stderr.as_mut().expect("piped")).read_line(&mut note).expect("text");
    assert!(run(&new, "unban x0").status.success());
    let ended = forget.wait_with_output().expect("it ends");
    assert!(note.contains("forgot 1 member, 1 to go; waiting"), "{note}");
    assert!(ended.status.success() && ended.stdout.starts_with(b"forgot 2 members"), "{ended:?}");
    eventually("nobody is missing", || both_have("missing", 0));
}

/// An agent of an older release, without keys or files.
fn plain_agent(older: &Path, flags: &[&str]) -> Agent {
    let mut command = Command::new(older);
    command.args(["agent", "--name", "older", "--cluster", &cluster_name()]);
    command.args(["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]).args(flags);
    Agent::spawn("older", command)
}

#[test]
fn a_detection_time_that_an_older_member_ignores_is_reported() {
    let Some(older) = older("0.1.3") else { return };
    let start = |name: &str, program: &Path, seed: Option<&Agent>| {
        let mut command = Command::new(program);
        command.args([
            "agent",
            "--name",
            name,
            "--cluster",
            &cluster_name(),
            "--missing-ttl",
            if name == "short" { "10s" } else { "1h" },
        ]);
        command.args(["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
        command.args(seed.iter().flat_map(|seed| ["--seed", &seed.gossip]));
        Agent::spawn(name, command)
    };
    let first = start("a", program(), None);
    let [_long, short] = ["long", "short"].map(|name| start(name, &older, Some(&first)));
    eventually("all have joined", || first.members().len() == 3);
    assert_eq!(first.send("PUT", "/v1/parameters", r#"{"detection_time": "15s"}"#).0, 200);
    let problems = || first.get("/v1/health")["problems"].to_string();
    eventually("it is reported", || problems().contains("has no effect at short;"));
    short.signal("TERM");
    eventually("the problem ends", || !problems().contains("parameters_differ"));
}
