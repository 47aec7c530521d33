//! Thirty agents, and one random fault every second: killed, paused and leaving processes, cut
//! networks and lost datagrams. When the faults end, all running agents must soon have the same
//! view, and none may have leaked descriptors, threads or memory.
//!
//! For an hour of it:
//!
//! ```sh
//! HEADCOUNT_TEST_RUNS=3600 cargo test -p headcount-tests --features system-tests --test it churn -- --nocapture
//! ```
//!
//! `HEADCOUNT_TEST_SEED` selects other faults.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use headcount_tests::{Agent, Namespace, Usage, in_namespace, program};
use headcount_tiers::{runs, seeds};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use serde_json::Value;
use tempfile::TempDir;

const AGENTS: usize = 30;
const PORT: u16 = 7946;

/// The first agents are the seeds of all.
const SEEDS: usize = 3;

/// Faults begin and end at steps, so that they depend on the seed alone.
const STEP: Duration = Duration::from_millis(500);
const STEPS_PER_SECOND: u64 = 2;

/// The agents' default.
const DETECTION_TIME: Duration = Duration::from_secs(5);

/// How long the views may differ after the last fault.
const CONVERGENCE_MAX: Duration = Duration::from_secs(30);

/// Connections, and as many threads, that may be in use for a moment.
const USAGE_MARGIN: usize = 8;

/// Connections for fast crash detection: to up to three watchers, and from up to eight subjects.
const WILLS_MAX: usize = 11;
const MEMORY_KIB_MAX: usize = 64 * 1024;

/// A process of an agent. All times are steps.
struct Process {
    name: String,
    agent: Agent,
    started: u64,
    paused_until: Option<u64>,
    leaving: bool,
    /// Its usage shortly after its start.
    early: Option<Usage>,
}

impl Process {
    fn is_up(&self) -> bool {
        !self.leaving && self.paused_until.is_none()
    }

    /// Whether the agent reports a problem that explains its absence from the other views.
    fn explains_absence(&self) -> bool {
        let health = self.agent.get("/v1/health");
        let mut problems = health["problems"].as_array().expect("a list").iter();
        problems.any(|p| matches!(p["kind"].as_str(), Some("backing_off" | "not_reached")))
    }
}

struct Churn {
    /// The variables that repeat this run.
    settings: String,
    steps: u64,
    random: Xoshiro256PlusPlus,
    /// The state files of the agents.
    folder: TempDir,
    /// `None`: not running.
    processes: Vec<Option<Process>>,
    step: u64,
    /// When the network works again.
    network_fault_until: Option<u64>,
    actions: Vec<String>,
}

impl Churn {
    fn start() -> Churn {
        let (seconds, seed) = (runs(60, 900), seeds(1..2, 2).start);
        let mut churn = Churn {
            settings: format!("HEADCOUNT_TEST_RUNS={seconds} HEADCOUNT_TEST_SEED={seed}"),
            steps: seconds * STEPS_PER_SECOND,
            random: Xoshiro256PlusPlus::seed_from_u64(seed),
            folder: tempfile::tempdir().expect("a folder"),
            processes: Vec::new(),
            step: 0,
            network_fault_until: None,
            actions: Vec::new(),
        };
        eprintln!("{}", churn.settings);
        for index in 0..AGENTS {
            let process = churn.start_process(index, PORT);
            churn.processes.push(Some(process));
        }
        churn
    }

    fn start_process(&self, index: usize, port: u16) -> Process {
        let name = name(index);
        let state = self.folder.path().join(&name);
        let bind = format!("{}:{port}", ip(index));
        let flags = ["--bind", &bind, "--state", state.to_str().expect("a path in UTF-8")];
        let seeds: [_; SEEDS] = std::array::from_fn(|seed| format!("{}:{PORT}", ip(seed)));
        let agent = Agent::start_with(&name, &seeds.each_ref().map(String::as_str), &flags);
        let started = self.step;
        Process { name, agent, started, paused_until: None, leaving: false, early: None }
    }

    fn run(&mut self, net: &Namespace) {
        while self.step < self.steps {
            self.end_faults(net, self.step);
            self.record_early_usage();
            if self.step.is_multiple_of(STEPS_PER_SECOND) {
                // Not every action is always possible.
                let _ = (0..10).any(|_| self.act(net));
            }
            self.step += 1;
            std::thread::sleep(STEP);
        }
    }

    /// Does a random action. Returns whether it was possible.
    fn act(&mut self, net: &Namespace) -> bool {
        let action = match self.random.random_range(0..=7) {
            0 => self.kill(),
            1 => self.leave(),
            2 | 3 => self.restart(),
            4 | 5 => self.pause(),
            6 => self.cut(net),
            _ => self.lose_datagrams(net),
        };
        let second = self.step / STEPS_PER_SECOND;
        self.actions.extend(action.iter().map(|action| format!("{second} s: {action}")));
        action.is_some()
    }

    fn kill(&mut self) -> Option<String> {
        let index = self.choose_up()?;
        self.processes[index].take()?.agent.kill();
        Some(format!("kill {}", name(index)))
    }

    fn leave(&mut self) -> Option<String> {
        let index = self.choose_up()?;
        let process = self.processes[index].as_mut()?;
        process.agent.signal("TERM");
        process.leaving = true;
        Some(format!("leave {}", name(index)))
    }

    fn restart(&mut self) -> Option<String> {
        let mut down = self.indices(|process| process.as_ref().is_none_or(|p| p.leaving));
        if down.is_empty() {
            return None;
        }
        let index = take(&mut self.random, &mut down);
        self.end_leaving(index);
        // Seeds keep their port, because the other agents are configured with it.
        let port = if index < SEEDS { PORT } else { PORT + self.random.random_range(0..=1) };
        self.processes[index] = Some(self.start_process(index, port));
        Some(format!("restart {} at port {port}", name(index)))
    }

    fn pause(&mut self) -> Option<String> {
        let index = self.choose_up()?;
        let steps = self.random.random_range(1..=8 * STEPS_PER_SECOND);
        let process = self.processes[index].as_mut()?;
        process.agent.signal("STOP");
        process.paused_until = Some(self.step + steps);
        Some(format!("pause {} for {:?}", name(index), STEP * steps as u32))
    }

    fn cut(&mut self, net: &Namespace) -> Option<String> {
        let seconds = self.begin_network_fault()?;
        let mut rest = (0..AGENTS).map(ip).collect::<Vec<_>>();
        let count = self.random.random_range(1..=5);
        let cut =
            (0..count).map(|_| take(&mut self.random, &mut rest)).collect::<Vec<_>>().join(", ");
        net.partition(&[&cut], &[&rest.join(", ")]);
        Some(format!("cut {cut} for {seconds} s"))
    }

    fn lose_datagrams(&mut self, net: &Namespace) -> Option<String> {
        let seconds = self.begin_network_fault()?;
        let percent = self.random.random_range(5..=25);
        net.drop_udp(percent);
        Some(format!("lose {percent} % of UDP for {seconds} s"))
    }

    /// Returns the fault's duration in seconds, or `None` if another network fault is active.
    fn begin_network_fault(&mut self) -> Option<u64> {
        if self.network_fault_until.is_some() {
            return None;
        }
        let seconds = self.random.random_range(2..=12);
        self.network_fault_until = Some(self.step + seconds * STEPS_PER_SECOND);
        Some(seconds)
    }

    /// Chooses a running agent, unless fewer than half of all agents would remain without it.
    fn choose_up(&mut self) -> Option<usize> {
        let mut up = self.indices(|process| process.as_ref().is_some_and(Process::is_up));
        (up.len() > AGENTS / 2).then(|| take(&mut self.random, &mut up))
    }

    fn indices(&self, is: impl Fn(&Option<Process>) -> bool) -> Vec<usize> {
        (0..AGENTS).filter(|index| is(&self.processes[*index])).collect()
    }

    /// Ends the faults that are due to end at or before `step`.
    fn end_faults(&mut self, net: &Namespace, step: u64) {
        if self.network_fault_until.take_if(|until| *until <= step).is_some() {
            net.heal();
        }
        for process in self.processes.iter_mut().flatten() {
            if process.paused_until.take_if(|until| *until <= step).is_some() {
                process.agent.signal("CONT");
            }
        }
    }

    /// Waits until this agent has left, if it is leaving.
    fn end_leaving(&mut self, index: usize) {
        if let Some(mut process) = self.processes[index].take_if(|process| process.leaving) {
            assert!(process.agent.wait().success(), "{} did not leave", name(index));
        }
    }

    fn record_early_usage(&mut self) {
        for process in self.processes.iter_mut().flatten() {
            if process.is_up() && process.started + 5 * STEPS_PER_SECOND <= self.step {
                process.early.get_or_insert_with(|| process.agent.usage());
            }
        }
    }

    fn running(&self) -> impl Iterator<Item = &Process> {
        self.processes.iter().flatten()
    }

    /// Ends all faults, and waits until the running agents agree on who runs.
    fn converge(&mut self, net: &Namespace) {
        let healed = Instant::now();
        self.end_faults(net, u64::MAX);
        (0..AGENTS).for_each(|index| self.end_leaving(index));
        // Views that are equal before a fault is detected prove nothing.
        let mut equal_after = None;
        while equal_after.is_none_or(|after| healed.elapsed() < after + DETECTION_TIME) {
            let (differences, elapsed) = (self.compare_views(), healed.elapsed());
            if differences.is_empty() {
                equal_after.get_or_insert(elapsed);
            } else {
                assert!(elapsed < CONVERGENCE_MAX, "after {elapsed:.1?}: {differences:#?}");
                equal_after = None;
            }
            std::thread::sleep(STEP);
        }
        let out = self.running().filter(|process| process.explains_absence());
        let out = out.map(|process| &process.name).collect::<Vec<_>>();
        eprintln!("{} agents run, no members yet: {out:?}", self.running().count());
        eprintln!("equal views after {:.1?}", equal_after.expect("the loop has ended"));
    }

    /// Returns the errors in the views. A view may lack an agent that explains its own absence.
    fn compare_views(&self) -> Vec<String> {
        let (out, members): (Vec<_>, Vec<_>) = self.running().partition(|p| p.explains_absence());
        let expected = members.iter().map(|p| p.name.as_str()).collect::<BTreeSet<_>>();
        let (mut ids, mut differences) = (BTreeSet::new(), Vec::new());
        for Process { name, agent, .. } in members {
            let view = agent.get("/v1/view");
            ids.insert(view["view_id"].to_string());
            let alive = alive(&view);
            if alive != expected {
                let wrong = alive.symmetric_difference(&expected).collect::<Vec<_>>();
                differences.push(format!("{name} is wrong about {wrong:?}"));
            }
        }
        if ids.len() > 1 || out.len() > AGENTS / 10 {
            differences.push(format!("{} different views, {} are out", ids.len(), out.len()));
        }
        differences
    }

    /// Compares the resource usage of long-running agents with their usage shortly after the start.
    fn check_usage(&self) {
        for Process { name, agent, started, early, .. } in self.running() {
            let late = agent.usage();
            assert!(late.memory_kib < MEMORY_KIB_MAX, "{name}: {late:?}");
            let seconds = (self.step - started) / STEPS_PER_SECOND;
            if let Some(early) = early.filter(|_| seconds >= 60) {
                eprintln!("{name} after {seconds} s: {late:?}");
                let descriptors = late.descriptors <= early.descriptors + USAGE_MARGIN + WILLS_MAX;
                let threads = late.threads <= early.threads + USAGE_MARGIN;
                assert!(descriptors && threads, "{name}: {early:?} became {late:?}");
            }
        }
    }

    /// An agent logs about three lines for each action.
    fn check_logs(&self) {
        let logs = self.running().map(|process| process.agent.log().lines().count());
        let (most, actions) = (logs.max().expect("agents run"), self.actions.len());
        eprintln!("the longest log has {most} lines after {actions} actions");
        assert!(most < 200 + 10 * actions, "too long");
    }
}

impl Drop for Churn {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("failed with {}\n{}", self.settings, self.actions.join("\n"));
        }
    }
}

/// Removes a random item from a list that is not empty.
fn take<T>(random: &mut Xoshiro256PlusPlus, list: &mut Vec<T>) -> T {
    list.swap_remove(random.random_range(0..list.len()))
}

fn name(index: usize) -> String {
    format!("n{index}")
}

fn ip(index: usize) -> String {
    format!("127.0.1.{}", index + 1)
}

/// The names of the members that are alive in a view.
fn alive(view: &Value) -> BTreeSet<&str> {
    let members = view["members"].as_array().expect("a list").iter();
    let alive = members.filter(|member| member["status"] == "alive");
    alive.map(|member| member["name"].as_str().expect("a name")).collect()
}

#[test]
fn running_agents_agree_after_random_faults() {
    program(); // A build may need the network.
    in_namespace("running_agents_agree_after_random_faults", |net| {
        let mut churn = Churn::start();
        churn.run(net);
        churn.converge(net);
        churn.check_usage();
        churn.check_logs();
    });
}
