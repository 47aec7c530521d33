//! The hosts with their disks and links, and the life cycle of their processes.

use std::cell::{Cell, RefCell};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;
use std::{fmt, fs};

use headcount::internal::{BuilderInternals, Link, SESSION_TAG};
use headcount::ownership::Jobs;
use headcount::testing::{Frozen, freeze};
use headcount::{Leave, Member, Node, Serving};
use tokio::time::Instant;

use crate::ledger::Holdings;
use crate::setup::Seeds;
use crate::world::{World, ensure};
use crate::{SECOND, calls, doubts, facts, jobs, keys, maps, members, messages, moves, owned};

const PORT: u16 = 7_946;
const DNS_NAME: &str = "world.test";

/// The state file and the maps file.
pub(crate) type Files = [Option<Vec<u8>>; 2];

pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) ip: IpAddr,
    /// The former addresses at which nothing answers.
    pub(crate) silent_ips: Vec<IpAddr>,
    pub(crate) process: Option<Rc<Process>>,
    /// A process is starting or stopping.
    is_changing: bool,
    pub(crate) is_off: bool,
    /// What the files must have. `None` if there are none.
    pub(crate) disk: Option<Holdings>,
    /// The disk as it was at each earlier stop.
    pub(crate) volumes: Vec<(Files, Option<Holdings>)>,
}

impl Host {
    pub(crate) fn new(number: usize) -> Host {
        Host {
            name: format!("n{number}"),
            ip: [127, 0, 0, number as u8 + 1].into(),
            silent_ips: Vec::new(),
            process: None,
            is_changing: false,
            is_off: false,
            disk: None,
            volumes: Vec::new(),
        }
    }
}

/// One start of a node, with what its application has written and read.
pub(crate) struct Process {
    /// Its index in [`World::processes`].
    pub(crate) number: usize,
    pub(crate) host: usize,
    pub(crate) node: Node,
    /// The member that it was at its start.
    pub(crate) member: Member,
    pub(crate) seeds: Vec<SocketAddr>,
    pub(crate) started: Instant,
    pub(crate) ended: Cell<Option<Instant>>,
    pub(crate) is_leaving: Cell<bool>,
    pub(crate) is_drained: Cell<bool>,
    /// Sessions share the fate of their agent.
    pub(crate) sessions: RefCell<Vec<Node>>,
    pub(crate) stall: RefCell<Vec<Frozen>>,
    pub(crate) last_stall: Cell<Option<Instant>>,
    pub(crate) holdings: RefCell<Holdings>,
    pub(crate) jobs: Option<Jobs>,
    pub(crate) keys: RefCell<keys::State>,
    pub(crate) maps: RefCell<maps::State>,
    pub(crate) members: RefCell<members::State>,
    pub(crate) messages: RefCell<messages::State>,
    pub(crate) moves: Option<moves::State>,
    pub(crate) owned: Option<RefCell<owned::State>>,
}

impl Process {
    pub(crate) fn runs(&self) -> bool {
        self.ended.get().is_none()
    }

    pub(crate) fn is_awake(&self) -> bool {
        self.runs() && self.stall.borrow().is_empty()
    }

    pub(crate) fn is(&self, member: &Member) -> bool {
        (member.id(), member.life().instance) == (self.member.id(), self.member.life().instance)
    }

    /// Whether this process takes another for a live member.
    pub(crate) fn sees(&self, other: &Process) -> bool {
        self.node.member(other.node.name()).is_some_and(|it| it.is_live() && other.is(&it))
    }

    /// Whether it lists another host as live.
    pub(crate) fn has_peer(&self) -> bool {
        self.node.members().live().any(|it| members::is_host(it) && !self.is(it))
    }

    fn nodes(&self) -> Vec<Node> {
        self.sessions.borrow().iter().chain([&self.node]).cloned().collect()
    }
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.node.name(), self.number)
    }
}

impl World {
    pub(crate) fn process(&self, host: usize) -> Option<Rc<Process>> {
        self.hosts.borrow()[host].process.clone()
    }

    pub(crate) fn node(&self, host: usize) -> Node {
        self.process(host).expect("the host runs").node.clone()
    }

    pub(crate) fn running(&self) -> Vec<Rc<Process>> {
        self.hosts.borrow().iter().filter_map(|host| host.process.clone()).collect()
    }

    pub(crate) fn is_stopped(&self, host: usize) -> bool {
        let host = &self.hosts.borrow()[host];
        host.process.is_none() && !host.is_changing
    }

    fn paths(&self, host: usize) -> [PathBuf; 2] {
        [format!("{host}"), format!("{host}.maps")].map(|name| self.folder.path().join(name))
    }

    fn files(&self, host: usize) -> Files {
        self.paths(host).map(|path| fs::read(path).ok())
    }

    /// Gives a stopped host another disk.
    pub(crate) fn set_disk(&self, host: usize, files: Files, disk: Option<Holdings>) {
        for (path, content) in self.paths(host).iter().zip(files) {
            let _ = fs::remove_file(path);
            content.inspect(|content| fs::write(path, content).expect("a writable folder"));
        }
        self.hosts.borrow_mut()[host].disk = disk;
    }

    /// Does nothing unless the host is stopped.
    pub(crate) async fn start(self: &Rc<World>, host: usize) {
        let _in_turn = self.starts.lock().await;
        if !self.is_stopped(host) {
            return;
        }
        let (name, ip, disk) = {
            let host = &mut self.hosts.borrow_mut()[host];
            host.is_changing = true;
            host.is_off = false;
            (host.name.clone(), host.ip, host.disk.clone())
        };
        self.apply_network();
        let address = |host: &usize| SocketAddr::new(self.hosts.borrow()[*host].ip, PORT);
        let mut seeds = Vec::from_iter(self.seeds.borrow().iter().map(address));
        // In the README's layout, the first host has no seed.
        seeds.retain(|seed| seed.ip() != ip || self.setup.seeds != Seeds::Fixed(1));

        let number = self.processes.borrow().len();
        let builder = self.setup.host_builder(host).name(&name).zone(format!("zone-{}", host % 3));
        let mut builder = match self.setup.seeds {
            Seeds::Name { .. } => builder.seeds([format!("{DNS_NAME}:{PORT}")]),
            Seeds::Fixed(_) => builder.seeds(&seeds),
        };
        if self.setup.has_messages {
            builder = keys::configure(builder, number);
        }
        if self.setup.files[host] {
            builder = builder.state_file(&self.paths(host)[0]);
        }
        let node = self.simulation.start(builder, (ip, PORT).into()).await.expect("it starts");

        let process = Rc::new(Process {
            number,
            host,
            member: node.own().expect("it has its name"),
            seeds,
            started: Instant::now(),
            ended: Cell::new(None),
            is_leaving: Cell::new(false),
            is_drained: Cell::new(false),
            sessions: RefCell::default(),
            stall: RefCell::default(),
            last_stall: Cell::new(None),
            holdings: RefCell::new(disk.clone().unwrap_or_default()),
            jobs: jobs::start(self, &node),
            keys: RefCell::new(keys::State::new(&node)),
            maps: RefCell::new(maps::State::new(&node)),
            members: RefCell::new(members::State::new(&node)),
            messages: RefCell::new(messages::State::new(&node)),
            moves: moves::State::new(self, &node),
            owned: owned::State::new(self, &node).map(RefCell::new),
            node,
        });
        self.note(format!("{process} starts at {ip}"));
        self.processes.borrow_mut().push(Rc::clone(&process));
        self.hosts.borrow_mut()[host].process = Some(Rc::clone(&process));
        self.hosts.borrow_mut()[host].is_changing = false;
        doubts::started(self, &process, disk.is_some());
        moves::started(self, &process);
        facts::clear_missing(self, &name);
        calls::serve(self, &process);
        maps::await_complete(self, &process);
        if self.setup.waits_for_data {
            self.watch(async move {
                if process.node.ready_with_data().await.is_ok() && !process.is_drained.get() {
                    _ = process.node.set_serving(Serving::Serving).await;
                }
            });
        }
    }

    pub(crate) async fn add_session(&self, process: &Process) {
        let count = process.sessions.borrow().len() as u16;
        let name = format!("session-{}-{count}", process.number);
        self.note(format!("{process} gets {name}"));
        let builder = self.setup.builder(process.host).name(name).will(false);
        let builder = builder.tag(SESSION_TAG, process.node.name()).share_store_of(&process.node);
        let address = SocketAddr::new(process.node.address().ip(), PORT + 1 + count);
        let session = self.simulation.start(builder.seeds([process.node.address()]), address).await;
        let session = session.expect("it starts");
        match process.is_awake() && !process.is_leaving.get() {
            true => process.sessions.borrow_mut().push(session),
            false => session.shutdown().await,
        }
    }

    pub(crate) async fn freeze(&self, process: &Process) {
        self.note(format!("{process} stalls"));
        self.is_calm.set(false);
        process.last_stall.set(Some(Instant::now()));
        doubts::observe(self);
        for node in process.nodes() {
            let frozen = freeze(&node).await;
            process.stall.borrow_mut().extend(process.runs().then_some(frozen));
        }
    }

    pub(crate) fn thaw(&self, process: &Process) {
        if process.runs() {
            self.note(format!("{process} resumes"));
            // The application may run before the node does.
            doubts::check(self, process);
            process.stall.take();
            doubts::observe(self);
        }
    }

    /// Leaves, and stops the process. `None` if it has crashed meanwhile, or was leaving already.
    pub(crate) async fn leave(&self, process: &Rc<Process>, deadline: Duration) -> Option<Leave> {
        if !process.runs() || process.is_leaving.replace(true) {
            return None;
        }
        self.note(format!("{process} leaves within {deadline:?}"));
        self.observe(process);
        let (shown, began) = (process.holdings.borrow().shown.clone(), Instant::now());
        let mut sessions = tokio::task::JoinSet::new();
        for session in process.sessions.borrow().clone() {
            sessions.spawn(async move { session.leave(deadline.min(3 * SECOND)).await });
        }
        let (leave, _) = tokio::join!(process.node.leave(deadline), sessions.join_all());
        let is_in_time = began.elapsed() <= deadline + Duration::from_millis(5);
        ensure!(self, Leave, is_in_time, "{process} has left after {:?}", began.elapsed());
        if !process.runs() {
            return None;
        }

        self.note(format!("{process} has left: {leave:?}"));
        moves::check_leave(self, process, leave, began);
        if leave.writes_delivered {
            maps::check_hand_over(self, process, &shown, began);
        }
        self.observe(process);
        let disk = process.holdings.borrow().saved(None);
        doubts::ended(self, process, false);
        self.stop(process).await;
        self.keep_disk(process, self.files(process.host), disk);
        Some(leave)
    }

    /// Kills a process. If its host dies too, no peer finds the port closed.
    pub(crate) async fn crash(&self, process: &Process, host_dies: bool) {
        if !process.runs() {
            return;
        }
        self.note(format!("{process} {}", if host_dies { "loses power" } else { "is killed" }));
        // A shutdown writes the files once more, which a crash does not.
        let files = self.files(process.host);
        let stall = process.last_stall.get().filter(|began| began.elapsed() < 120 * SECOND);
        let disk = process.holdings.borrow().saved(Some(stall.unwrap_or_else(Instant::now)));
        self.observe(process);
        facts::add_missing(self, process);
        self.is_calm.set(false);
        self.hosts.borrow_mut()[process.host].is_off = host_dies;
        self.apply_network();
        doubts::ended(self, process, true);
        self.stop(process).await;
        self.keep_disk(process, files, disk);
    }

    fn keep_disk(&self, process: &Process, files: Files, disk: Holdings) {
        let disk = files[0].is_some().then_some(disk);
        if disk.is_some() {
            self.ledger.borrow_mut().note_undated(&process.holdings.borrow());
        }
        self.hosts.borrow_mut()[process.host].volumes.push((files.clone(), disk.clone()));
        self.set_disk(process.host, files, disk);
        self.hosts.borrow_mut()[process.host].is_changing = false;
        self.apply_network();
    }

    pub(crate) async fn stop(&self, process: &Process) {
        maps::find_excuses(self, true);
        process.ended.set(Some(Instant::now()));
        self.hosts.borrow_mut()[process.host].process = None;
        self.hosts.borrow_mut()[process.host].is_changing = true;
        process.stall.take();
        for node in process.nodes() {
            node.shutdown().await;
        }
        if let Some(jobs) = &process.jobs {
            jobs.stopped().await;
        }
    }

    /// Tells the network of the faults, the dead hosts and the DNS name's addresses.
    pub(crate) fn apply_network(&self) {
        doubts::observe(self);
        let (hosts, size) = (self.hosts.borrow(), self.setup.size);
        let mut links = vec![vec![Link::default(); size]; size];
        for (pairs, fault) in self.faults.borrow().values() {
            for &(from, to) in pairs {
                let link = &mut links[from][to];
                link.cut |= fault.cut;
                link.rejects |= fault.rejects;
                link.loss = link.loss.max(fault.loss);
                link.delay = link.delay.max(fault.delay);
                link.bytes_per_s = link.bytes_per_s.or(fault.bytes_per_s);
            }
        }

        let (silent, mut by_ip) =
            (Link { cut: true, ..Link::default() }, std::collections::BTreeMap::new());
        for (from, to) in (0..size).flat_map(|from| (0..size).map(move |to| (from, to))) {
            if from != to && (hosts[from].is_off || hosts[to].is_off) {
                links[from][to] = silent;
            }
            by_ip.insert((hosts[from].ip, hosts[to].ip), links[from][to]);
            for ip in &hosts[to].silent_ips {
                by_ip.extend([((hosts[from].ip, *ip), silent), ((*ip, hosts[from].ip), silent)]);
            }
        }
        self.simulation.set_links(by_ip);
        self.links.replace(links);

        if let Seeds::Name { lists_stopped } = self.setup.seeds {
            let is_listed =
                |host: &&Host| lists_stopped || host.process.is_some() || host.is_changing;
            self.simulation
                .set_name(DNS_NAME, hosts.iter().filter(is_listed).map(|it| it.ip).collect());
        }
        drop(hosts);
        doubts::observe(self);
    }
}
