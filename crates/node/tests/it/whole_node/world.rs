//! The processes of a run, their life cycle, and the faults of their network.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use headcount::testing::Cluster;
use headcount::{Member, Node};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::{SECOND, calls, keys, maps, members, messages};

const HOSTS: usize = 5;

/// A healed cluster must converge within this time.
const CONVERGENCE_TIME: Duration = Duration::from_secs(120);

/// One start of a node, with what it has written and read.
pub(super) struct Process {
    /// Its index in [`World::processes`].
    pub(super) number: usize,
    host: String,
    pub(super) node: Node,
    /// The member that it was at its start.
    member: Member,
    state: Mutex<State>,
}

pub(super) struct State {
    pub(super) keys: keys::State,
    pub(super) maps: maps::State,
    pub(super) members: members::State,
    pub(super) messages: messages::State,
}

impl Process {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no check has failed")
    }

    pub(super) fn runs(&self) -> bool {
        self.node.condition().running
    }

    pub(super) fn is(&self, member: &Member) -> bool {
        (member.id(), member.life().instance) == (self.member.id(), self.member.life().instance)
    }

    /// Whether this process takes another for a live member.
    pub(super) fn sees(&self, other: &Process) -> bool {
        self.node.member(other.node.name()).is_some_and(|it| it.is_live() && other.is(&it))
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {} ({})", self.number, self.node.name())
    }
}

pub(super) struct World {
    cluster: Cluster,
    random: Xoshiro256PlusPlus,
    /// All that ever ran.
    pub(super) processes: Vec<Arc<Process>>,
    /// Operations in progress, each with its checks.
    tasks: JoinSet<()>,
    pub(super) calls: calls::Log,
    pub(super) maps: maps::Log,
}

fn host(number: usize) -> String {
    format!("h{number}")
}

impl World {
    pub(super) async fn start(seed: u64) -> World {
        let mut world = World {
            cluster: Cluster::new(seed),
            random: Xoshiro256PlusPlus::seed_from_u64(!seed),
            processes: Vec::new(),
            tasks: JoinSet::new(),
            calls: calls::Log::default(),
            maps: maps::Log::default(),
        };
        world.heal().await;
        world.until_converged().await;
        world
    }

    pub(super) fn pick(&mut self, count: usize) -> usize {
        self.random.random_range(0..count)
    }

    pub(super) fn running(&self) -> Vec<Arc<Process>> {
        self.processes.iter().filter(|process| process.runs()).cloned().collect()
    }

    pub(super) fn any_process(&mut self) -> Arc<Process> {
        let mut running = self.running();
        running.swap_remove(self.pick(running.len()))
    }

    pub(super) fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(task);
    }

    /// Starts a process on a host that has none. Its name is one of two, so addresses are reused
    /// under other names.
    async fn restart(&mut self, host: String) {
        if self.running().iter().any(|process| process.host == host) {
            return;
        }
        let (number, name) = (self.processes.len(), format!("{host}-{}", self.pick(2)));
        let zone = format!("zone-{}", self.pick(3));
        let configure = |builder| keys::configure(builder, number).name(name).zone(zone);
        let node = self.cluster.add(&host, configure).await;
        let state = Mutex::new(State {
            keys: keys::State::new(&node),
            maps: maps::State::new(&node),
            members: members::State::new(&node),
            messages: messages::State::new(&node),
        });
        let member = node.own().expect("it has its name");
        let process = Arc::new(Process { number, host, node, member, state });
        self.processes.push(Arc::clone(&process));
        calls::serve(self, &process);
        maps::await_complete(self, &process);
    }

    pub(super) async fn restart_any(&mut self) {
        let host = host(self.pick(HOSTS));
        self.restart(host).await;
    }

    /// Ends a process, unless it is the last one that has the cluster's first entries.
    pub(super) async fn end(&mut self, process: &Arc<Process>, is_graceful: bool) {
        if !self.running().iter().any(|it| it.number != process.number && maps::has_archive(it)) {
            return;
        }
        if is_graceful {
            let start = Instant::now();
            process.node.leave(SECOND).await;
            assert!(start.elapsed() <= SECOND + Duration::from_millis(5), "{process} left late");
        }
        self.stop(process).await;
    }

    pub(super) async fn stop(&mut self, process: &Process) {
        self.cluster.kill(&process.host).await;
        assert!(!process.runs());
    }

    pub(super) async fn add_fault(&mut self) {
        let first = self.pick(HOSTS);
        let hosts: Vec<String> = (0..HOSTS).map(|it| host((first + it) % HOSTS)).collect();
        let (some, rest) = hosts.split_at(1 + self.pick(2));
        match self.pick(6) {
            0 => self.cluster.cut(some, rest),
            1 => self.cluster.cut(some, &rest[..1]),
            2 => self.cluster.cut_one_way(some, rest),
            3 => self.cluster.lose(0.3, &hosts, &hosts),
            4 => self.cluster.delay(SECOND / 5, some, rest),
            _ => self.cluster.freeze(&some[0]).await,
        }
    }

    pub(super) fn end_faults(&mut self) {
        self.cluster.heal();
        (0..HOSTS).for_each(|number| self.cluster.thaw(&host(number)));
    }

    /// Ends all faults, and starts a process on every host.
    pub(super) async fn heal(&mut self) {
        if !self.processes.is_empty() {
            self.end_faults();
        }
        for number in 0..HOSTS {
            self.restart(host(number)).await;
        }
    }

    /// Checks what must hold at every moment.
    pub(super) fn check(&mut self) {
        while let Some(result) = self.tasks.try_join_next() {
            result.expect("the checks of an operation hold");
        }
        self.calls.check();
        for reader in self.running() {
            keys::check(self, &reader);
            maps::check(&reader);
            members::check(&reader);
            // Subscribers are slow, so publishers come and go between their reads.
            if self.pick(20) == 0 {
                messages::read(&reader);
            }
        }
    }

    /// Waits until all operations have ended and every process has everything.
    pub(super) async fn until_converged(&mut self) {
        let start = Instant::now();
        loop {
            // Longer than a message must be kept.
            sleep(6 * SECOND).await;
            self.check();
            let running = self.running();
            let differences = [members::differ, keys::differ, maps::differ, messages::differ];
            let mut pairs = running.iter().flat_map(|a| running.iter().map(move |b| (a, b)));
            let difference = pairs.find_map(|(reader, other)| {
                let what = differences.iter().find_map(|differ| differ(reader, other))?;
                Some(format!("{reader} and {other} differ in {what}"))
            });
            let waiting = (!self.tasks.is_empty()).then(|| "an operation has not ended".to_owned());
            let Some(problem) = difference.or(waiting) else { break };
            assert!(start.elapsed() < CONVERGENCE_TIME, "after the network healed, {problem}");
        }
        self.maps.check_latest_wins(&self.running());
    }

    /// Stops all nodes. Their handlers must be freed and their streams must end.
    pub(super) async fn finish(mut self) {
        for process in self.running() {
            self.stop(&process).await;
        }
        sleep(SECOND / 10).await;
        self.check();
        assert!(self.tasks.is_empty(), "an operation outlives its node");
        self.calls.check_freed();
        self.processes.iter().for_each(|process| messages::check_ended(process));
    }
}
