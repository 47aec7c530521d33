//! The hosts that run an example, their DNS name, and what an operator does with them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{self, Sender};
use std::thread;
use std::time::{Duration, Instant};

use headcount_tests::{Agent, Host, Namespace, eventually, headcount, program, signal_all};
use serde_json::Value;
use tempfile::TempDir;

use super::instance::{Example, Instance};
use super::rooms::Counts;

const HOSTS: [(&str, &str); 7] = [
    ("h1", "10.99.0.1"),
    ("h2", "10.99.0.2"),
    ("h3", "10.99.0.3"),
    ("h4", "10.99.0.4"),
    ("h5", "10.99.0.5"),
    ("h6", "10.99.0.6"),
    ("admin", "10.99.0.7"),
];

/// Each job of the example `workers` takes a step within this time.
const STEP_TIME: Duration = Duration::from_millis(5_500);

pub(super) const JOBS: usize = 12;

/// The DNS name lists a new host, and drops an old one, this late.
const DNS_LAG: Duration = Duration::from_secs(5);

/// The keys that each check requests from the service.
const KEYS_PER_CHECK: usize = 30;

pub(super) struct Site {
    kind: Example,
    executable: PathBuf,
    instances: BTreeMap<&'static str, Instance>,
    hosts: BTreeMap<&'static str, Host>,
    /// Has the ticket, the state files, and the file that all hosts see as /etc/hosts.
    folder: TempDir,
    ticket: String,
    dns_name: String,
    in_dns: BTreeSet<&'static str>,
    /// Takes the next text of /etc/hosts, and when to write it.
    registry: Sender<(Instant, String)>,
    counts: Counts,
}

fn ip(host: &str) -> &'static str {
    HOSTS.iter().find(|(name, _)| *name == host).expect("a host").1
}

fn run(command: &mut Command) {
    assert!(command.status().expect("it runs").success(), "{command:?}");
}

fn start_registry(hosts_file: PathBuf) -> Sender<(Instant, String)> {
    let (registry, changes) = mpsc::channel::<(Instant, String)>();
    thread::spawn(move || {
        for (due, text) in changes {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            // The folder is gone if the test has ended.
            let _ = fs::write(&hosts_file, text);
        }
    });
    registry
}

impl Site {
    /// Creates the ticket with the command of the example's recipe.
    pub(super) fn new(net: &Namespace, kind: Example, executable: PathBuf) -> Site {
        let recipe = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(kind.recipe());
        let recipe = fs::read_to_string(recipe).expect("the recipe");
        let (_, command) = recipe.split_once("HEADCOUNT_TICKET=$(headcount ").expect("a command");
        let (command, _) = command.split_once(')').expect("its end");
        let (_, seed) = command.split_once("--seed ").expect("a seed");
        let (dns_name, _) = seed.split_once(':').expect("a port");
        let ticket = headcount(&Vec::from_iter(command.split(' '))).stdout.trim().to_owned();

        let folder = tempfile::tempdir().expect("a folder");
        fs::write(folder.path().join("ticket"), &ticket).expect("a file");
        fs::write(folder.path().join("hosts"), "").expect("a file");
        run(Command::new("mount").arg("--bind").arg(folder.path().join("hosts")).arg("/etc/hosts"));
        net.set_resolv_conf("nameserver 127.0.0.1\n");
        let hosts = HOSTS.iter().map(|(name, _)| *name).zip(net.hosts(HOSTS)).collect();
        Site {
            kind,
            executable,
            instances: BTreeMap::new(),
            hosts,
            registry: start_registry(folder.path().join("hosts")),
            folder,
            ticket,
            dns_name: dns_name.to_owned(),
            in_dns: BTreeSet::new(),
            counts: Counts::default(),
        }
    }

    pub(super) fn running(&self) -> Vec<&'static str> {
        self.instances.keys().copied().collect()
    }

    pub(super) fn instance(&mut self, host: &str) -> &mut Instance {
        self.instances.get_mut(host).expect("it runs")
    }

    /// Registers new hosts for the DNS, and starts their instances.
    pub(super) fn add(&mut self, hosts: &[&'static str]) {
        for file in
            hosts.iter().flat_map(|host| ["state", "state.maps"].map(|it| format!("{host}.{it}")))
        {
            // Only a name that is used again has files.
            let _ = fs::remove_file(self.folder.path().join(file));
        }
        self.in_dns.extend(hosts);
        self.publish_dns();
        self.start(hosts);
    }

    /// Stops instances for good.
    pub(super) fn remove(&mut self, hosts: &[&'static str]) {
        self.stop(hosts);
        self.in_dns.retain(|host| !hosts.contains(host));
        self.publish_dns();
    }

    /// Starts instances together, and waits until they are ready.
    pub(super) fn start(&mut self, hosts: &[&'static str]) {
        for host in hosts {
            // Entering a host resets the working directory, where `workers` keeps its state files.
            let mut command = self.hosts[host].command("env");
            command.arg("--chdir").arg(self.folder.path()).arg(&self.executable);
            // Without RESOLV_MULTI, glibc may return only a name's first address in /etc/hosts.
            command.env("HEADCOUNT_TICKET", &self.ticket).env("RESOLV_MULTI", "on");
            self.instances.insert(host, Instance::start(self.kind, command, host, ip(host)));
        }
        for host in hosts {
            self.instance(host).await_ready();
        }
    }

    /// Sends SIGTERM to instances together, and waits for their exits.
    pub(super) fn stop(&mut self, hosts: &[&'static str]) {
        let processes = Vec::from_iter(hosts.iter().map(|host| self.instances[host].process.id()));
        assert!(signal_all("TERM", &processes));
        for host in hosts {
            assert_eq!(self.instance(host).process.wait(), Some(0), "the exit code on {host}");
            self.instances.remove(host);
        }
        if self.instances.is_empty() {
            self.counts.allow_reset();
        }
    }

    /// Restarts one instance after the other. The rooms get requests meanwhile.
    pub(super) fn deploy(&mut self) {
        for host in self.running() {
            let other = self.instances.iter().find(|(name, _)| **name != host);
            let load = other.filter(|_| self.kind == Example::Rooms);
            let load = load.map(|(_, other)| std::mem::take(&mut self.counts).load(&other.http));
            self.stop(&[host]);
            self.start(&[host]);
            if let Some(load) = load {
                self.counts = load.end();
            }
        }
    }

    /// Stops the process of a host until its peers have taken its rooms.
    pub(super) fn stall(&mut self, host: &str) {
        let process = [self.instances[host].process.id()];
        let (_, other) = self.instances.iter().find(|(name, _)| **name != host).expect("a peer");
        self.counts.add(&other.http);
        assert!(signal_all("STOP", &process));
        self.counts.await_reset(&other.http);
        assert!(signal_all("CONT", &process));
        self.counts.assert_none_returns(&self.instances[host].http);
    }

    /// Stops instances for good, while the rooms get requests through the first instance.
    pub(super) fn remove_under_load(&mut self, hosts: &[&'static str]) {
        let first = self.instances.values().next().expect("an instance");
        let load = std::mem::take(&mut self.counts).load(&first.http);
        self.remove(hosts);
        self.counts = load.end();
    }

    /// Takes all hosts off the switch for a time.
    pub(super) fn outage(&self, time: Duration) {
        self.running().iter().for_each(|host| self.unplug(host));
        thread::sleep(time);
        for host in self.running() {
            run(Command::new("ip").args(["link", "set", host, "master", "switch"]));
        }
    }

    pub(super) fn pause(&self, host: &str, time: Duration) {
        let process = [self.instances[host].process.id()];
        assert!(signal_all("STOP", &process));
        thread::sleep(time);
        assert!(signal_all("CONT", &process));
    }

    pub(super) fn kill(&mut self, host: &str) {
        self.counts.allow_reset();
        self.instance(host).process.kill();
        self.instances.remove(host);
    }

    /// Takes a host off the switch, so that it sends not even refusals.
    pub(super) fn unplug(&self, host: &str) {
        run(Command::new("ip").args(["link", "set", host, "nomaster"]));
    }

    /// Removes a dead host from the DNS and from the cluster. Only an agent takes that command.
    pub(super) fn forget(&mut self, host: &str) {
        eventually("the dead host is missing", || {
            self.running().iter().all(|peer| self.health(peer)["present"] == self.instances.len())
        });
        self.in_dns.remove(host);
        self.publish_dns();

        let mut command = self.hosts["admin"].command(program());
        command.args(["agent", "--http", "off", "--ticket-file"]);
        command.arg(self.folder.path().join("ticket"));
        command.arg("--socket").arg(self.folder.path().join("admin.sock"));
        let mut agent = Agent::spawn("admin", command);
        eventually("the agent has joined", || agent.get("/v1/health")["joined"] == true);
        let forgotten = headcount(&["forget", "--yes", host, "--agent", &agent.api()]);
        assert_eq!(forgotten.code, Some(0), "{}", forgotten.stderr);
        // The command returns before the peers know, and the agent's leave does not wait for that.
        eventually("the instances have forgotten the host", || {
            self.running().iter().all(|peer| self.health(peer)["missing"] == 0)
        });
        agent.signal("TERM");
        assert!(agent.wait().success());
    }

    /// The example does its job, and all instances are healthy and miss no member.
    pub(super) fn check(&mut self, step: &str) {
        self.check_work(step);
        for host in self.running() {
            eventually(&format!("{host} is healthy after {step}"), || {
                let health = self.health(host);
                let is_complete =
                    health["present"] == self.instances.len() && health["missing"] == 0;
                health["level"] == "HEALTHY" && is_complete
            });
        }
    }

    pub(super) fn check_work(&mut self, step: &str) {
        match self.kind {
            Example::Service => self.check_requests(step),
            Example::Workers => self.check_jobs(step),
            Example::Rooms => self.instances.values().for_each(|it| self.counts.check(&it.http)),
        }
    }

    /// No request fails, not even before a failure is detected. Then all instances share the keys
    /// in the same way.
    fn check_requests(&self, step: &str) {
        let answers = |instance: &Instance| {
            Vec::from_iter((0..KEYS_PER_CHECK).map(|key| {
                let (status, answer) = instance.get(&format!("/work/key-{key}"));
                assert_eq!(status, 200, "after {step}: {answer}");
                answer.strip_prefix(&format!("KEY-{key} by ")).expect(&answer).trim().to_owned()
            }))
        };
        eventually(&format!("the instances share the keys after {step}"), || {
            let owners = Vec::from_iter(self.instances.values().map(answers));
            let working = BTreeSet::from_iter(owners[0].iter().map(String::as_str));
            owners.iter().all(|seen| *seen == owners[0]) && working.into_iter().eq(self.running())
        });
    }

    fn check_jobs(&mut self, step: &str) {
        let mut steps = || Vec::from_iter(self.instances.values_mut().flat_map(Instance::jobs));
        eventually(&format!("each job runs on one worker after {step}"), || {
            steps();
            std::thread::sleep(STEP_TIME);
            let jobs = steps();
            jobs.len() == JOBS && BTreeSet::from_iter(jobs).len() == JOBS
        });
    }

    /// Null if the node does not answer.
    fn health(&self, host: &str) -> Value {
        let ticket = self.folder.path().join("ticket").display().to_string();
        let node = format!("{}:7946", ip(host));
        let shown = headcount(&["health", "--json", "--node", &node, "--ticket-file", &ticket]);
        serde_json::from_str(&shown.stdout).unwrap_or_default()
    }

    fn publish_dns(&self) {
        let records = self.in_dns.iter().map(|host| format!("{} {}\n", ip(host), self.dns_name));
        let change = (Instant::now() + DNS_LAG, String::from_iter(records));
        self.registry.send(change).expect("the registry runs");
    }
}
