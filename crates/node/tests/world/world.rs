//! The state that all parts of a history share, its tasks, and what it reports.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::mem::DropGuard;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use headcount::internal::{Link, Simulation};
use tempfile::TempDir;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::{Instant, sleep, timeout};

use crate::hosts::{Host, Process};
use crate::setup::{Random, Seeds, Setup};
use crate::wrong::Wrong;
use crate::{
    SECOND, calls, doubts, facts, jobs, keys, ledger, maps, members, messages, moves, owned,
};

/// How often the oracles look at the nodes.
pub(crate) const SAMPLE: Duration = Duration::from_millis(100);

/// A history that takes this much virtual time hangs.
const HISTORY_TIME_MAX: Duration = Duration::from_secs(4 * 3_600);

/// Reports a finding, with a text as in `format!`, unless a condition holds.
macro_rules! ensure {
    ($world:expr, $wrong:ident, $condition:expr, $($text:tt)+) => {
        let holds: bool = $condition;
        if !holds {
            $world.report($crate::wrong::Wrong::$wrong, format!($($text)+));
        }
    };
}
pub(crate) use ensure;

#[derive(Default)]
pub(crate) struct Report {
    /// The numbers of the steps that were taken.
    pub(crate) steps: Vec<usize>,
    pub(crate) log: Vec<String>,
    /// The log, and all events of all nodes.
    pub(crate) trace: Vec<String>,
    pub(crate) found: BTreeSet<Wrong>,
}

/// A fault of the links between these hosts, each from the first to the second.
pub(crate) type Fault = (Vec<(usize, usize)>, Link);

pub(crate) struct World {
    pub(crate) setup: Setup,
    pub(crate) simulation: Simulation,
    pub(crate) folder: TempDir,
    pub(crate) hosts: RefCell<Vec<Host>>,
    /// All that ever ran.
    pub(crate) processes: RefCell<Vec<Rc<Process>>>,
    /// Processes start in turn, so that each knows its number beforehand.
    pub(crate) starts: tokio::sync::Mutex<()>,
    /// The hosts that a starting node gets as fixed seeds.
    pub(crate) seeds: RefCell<Vec<usize>>,
    pub(crate) faults: RefCell<BTreeMap<usize, Fault>>,
    /// What all faults together make of each link.
    pub(crate) links: RefCell<Vec<Vec<Link>>>,
    /// The longest detection time that a node may have.
    pub(crate) detection_time: Cell<Duration>,
    /// All hosts have settled as one cluster without a doubt, and no fault has followed.
    pub(crate) is_calm: Cell<bool>,
    /// Whether a clock is wrong, or has been.
    pub(crate) has_wrong_clock: Cell<bool>,
    /// The number of steps and operations in progress.
    pub(crate) tasks: Cell<usize>,
    pub(crate) calls: calls::Log,
    pub(crate) doubts: RefCell<doubts::Truth>,
    pub(crate) jobs: jobs::Journal,
    pub(crate) ledger: RefCell<ledger::Ledger>,
    pub(crate) moves: RefCell<moves::Truth>,
    pub(crate) report: Rc<RefCell<Report>>,
    begun: Instant,
}

impl World {
    /// Runs a history on a runtime of its own, so that it repeats by itself.
    pub(crate) fn run(seed: u64, setup: Setup, history: impl AsyncFnOnce(&Rc<World>)) -> Report {
        let report = Rc::new(RefCell::new(Report::default()));
        let whole = async {
            let world = Rc::new(World::new(seed, setup, Rc::clone(&report)));
            world.note(format!("{:?}", world.setup));
            world.watch(Rc::clone(&world).sample());
            let has_ended = timeout(HISTORY_TIME_MAX, history(&world)).await.is_ok();
            ensure!(world, Broken, has_ended, "the history hangs");
            world.finish().await;
        };
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().expect("a runtime");
        if catch_unwind(AssertUnwindSafe(|| LocalSet::new().block_on(&runtime, whole))).is_err() {
            report.borrow_mut().found.insert(Wrong::Broken);
        }
        report.take()
    }

    /// As [`World::run`], but the history begins with all hosts in one settled cluster.
    pub(crate) fn run_settled(
        seed: u64,
        setup: Setup,
        history: impl AsyncFnOnce(&Rc<World>),
    ) -> Report {
        World::run(seed, setup, async |world| {
            for host in 0..world.setup.size {
                world.start(host).await;
                if host > 0 && world.setup.seeds == Seeds::Fixed(0) {
                    let joined = world.node(host).join([world.node(0).address()], SECOND).await;
                    assert!(joined.joined(), "{joined:?}");
                }
            }
            sleep(world.settle_time() + SECOND).await;
            history(world).await;
        })
    }

    fn new(seed: u64, setup: Setup, report: Rc<RefCell<Report>>) -> World {
        let size = setup.size;
        World {
            simulation: Simulation::enter(seed),
            folder: tempfile::tempdir().expect("a folder"),
            hosts: RefCell::new((0..size).map(Host::new).collect()),
            processes: RefCell::default(),
            starts: tokio::sync::Mutex::default(),
            seeds: RefCell::new(if let Seeds::Fixed(count) = setup.seeds {
                (0..count).collect()
            } else {
                Vec::new()
            }),
            faults: RefCell::default(),
            links: RefCell::new(vec![vec![Link::default(); size]; size]),
            detection_time: Cell::new(setup.detection_times.iter().copied().max().expect("a host")),
            is_calm: Cell::new(false),
            has_wrong_clock: Cell::new(false),
            tasks: Cell::new(0),
            calls: calls::Log::default(),
            doubts: RefCell::new(doubts::Truth::new(size)),
            jobs: jobs::Journal::default(),
            ledger: RefCell::default(),
            moves: RefCell::default(),
            report,
            begun: Instant::now(),
            setup,
        }
    }

    /// Enough to find a peer, or to learn of its end.
    pub(crate) fn settle_time(&self) -> Duration {
        3 * self.detection_time.get().max(5 * SECOND)
    }

    pub(crate) fn trace(&self, text: impl std::fmt::Display) -> String {
        let line = format!("{:8.3} {text}", self.begun.elapsed().as_secs_f64());
        self.report.borrow_mut().trace.push(line.clone());
        line
    }

    pub(crate) fn note(&self, text: String) {
        let line = self.trace(text);
        self.report.borrow_mut().log.push(line);
    }

    /// The log gets the first finding of each kind.
    pub(crate) fn report(&self, wrong: Wrong, text: String) {
        if self.report.borrow_mut().found.insert(wrong) {
            self.note(format!("  {wrong:?}: {text}"));
        }
    }

    /// Runs a task that the cluster does not wait for before it settles.
    pub(crate) fn watch(self: &Rc<World>, task: impl Future<Output = ()> + 'static) {
        let report = Rc::clone(&self.report);
        let task = spawn_local(task);
        spawn_local(async move {
            if task.await.is_err_and(|error| error.is_panic()) {
                report.borrow_mut().found.insert(Wrong::Broken);
            }
        });
    }

    /// Runs a step or an operation beside the others.
    pub(crate) fn spawn(self: &Rc<World>, task: impl AsyncFnOnce(&Rc<World>) + 'static) {
        self.tasks.update(|count| count + 1);
        let world = DropGuard::new(Rc::clone(self), |it| it.tasks.update(|count| count - 1));
        self.watch(async move { task(&world).await });
    }

    async fn sample(self: Rc<World>) {
        let mut random = Random::new(0);
        for number in 1..u64::MAX {
            sleep(SAMPLE).await;
            let running = self.running();
            doubts::check_all(&self);
            for process in &running {
                ensure!(self, Broken, process.node.condition().running, "{process} has stopped");
                members::follow(&self, process);
                self.observe(process);
            }
            owned::access_all(&self, &running);
            moves::access_all(&self, &running);
            jobs::check(&self);
            members::check_ownership(&self, &running).await;
            if number % 10 == 0 {
                maps::find_excuses(&self, false);
                for process in self.running() {
                    maps::check_watch(&self, &process);
                    keys::check(&self, &process);
                    // Subscribers are slow, so publishers come and go between their reads.
                    if random.chance(0.5) {
                        messages::read(&self, &process);
                    }
                }
            }
        }
    }

    /// Records in the ledger what a process shows.
    pub(crate) fn observe(&self, process: &Process) {
        maps::observe(self, process);
        facts::observe(self, process);
    }

    /// Stops all nodes. Their handlers must be freed, and their streams must end.
    async fn finish(self: &Rc<World>) {
        for process in self.running() {
            self.trace(format_args!("{process} {:?}", process.node.stats().protocol));
            self.stop(&process).await;
        }
        sleep(SECOND).await;
        self.calls.check(self);
        ensure!(self, Calls, self.calls.is_freed(), "handlers outlive their stopped node");
        self.processes.take().iter().for_each(|process| messages::check_ended(self, process));
    }
}

/// The output of a future, if it is ready at once.
pub(crate) fn at_once<T>(future: impl Future<Output = T>) -> Option<T> {
    let future = tokio::task::unconstrained(future);
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

/// A value of at least `bytes` that begins with these numbers.
pub(crate) fn value(numbers: [usize; 2], bytes: usize) -> bytes::Bytes {
    let mut value = format!("{} {} ", numbers[0], numbers[1]).into_bytes();
    value.resize(bytes.max(value.len()), 0);
    value.into()
}

/// The numbers of a [`value`].
pub(crate) fn numbers(value: &[u8]) -> [usize; 2] {
    let mut words = value.split(|byte| *byte == b' ').map(String::from_utf8_lossy);
    [(); 2].map(|()| words.next().and_then(|word| word.parse().ok()).expect("two numbers"))
}
