//! A running cluster of an older program is upgraded and taken back, one agent after the other.
//!
//! `HEADCOUNT_OLDER=PATH` names the older program. Without it, the test takes the program of the first release from
//! `~/.cache/headcount/6174293`, and is skipped if there is none.

use std::path::{Path, PathBuf};
use std::process::Command;

use headcount_tests::{Agent, eventually, program, request, skip};
use serde_json::{Value, json};
use tempfile::TempDir;

/// The first three are the voters. The last one leads a group.
const NAMES: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];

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
        cluster.token = cluster.claim();
        cluster
    }

    fn start_agent(&self, name: &str, program: &Path) -> Agent {
        let path = |file: &str| self.folder.path().join(file).display().to_string();
        // Loopback addresses of this process alone, because a member keeps its port.
        let [.., high, low] = std::process::id().to_be_bytes();
        let address = format!("127.{high}.{low}.{}:7946", &name[1..]);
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
    fn claim(&self) -> Value {
        let body = json!({ "term": 1, "lease_ms": 300_000 }).to_string();
        let mut token = Value::Null;
        eventually("the voters answer", || {
            let (status, text) =
                request(&self.agents[4].http, "POST", "/v1/leaders/db/claim", &body);
            let answer: Value = serde_json::from_str(&text).expect("valid JSON");
            assert!(status != 200 || answer["answer"] == "granted", "{answer}");
            token = answer["token"].clone();
            status == 200
        });
        token
    }

    /// Only the first voter is upgraded.
    fn value_is_refused(&self) {
        eventually("the older voters are named", || {
            let set = Command::new(program())
                .args(["value", "db", "k", "v"])
                .env("HEADCOUNT_AGENT", self.agents[0].api())
                .output()
                .expect("it runs");
            assert!(!set.status.success());
            let error = String::from_utf8_lossy(&set.stderr).replace("\n  ", " ");
            error.contains("n2: it runs an older release, n3: it runs an older release")
        });
    }

    fn check(&self) {
        assert_eq!(self.claim(), self.token, "n5 still leads");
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

/// A member that stops and starts again has left, and never failed.
fn no_false_failure(agent: &Agent) {
    let failed: Vec<_> =
        agent.events().into_iter().filter(|(_, event, _)| event == "failed").collect();
    assert!(failed.is_empty(), "{failed:?}");
}

/// The older program, if there is one.
pub(crate) fn older() -> Option<PathBuf> {
    if let Some(path) = std::env::var_os("HEADCOUNT_OLDER") {
        return Some(path.into());
    }
    let path = std::env::home_dir()?.join(".cache/headcount/6174293");
    let runs = Command::new(&path).arg("--version").output().is_ok_and(|it| it.status.success());
    runs.then_some(path)
}

#[test]
fn a_cluster_is_upgraded_and_taken_back_while_it_runs() {
    let Some(older) = older() else {
        return skip("the program of a release (set HEADCOUNT_OLDER)");
    };
    // A build may take long.
    let present = program();
    let mut cluster = Cluster::start(&older);
    cluster.check();
    for program in [present, &older] {
        for index in 0..NAMES.len() {
            cluster.replace(index, program);
            cluster.check();
            if program == present && index == 0 {
                cluster.value_is_refused();
            }
        }
    }
    cluster.agents.iter().for_each(no_false_failure);
}
