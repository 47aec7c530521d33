//! The rolling upgrade of docs/routines.md among 24 agents, with a missing member, a ban and a
//! session.
//!
//! In so large a cluster, a member probes only some of its peers.

use std::path::Path;
use std::process::Command;

use headcount_tests::{Agent, eventually, in_namespace, program};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::upgrade::{previous, run};

const AGENTS: usize = 24;

/// The first agents are the seeds.
const SEEDS: usize = 3;

/// The agent that has the session.
const SESSION_HOST: usize = 10;

/// Once the record of the missing member has expired, only the list of missing members has it.
const TOMBSTONE_TTL_S: f64 = 2.0;

/// When the seeds are upgraded.
#[derive(Clone, Copy)]
enum SeedOrder {
    First,
    Last,
    /// First, and in one batch. The seeds meet each other before they meet the cluster.
    Together,
}

impl SeedOrder {
    fn batches(self) -> Vec<Vec<usize>> {
        let singly = |first| (first..AGENTS).map(|index| vec![index]);
        match self {
            SeedOrder::First => singly(0).collect(),
            SeedOrder::Last => singly(0).rev().collect(),
            SeedOrder::Together => {
                [(0..SEEDS).collect()].into_iter().chain(singly(SEEDS)).collect()
            }
        }
    }
}

struct Cluster {
    agents: Vec<Agent>,
    state_files: Option<TempDir>,
}

impl Cluster {
    fn start(program: &Path, has_state_files: bool) -> Cluster {
        let state_files = has_state_files.then(|| tempfile::tempdir().expect("a folder"));
        let mut cluster = Cluster { agents: Vec::new(), state_files };
        cluster.agents = (0..AGENTS).map(|index| cluster.start_agent(index, program)).collect();
        let victim = cluster.start_agent(AGENTS, program);
        cluster.wait_for_alive(AGENTS + 2);
        victim.kill();
        let evicted = run(&cluster.agents[0], "evict stranger --for 1h --yes");
        assert!(evicted.status.success(), "{evicted:?}");
        cluster.wait_for_all_facts();
        eventually("the record of the missing member has expired", || {
            let age_s = |agent: &Agent| with_status(agent, "failed")[0]["since_s"].as_f64();
            cluster.agents.iter().all(|agent| age_s(agent) > Some(3.0 * TOMBSTONE_TTL_S))
        });
        cluster
    }

    fn start_agent(&self, index: usize, program: &Path) -> Agent {
        let address = |index: usize| format!("127.0.0.{}:7946", index + 1);
        let name = format!("n{index}");
        let mut command = Command::new(program);
        command.args(["agent", "--name", &name, "--bind", &address(index)]);
        command.args(["--http", "127.0.0.100:0", &format!("--tombstone-ttl={TOMBSTONE_TTL_S}s")]);
        command.args((0..SEEDS).map(|seed| format!("--seed={}", address(seed))));
        if let Some(folder) = &self.state_files {
            command.arg("--state").arg(folder.path().join(&name));
        }
        let agent = Agent::spawn(&name, command);
        if index == SESSION_HOST {
            agent.put_session("service", &json!({ "ttl": "1h" }));
        }
        agent
    }

    /// One step of the manual's procedure.
    fn restart(&mut self, batch: &[usize], program: &Path) {
        for &index in batch {
            self.agents[index].signal("TERM");
            assert!(self.agents[index].wait().success());
        }
        for &index in batch {
            self.agents[index] = self.start_agent(index, program);
        }
        // Seeds that restart together cannot tell that the rest of the cluster has yet to find
        // them.
        let members = if batch.len() > 1 { AGENTS } else { 2 };
        for &index in batch {
            let wait = format!("wait --caught-up --members {members} --timeout 80s");
            let waited = run(&self.agents[index], &wait);
            assert!(waited.status.success(), "n{index}: {waited:?}");
        }
    }

    fn wait_for_alive(&self, count: usize) {
        for agent in &self.agents {
            eventually("all members are alive", || with_status(agent, "alive").len() == count);
        }
    }

    fn wait_for_all_facts(&self) {
        self.wait_for_alive(AGENTS + 1);
        for (index, agent) in self.agents.iter().enumerate() {
            eventually(&format!("n{index} has the missing member and the ban"), || {
                has_facts(agent)
            });
        }
    }
}

fn with_status(agent: &Agent, status: &str) -> Vec<Value> {
    let members = agent.get("/v1/members");
    members
        .as_array()
        .expect("a list")
        .iter()
        .filter(|it| it["status"] == status)
        .cloned()
        .collect()
}

fn has_facts(agent: &Agent) -> bool {
    let failed = with_status(agent, "failed");
    failed.iter().map(|member| &member["name"]).eq([&format!("n{AGENTS}")])
        && agent.get("/v1/bans")[0]["name"] == "stranger"
}

fn upgrade_and_roll_back(test: &str, order: SeedOrder, has_state_files: bool) {
    let Some(previous) = previous() else { return };
    // A build needs the network, which the namespace lacks.
    let present = program();
    in_namespace(test, |_| {
        let mut cluster = Cluster::start(&previous, has_state_files);
        for batch in order.batches() {
            cluster.restart(&batch, present);
            if let [index] = batch[..] {
                assert!(has_facts(&cluster.agents[index]), "n{index} has caught up too early");
            } else {
                // The next member would join through seeds that know only what they told each other.
                let has_all = |index: &usize| has_facts(&cluster.agents[*index]);
                eventually("the seeds have the facts", || batch.iter().all(has_all));
            }
        }
        cluster.wait_for_all_facts();
        for index in order.batches().concat() {
            cluster.restart(&[index], &previous);
        }
        cluster.wait_for_all_facts();
    });
}

macro_rules! upgrades {
    ($($test:ident: $order:ident, $has_state_files:literal;)*) => {$(
        #[test]
        fn $test() {
            upgrade_and_roll_back(stringify!($test), SeedOrder::$order, $has_state_files);
        }
    )*};
}

upgrades! {
    with_the_seeds_last_and_no_state_files: Last, false;
    with_the_seeds_first_and_state_files: First, true;
    with_the_seeds_together: Together, false;
}
