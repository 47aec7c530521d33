//! Three hosts with a service that has one primary, and random faults: killed or stalled programs,
//! guards and agents, pauses, and commands that fail, hang, come late or write for ever. There must
//! never be two primaries, and soon after the last fault there must be one. A paused group must
//! name its primary, or nobody if it has none.
//!
//! ```sh
//! HEADCOUNT_TEST_RUNS=300 cargo test -p headcount-tests --features system-tests --test it failover -- --nocapture
//! ```
//!
//! runs 300 trials of about 10 s. `HEADCOUNT_TEST_SEED` is the seed of the first trial, by
//! default 1.
//!
//! Nothing is promised on a machine that is too slow to start a fence in time. A trial that has two
//! primaries only at such moments is inconclusive: it is printed, and another trial takes its
//! place.

#![allow(clippy::print_stdout, reason = "what is measured is printed")]

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use headcount_tests::{Agent, children, cluster_name, program, signal};
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

const NAMES: [&str; 3] = ["a", "b", "c"];

/// The script of all hooks. It keeps the service's role in a file, and applies the fault that the
/// test has injected.
const COMMAND: &str = r#"
act() {
    case $1 in
        check) [ -z "$HEADCOUNT_TOKEN" ] || [ "$(cat role)" = "primary $HEADCOUNT_TOKEN" ] ;;
        promote) echo "primary $HEADCOUNT_TOKEN" > role ;;
        demote | follow | fence) echo replica > role ;;
    esac
}
case $(cat "$1.fault" 2>/dev/null) in
    fails) exit 1 ;;
    hangs) sleep 1000 ;;
    late) sleep 0.7 ;;
    child) (sleep 1.3; act "$1") ;;
    writes) yes ;;
esac
act "$1"
"#;
const FAULTS: [&str; 5] = ["fails", "hangs", "late", "child", "writes"];
const COMMANDS: [&str; 4] = ["check", "promote", "demote", "follow"];

const STEP: Duration = Duration::from_millis(10);
const FAULT_STEPS: u64 = 500;

/// The lease, `--command-timeout`, and a second. Only steps in which the voters answer count.
const RECOVERY_STEPS: u64 = 300;

/// Far longer than any wait takes.
const HANG_STEPS: u64 = 12_000;

/// A leader renews four times in a lease.
const ANSWER_TIME: Duration = Duration::from_millis(250);

/// A leader steps down after about half a second without answers. This interval plus `ANSWER_TIME`
/// must be shorter.
const CLAIM_INTERVAL: Duration = Duration::from_millis(150);

/// A fence begins when a tenth of the lease is left.
const START_MS: u64 = 100;
const SHELL_INTERVAL: Duration = Duration::from_millis(50);

/// Asks the voters through each agent, for a seat that nobody else wants.
struct Voters {
    /// The index of the agent, whether the voters answered, and when.
    answers: Receiver<(usize, bool, Instant)>,
    /// For each agent, when the voters last answered. `None` after a failed request.
    last_answers: [Option<Instant>; NAMES.len()],
}

impl Voters {
    fn watch(sockets: Vec<PathBuf>) -> Voters {
        let (sender, answers) = mpsc::channel();
        for (index, socket) in sockets.into_iter().enumerate() {
            let sender = sender.clone();
            let ask = move || Voters::answer(&socket, index).is_ok_and(|answer| answer);
            thread::spawn(move || {
                while sender.send((index, ask(), Instant::now())).is_ok() {
                    thread::sleep(CLAIM_INTERVAL);
                }
            });
        }
        Voters { answers, last_answers: [None; NAMES.len()] }
    }

    fn answer(socket: &Path, index: usize) -> io::Result<bool> {
        let mut stream = UnixStream::connect(socket)?;
        stream.set_read_timeout(Some(ANSWER_TIME))?;
        // The lease of the service, because the agent waits for the voters for a fifth of the
        // lease. A new log also grants nothing until a whole lease has passed.
        let claim = r#"{"term": 1, "lease_ms": 1000}"#;
        let path = format!("POST /v1/leaders/probe{index}/claim HTTP/1.1\r\nHost: localhost");
        write!(stream, "{path}\r\nContent-Length: {}\r\n\r\n{claim}", claim.len())?;
        let mut status = [0; 12];
        stream.read_exact(&mut status)?;
        Ok(status.ends_with(b" 200"))
    }

    /// Whether the voters have answered through all agents since the last call, with no gap that
    /// could cost a lease. A timeout alone would miss a stall that also stops the thread that asks.
    fn are_sound(&mut self) -> bool {
        let is_recent = |last: Option<Instant>, now: Instant| {
            last.is_some_and(|last| now - last <= CLAIM_INTERVAL + ANSWER_TIME)
        };
        let mut had_gap = false;
        for (index, has_answered, at) in self.answers.try_iter() {
            had_gap |= !is_recent(self.last_answers[index], at);
            self.last_answers[index] = has_answered.then_some(at);
        }
        !had_gap && self.last_answers.iter().all(|last| is_recent(*last, Instant::now()))
    }
}

/// Repeatedly measures how long a shell command takes. Above a tenth of the lease, even the fence
/// hook would be late, so a single primary is not guaranteed.
struct Pace {
    begun: Instant,
    /// When the latest shell started, and when the last slow shell ended, in milliseconds since
    /// `begun`.
    times: Arc<[AtomicU64; 2]>,
}

impl Pace {
    fn watch(script: String) -> Pace {
        let (begun, times) = (Instant::now(), Arc::new([const { AtomicU64::new(0) }; 2]));
        let weak = Arc::downgrade(&times);
        thread::spawn(move || {
            while let Some(times) = weak.upgrade() {
                let started = millis(begun);
                times[0].store(started, Ordering::Relaxed);
                let _ = Command::new("sh").args(["-c", &script]).status();
                if millis(begun) > started + START_MS {
                    times[1].store(millis(begun), Ordering::Relaxed);
                }
                thread::sleep(SHELL_INTERVAL);
            }
        });
        Pace { begun, times }
    }

    /// Whether a shell was slow within the last lease, or is now.
    fn is_slow(&self) -> bool {
        let [started, slow] = [0, 1].map(|index| self.times[index].load(Ordering::Relaxed));
        let now = millis(self.begun);
        now > started + START_MS + SHELL_INTERVAL.as_millis() as u64
            || slow > 0 && now < slow + 1_000
    }
}

fn millis(since: Instant) -> u64 {
    since.elapsed().as_millis() as u64
}

struct Host {
    name: &'static str,
    folder: PathBuf,
    agent: Option<Agent>,
    starting: Option<JoinHandle<Agent>>,
    agent_at: u64,
    lead: Option<Child>,
    lead_at: u64,
    /// The stalled process, and the step at which it continues.
    stall: Option<(Process, u64)>,
}

#[derive(Clone, Copy, Debug)]
enum Process {
    Agent,
    Lead,
    Guard,
}

impl Host {
    fn new(name: &'static str, root: &TempDir) -> Host {
        let folder = root.path().join(name);
        fs::create_dir(&folder).expect("a folder");
        fs::write(folder.join("role"), "replica\n").expect("a file");
        Host {
            name,
            folder,
            agent: None,
            starting: None,
            agent_at: 0,
            lead: None,
            lead_at: 0,
            stall: None,
        }
    }

    fn api(&self) -> String {
        format!("unix:{}", self.folder.join("agent.sock").display())
    }

    fn start_agent(&mut self, seeds: Vec<String>) {
        let (name, folder, cluster) = (self.name, self.folder.clone(), cluster_name());
        self.starting = Some(thread::spawn(move || {
            let path = |file: &str| folder.join(file).display().to_string();
            let (socket, arbiter) = (path("agent.sock"), path("arbiter"));
            let mut flags = vec!["--period", "200ms", "--socket", &socket, "--arbiter", &arbiter];
            flags.extend(["--cluster", &cluster]);
            flags.extend(NAMES.iter().flat_map(|name| ["--voter", name]));
            let seeds: Vec<&str> = seeds.iter().map(String::as_str).collect();
            Agent::start_with(name, &seeds, &flags)
        }));
    }

    fn start_lead(&mut self) {
        let folder = self.folder.display();
        // After the test the folder is gone, and a guard would try for ever.
        let command = |name: &str| format!("cd {folder} || exit 0; sh ../command {name}");
        let log = File::options().create(true).append(true).open(self.folder.join("lead.log"));
        let mut lead = Command::new(program());
        lead.args(["lead", "--group", "g", "--lease", "1s", "--command-timeout", "1s"]);
        lead.args(["--agent", &self.api(), "--state", &format!("{folder}/state")]);
        for (option, name) in [
            ("--check", "check"),
            ("--on-promote", "promote"),
            ("--on-demote", "demote"),
            ("--on-follow", "follow"),
            ("--fence", "fence"),
        ] {
            lead.args([option, &command(name)]);
        }
        lead.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log.expect("a file"));
        self.lead = Some(lead.spawn().expect("the program runs"));
    }

    fn is_primary(&self) -> bool {
        let role = fs::read_to_string(self.folder.join("role"));
        role.is_ok_and(|role| role.starts_with("primary"))
    }

    /// The guard of `headcount lead`.
    fn guard(&self) -> Option<u32> {
        children(self.lead.as_ref()?.id()).first().copied()
    }

    fn signal(&self, name: &str, process: Process) {
        match process {
            Process::Agent => self.agent.iter().for_each(|agent| agent.signal(name)),
            Process::Lead => self.lead.iter().for_each(|lead| _ = signal(name, lead.id())),
            Process::Guard => self.guard().into_iter().for_each(|id| _ = signal(name, id)),
        }
    }

    fn stall(&mut self, process: Process, until: u64) -> String {
        self.signal("STOP", process);
        self.stall = Some((process, until));
        format!("{process:?} stalls until {until}")
    }

    fn end_stall(&mut self, step: u64) {
        if let Some((process, _)) = self.stall.take_if(|(_, until)| *until <= step) {
            self.signal("CONT", process);
        }
    }

    /// Starts a command of the operator. Waiting for it would delay the restarts of
    /// `headcount lead`.
    fn order(&self, verb: &str) -> Child {
        let mut command = Command::new(program());
        command.args([verb, "g", "--agent", &self.api()]);
        command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the program runs")
    }

    fn set_faults(&self, command: &str, fault: Option<&str>) {
        let path = self.folder.join(format!("{command}.fault"));
        // The file to remove may not exist.
        let _ = match fault {
            Some(fault) => fs::write(path, fault),
            None => fs::remove_file(path),
        };
    }
}

/// What a trial has shown.
#[derive(Debug, Default)]
struct Outcome {
    steps_with_two: u64,
    /// Steps with two primaries while the machine was too busy.
    slow_steps_with_two: u64,
    /// From the last fault until a service was the primary for good. `None`: not in time.
    recovery: Option<u64>,
    faults: Vec<String>,
}

struct Trials {
    _root: TempDir,
    hosts: Vec<Host>,
    step: u64,
    pace: Pace,
    /// Like a fence, this command starts the program and writes to the disk. Both can stall while
    /// an empty shell does not.
    fence_pace: Pace,
    /// The running commands of the operator.
    orders: Vec<Child>,
    may_be_paused: bool,
}

impl Trials {
    fn start() -> Trials {
        let root = tempfile::tempdir().expect("a folder");
        fs::write(root.path().join("command"), COMMAND).expect("a file");
        let mut trials = Trials {
            hosts: NAMES.map(|name| Host::new(name, &root)).into(),
            step: 0,
            pace: Pace::watch(":".to_owned()),
            fence_pace: Pace::watch(format!(
                "{:?} --version > {:?}",
                program(),
                root.path().join("pace")
            )),
            _root: root,
            orders: Vec::new(),
            may_be_paused: false,
        };
        while trials.primaries() == 0 {
            assert!(trials.step < HANG_STEPS, "no service is ever the primary");
            trials.next_step();
        }
        trials
    }

    /// Advances by one step, and restarts the processes that have exited, as a supervisor does.
    fn next_step(&mut self) {
        thread::sleep(STEP);
        self.step += 1;
        let seeds = self.hosts.iter().filter_map(|host| Some(host.agent.as_ref()?.gossip.clone()));
        let seeds: Vec<String> = seeds.collect();
        let is_first = seeds.is_empty() && self.hosts.iter().any(|host| host.starting.is_some());
        self.orders.retain_mut(|order| order.try_wait().expect("a child").is_none());
        for host in &mut self.hosts {
            host.end_stall(self.step);
            if let Some(agent) = host.starting.take_if(|it| it.is_finished()) {
                host.agent = Some(agent.join().expect("the agent starts"));
            }
            let is_missing = host.agent.is_none() && host.starting.is_none();
            if is_missing && host.agent_at <= self.step && !is_first {
                host.start_agent(seeds.clone());
                if seeds.is_empty() {
                    // The others join this one.
                    break;
                }
            }
            if let Some(lead) = &mut host.lead
                && lead.try_wait().expect("a child").is_some()
            {
                (host.lead, host.lead_at) = (None, self.step + 10);
            }
            if host.lead.is_none() && host.lead_at <= self.step {
                host.start_lead();
            }
        }
    }

    fn primaries(&self) -> usize {
        self.hosts.iter().filter(|host| host.is_primary()).count()
    }

    fn count_primaries(&self, outcome: &mut Outcome) {
        // One service may be demoted while the files are read, so they are read twice.
        if self.primaries() > 1 && self.primaries() > 1 {
            let is_slow = self.fence_pace.is_slow() || self.pace.is_slow();
            *(if is_slow {
                &mut outcome.slow_steps_with_two
            } else {
                &mut outcome.steps_with_two
            }) += 1;
        }
    }

    fn fault(&mut self, random: &mut Xoshiro256PlusPlus) -> String {
        let (at, kind) =
            (random.random_range(0..self.hosts.len()), random.random_range(0..14_usize));
        let pause = random.random_range(20..150);
        let command = *COMMANDS.choose(random).expect("some");
        let fault = *FAULTS.choose(random).expect("some");
        let are_all_up = self.hosts.iter().all(|host| host.agent.is_some());
        let host = &mut self.hosts[at];
        let (lead, guard) = (host.lead.as_ref().map(Child::id), host.guard());
        let kill = |process: Option<u32>| process.into_iter().for_each(|id| _ = signal("KILL", id));
        let what = match kind {
            // Nothing is promised while both `headcount lead` and its guard are out of action.
            0..=6 if host.stall.is_some() => "nothing, because a process is stalled".to_owned(),
            0 | 1 => {
                kill(lead);
                "lead is killed".to_owned()
            }
            2 => {
                kill(guard);
                "the guard is killed".to_owned()
            }
            3 => {
                kill(lead);
                kill(guard);
                "lead and its guard are killed".to_owned()
            }
            4 if are_all_up => {
                host.agent = None;
                host.agent_at = self.step + pause;
                "the agent is killed".to_owned()
            }
            5 => host.stall(Process::Agent, self.step + pause),
            6 => host.stall(Process::Lead, self.step + pause),
            7..=9 => {
                let verb = ["resign", "pause", "resume"][kind - 7];
                self.orders.push(host.order(verb));
                self.may_be_paused |= verb == "pause";
                format!("headcount {verb}")
            }
            _ => {
                host.set_faults(command, Some(fault));
                format!("{command} {fault}")
            }
        };
        format!("{} {}: {what}", self.step, host.name)
    }

    fn step_until(
        &mut self,
        what: &str,
        outcome: &mut Outcome,
        mut is_done: impl FnMut(&Trials) -> bool,
    ) {
        let begun = self.step;
        while !is_done(self) {
            assert!(self.step < begun + HANG_STEPS, "never: {what}\n{outcome:#?}\n{}", self.logs());
            self.next_step();
            self.count_primaries(outcome);
        }
    }

    fn end_pause(&mut self, outcome: &mut Outcome) {
        self.step_until("a paused group names its primary", outcome, |trials| {
            let primary = trials.hosts.iter().find(|host| host.is_primary()).map(|host| host.name);
            trials.hosts.iter().flat_map(|host| &host.agent).all(|agent| {
                let group = &agent.get("/v1/groups")[0];
                group["paused"] != true || group["leader"].as_str() == primary
            })
        });
        let mut resume = None;
        self.step_until("the pause ends", outcome, |trials| {
            let order = resume.get_or_insert_with(|| trials.hosts[0].order("resume"));
            let Some(status) = order.try_wait().expect("a child") else { return false };
            resume = None;
            status.success()
        });
    }

    fn run(&mut self, seed: u64) -> Outcome {
        let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
        let (mut outcome, begun) = (Outcome::default(), self.step);
        let mut next_fault = begun + random.random_range(0..100);
        // Only as the first fault: a guard that stalls just before it must fence cannot be replaced
        // in time.
        if random.random_bool(0.5)
            && let Some(host) = self.hosts.iter_mut().find(|host| host.is_primary())
        {
            let what = host.stall(Process::Guard, begun + 150);
            outcome.faults.push(format!("{begun} {}: {what}", host.name));
        }
        while self.step < begun + FAULT_STEPS {
            self.next_step();
            self.count_primaries(&mut outcome);
            if next_fault <= self.step {
                outcome.faults.push(self.fault(&mut random));
                next_fault = self.step + random.random_range(10..120);
            }
        }
        for host in &mut self.hosts {
            COMMANDS.iter().for_each(|command| host.set_faults(command, None));
            host.agent_at = self.step;
            host.end_stall(u64::MAX);
        }
        self.step_until("all agents run, and all orders have ended", &mut outcome, |trials| {
            trials.orders.is_empty() && trials.hosts.iter().all(|host| host.agent.is_some())
        });
        if std::mem::take(&mut self.may_be_paused) {
            self.end_pause(&mut outcome);
        }
        outcome.faults.push(format!("{} the faults end", self.step));
        let mut voters =
            Voters::watch(self.hosts.iter().map(|host| host.folder.join("agent.sock")).collect());
        let (mut sound_steps, begun) = (0, self.step);
        while sound_steps < RECOVERY_STEPS {
            self.next_step();
            assert!(self.step < begun + HANG_STEPS, "the voters do not answer in time");
            // Silent voters or a slow machine count as another fault, so the recovery time starts
            // again.
            let is_sound = voters.are_sound() && !self.pace.is_slow();
            sound_steps = if is_sound { sound_steps + 1 } else { 0 };
            self.count_primaries(&mut outcome);
            match self.primaries() {
                0 => outcome.recovery = None,
                _ => _ = outcome.recovery.get_or_insert(sound_steps),
            }
        }
        outcome
    }

    fn logs(&self) -> String {
        let log = |host: &Host| {
            let log = fs::read_to_string(host.folder.join("lead.log")).unwrap_or_default();
            let lines: Vec<_> = log.lines().collect();
            format!("{}:\n{}\n", host.name, lines[lines.len().saturating_sub(60)..].join("\n"))
        };
        self.hosts.iter().map(log).collect()
    }
}

impl Drop for Trials {
    fn drop(&mut self) {
        self.hosts.iter_mut().for_each(|host| host.end_stall(u64::MAX));
        for lead in self.hosts.iter_mut().filter_map(|host| host.lead.as_mut()) {
            signal("TERM", lead.id());
            let _ = lead.wait();
        }
    }
}

#[test]
fn a_service_has_one_primary_whatever_fails() {
    let seeds = headcount_tiers::seeds(1..7, 61);
    let (first_seed, count) = (seeds.start, seeds.end - seeds.start);
    let mut trials = Trials::start();
    let (mut failed, mut recoveries) = (Vec::new(), Vec::new());
    let (mut conclusive, mut inconclusive) = (0, 0);
    while conclusive < count && inconclusive <= count {
        let seed = first_seed + conclusive + inconclusive;
        let outcome = trials.run(seed);
        println!("seed {seed}: {:?}, two: {}", outcome.recovery, outcome.steps_with_two);
        if outcome.steps_with_two > 0 || outcome.recovery.is_none() {
            println!("{outcome:#?}\n{}", trials.logs());
            failed.push(format!("HEADCOUNT_TEST_SEED={seed}"));
        } else if outcome.slow_steps_with_two > 0 {
            // Unlike `eprintln!`, this is also shown if the test passes.
            writeln!(io::stderr(), "failover seed {seed} is inconclusive: {outcome:?}")
                .expect("written");
            inconclusive += 1;
            continue;
        }
        conclusive += 1;
        recoveries.extend(outcome.recovery);
    }
    recoveries.sort_unstable();
    let median = recoveries.get(recoveries.len() / 2);
    println!(
        "{conclusive} trials, steps of {STEP:?} to a primary: median {median:?}, worst {:?}",
        recoveries.last()
    );
    assert!(failed.is_empty(), "{failed:#?}");
    assert_eq!(conclusive, count, "{inconclusive} trials had two primaries on a slow machine");
}
