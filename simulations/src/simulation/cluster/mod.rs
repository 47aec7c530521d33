//! The [`Simulation`] itself: it hands each action to an engine or a part, and takes their output.
//!
//! ```text
//!   queue ── due action ──> dispatch ──> engine of a process (later if it is frozen or slow)
//!     ^                                     │
//!     └── datagrams, streams, wake-ups <─ drain_engine (datagrams.rs)
//!   faults/ ──> processes start and end (processes.rs), rules of the network
//! ```

mod completeness;
mod datagrams;
mod delays;
mod faults;
mod history;
mod inspection;
#[cfg(feature = "lab")]
mod lab;
mod processes;
mod recording;
mod reporting;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::Time;
use headcount_swim::{AttributesPool, Engine};

use crate::checkers::Packets;
use crate::history::{Collector, Phase};
use crate::network::Sides;
use crate::record::{Journal, ObservedEvent};
use crate::report::Report;
use crate::scenario::{Fault, Scenario, ScenarioError};
use crate::simulation::action::{Action, WillInput};
use crate::simulation::addresses::address;
use crate::simulation::campaigns::Seats;
use crate::simulation::counters::Counters;
use crate::simulation::fault_log::FaultLog;
use crate::simulation::hooks::Hooks;
use crate::simulation::stores::{self, Stores};
use crate::simulation::streams::Streams;
use crate::simulation::view_sampler::ViewSampler;
use crate::simulation::wills::Wills;
use crate::simulation::world::World;
use crate::util::random::Random;
use faults::{OngoingFault, uses_kept_addresses};

/// Default number of events that [`Simulation::events`] keeps.
const JOURNAL_LIMIT: usize = 2_000_000;

/// Size of the pool that lets engines share equal attributes.
const POOLED_ATTRIBUTES: usize = 1 << 16;

/// A cluster in virtual time: real engines that exchange real bytes over a simulated network.
///
/// [`Simulation::run`] plays a scenario to its end and checks it. For scripts there are steps: run
/// until a moment, crash a node, cut the network, inspect an engine.
///
/// The same scenario and seed give the same [`Report::trace_hash`], on any machine and in any
/// build.
#[derive(Debug)]
pub struct Simulation {
    world: World,
    /// Attributes that several engines hold are stored once.
    attributes: AttributesPool,
    seeds: Vec<SocketAddr>,
    streams: Streams,
    wills: Wills,
    stores: Stores,
    fault_log: FaultLog,
    fault_rng: Random,
    /// Faults with further steps, by their numbers.
    ongoing: BTreeMap<usize, OngoingFault>,
    /// Whether hosts keep the addresses that their processes knew.
    keeps_addresses: bool,
    /// Whether nodes write keys. Otherwise they have no stores.
    uses_keys: bool,
    /// Leader election, if the scenario has a lease.
    seats: Option<Seats>,
    view_sampler: ViewSampler,
    /// Whether all views had the right live members in the last sample.
    members_agree: bool,
    journal: Journal,
    /// Only runs that show a timeline pay for it.
    history: Option<Box<Collector>>,
    hooks: Hooks,
    /// Counters of the network, and of processes that have ended.
    counters: Counters,
    /// How many tables were inspected.
    inspections: usize,
    /// The merge rules of new processes.
    #[cfg(feature = "planted-bugs")]
    rules: headcount_swim::Rules,
}

impl Simulation {
    /// The cluster of a scenario at time zero. Every random number of the run follows from `seed`.
    ///
    /// # Errors
    /// [`ScenarioError`] names the invalid field and what to change.
    pub fn new(scenario: &Scenario, seed: u64) -> Result<Simulation, ScenarioError> {
        scenario.check()?;
        let world = World::new(scenario, seed);
        let mut simulation = Simulation {
            streams: Streams::new(world.config.period),
            world,
            wills: Wills::default(),
            stores: Stores::default(),
            fault_log: FaultLog::default(),
            attributes: AttributesPool::new(POOLED_ATTRIBUTES),
            seeds: (0..scenario.start.seeds as u32).map(address).collect(),
            fault_rng: Random::new(seed, "faults"),
            ongoing: BTreeMap::new(),
            keeps_addresses: uses_kept_addresses(scenario),
            uses_keys: scenario.uses_keys(),
            seats: scenario.lease.map(Seats::new),
            view_sampler: ViewSampler::default(),
            members_agree: false,
            journal: Journal::new(JOURNAL_LIMIT),
            history: None,
            hooks: Hooks::default(),
            counters: Counters::default(),
            inspections: 0,
            #[cfg(feature = "planted-bugs")]
            rules: headcount_swim::Rules::default(),
        };
        simulation.schedule();
        Ok(simulation)
    }

    /// Queues everything that the scenario says. Actions of one instant happen in this order.
    fn schedule(&mut self) {
        let scenario = self.world.scenario.clone();
        // Seeds and extra faults at time zero are part of the set-up.
        let before_start = |fault: &Fault| {
            fault.at().is_zero() && matches!(fault, Fault::Seeds(_) | Fault::Extra(_))
        };
        for (number, fault) in scenario.faults.iter().enumerate() {
            if before_start(fault) {
                self.world.queue.push(Time::ZERO, Action::Fault(number));
            }
        }

        let mut start = Time::ZERO;
        for number in 0..scenario.nodes {
            let label = format!("n{number}");
            let node = self.add_node(label.clone(), &label);
            if !scenario.start.known {
                self.world.queue.push(start, Action::Start(node));
                start += scenario.start.interval;
            }
        }
        if scenario.start.known {
            self.world.queue.push(start, Action::StartKnown);
        }

        for (number, fault) in scenario.faults.iter().enumerate() {
            if !before_start(fault) {
                self.world.queue.push(Time::ZERO + fault.at(), Action::Fault(number));
            }
            if let Some(until) = fault.until() {
                self.world.queue.push(Time::ZERO + until, Action::FaultEnd(number));
            }
        }

        for (number, hang_up) in scenario.wills.hang_ups.iter().enumerate() {
            self.world.queue.push(Time::ZERO + hang_up.at, Action::HangUp(number));
        }
        for (number, rule) in scenario.expect.statuses.iter().enumerate() {
            self.world.queue.push(Time::ZERO + rule.at, Action::CheckStatuses(number));
        }

        self.links_changed();
        self.world.queue.push(Time::ZERO + scenario.started(), Action::SampleViews);
        self.world.queue.push(Time::ZERO, Action::InspectTable);
        if self.seats.is_some() {
            self.world.queue.push(Time::ZERO, Action::StepCampaigns);
        }
    }

    /// Plays the scenario to its end and checks it.
    pub fn run(mut self) -> Report {
        self.run_until(Time::ZERO + self.world.scenario.duration);
        self.final_report()
    }

    /// Lets virtual time pass until `until`.
    pub fn run_until(&mut self, until: Time) {
        while let Some((at, action)) = self.world.queue.pop_due(until) {
            self.world.now = at;
            self.dispatch(action);
        }
        self.world.now = self.world.now.max(until);
    }

    /// Lets virtual time pass for `duration`.
    pub fn run_for(&mut self, duration: Duration) {
        self.run_until(self.world.now + duration);
    }

    /// The virtual time.
    pub fn now(&self) -> Time {
        self.world.now
    }

    /// The number of nodes, running or not.
    pub fn len(&self) -> usize {
        self.world.nodes.len()
    }

    /// Whether there is no node. A scenario has at least one.
    pub fn is_empty(&self) -> bool {
        self.world.nodes.is_empty()
    }

    /// The label of a node in scenarios.
    pub fn label(&self, node: usize) -> Option<&str> {
        self.world.nodes.get(node).map(|node| node.label.as_str())
    }

    /// The side of the partition that a node is on. For `headcount sim`; not part of the API.
    #[doc(hidden)]
    pub fn side(&self, node: usize) -> usize {
        self.world.network.sides().map_or(0, |sides| sides.of(node))
    }

    /// The engine of a node, while its process runs.
    pub fn engine(&self, node: usize) -> Option<&Engine> {
        self.world.engine(node)
    }

    /// What each node has sent; shorter if the last nodes have sent nothing.
    pub fn packets(&self) -> Vec<Packets> {
        self.world.checkers.traffic.packets()
    }

    /// Sets how many events [`Simulation::events`] keeps from now on, in 56 bytes each. Default two
    /// million.
    pub fn keep_events(&mut self, limit: usize) {
        self.journal.set_limit(limit);
    }

    /// The latest events of all nodes, oldest first. [`Simulation::keep_events`] sets how many.
    pub fn events(&self) -> impl Iterator<Item = &ObservedEvent> {
        self.journal.iter()
    }

    /// Crashes the process of `node`. Its host refuses connections from then on.
    pub fn crash(&mut self, node: usize) {
        self.kill(node, false);
    }

    /// Restarts `node` without its memory, at the same address.
    pub fn restart(&mut self, node: usize) {
        self.kill(node, false);
        self.start(node);
    }

    /// Lets `node` leave. Its process stops once enough peers have acknowledged it, or after ten
    /// periods.
    pub fn leave(&mut self, node: usize) {
        self.begin_leave(node, self.world.config.period * 10);
    }

    /// Splits the network into these sides, and one more for all other nodes. Replaces all earlier
    /// partitions.
    pub fn partition(&mut self, sides: &[&[usize]]) {
        let sides: Vec<Vec<usize>> = sides.iter().map(|side| side.to_vec()).collect();
        self.set_sides(Some(Sides::new(&sides)), None);
    }

    /// Ends all partitions.
    pub fn heal(&mut self) {
        self.set_sides(None, None);
    }

    /// Sets the merge rules of processes that start from now on. By default all rules are in force.
    /// Without one of them the engines have a bug, which a checker should notice.
    #[cfg(feature = "planted-bugs")]
    pub fn set_rules(&mut self, rules: headcount_swim::Rules) {
        self.rules = rules;
    }

    /// Sets the rules for the keys of processes that start from now on.
    #[cfg(feature = "planted-bugs")]
    pub fn set_store_rules(&mut self, rules: headcount_store::Rules) {
        self.stores.set_rules(rules);
    }

    /// Plants a bug: a new Raft leader ignores when leases may last have been renewed.
    #[cfg(feature = "planted-bugs")]
    pub fn forget_renewals(&mut self) {
        if let Some(seats) = &mut self.seats {
            seats.forget_renewals();
        }
    }

    fn dispatch(&mut self, action: Action) {
        let node = match &action {
            Action::Wake(node)
            | Action::NoticeAddress(node)
            | Action::Stream(node, _)
            | Action::Will(node, _) => Some(*node),
            Action::Datagram(arriving) => self.world.addresses.owner(arriving.to),
            Action::Call(call) => Some(call.at),
            Action::SeatMessage(message) => Some(message.to),
            _ => None,
        };
        let ready = match node {
            Some(node) => self
                .defer_if_frozen(node, action)
                .and_then(|action| self.defer_if_slow(node, action)),
            None => Some(action),
        };
        if let Some(action) = ready {
            self.handle_action(action);
        }
    }

    fn handle_action(&mut self, action: Action) {
        match action {
            Action::Start(node) => self.start(node),
            Action::StartKnown => self.start_known(),
            Action::Wake(node) => self.wake(node),
            Action::Datagram(arriving) => self.deliver_datagram(&arriving),
            Action::Stream(node, action) => {
                self.streams.handle(&mut self.world, *action);
                self.drain_engine(node);
            }
            Action::Will(node, input) => self.receive_will(node, *input),
            Action::HangUp(number) => {
                self.note_hang_up(number);
                self.wills.hang_up(&mut self.world, number);
                self.sample_completeness();
            }
            Action::NoticeAddress(node) => self.notice_address(node),
            Action::Call(call) => {
                let node = call.at;
                if stores::receive_call(&mut self.world, *call) {
                    self.drain_engine(node);
                }
            }
            Action::SeatMessage(message) => {
                if let Some(seats) = &mut self.seats {
                    seats.receive(&mut self.world, *message);
                }
            }
            Action::StepCampaigns => {
                if let Some(seats) = &mut self.seats {
                    seats.step(&mut self.world);
                }
            }
            Action::Fault(number) => self.run_fault(number, Phase::Begins),
            Action::FaultEnd(number) => self.run_fault(number, Phase::Ends),
            Action::ContinueFault(number) => self.run_fault(number, Phase::Continues),
            Action::ReadBacklog(node) => self.read_backlog(node),
            Action::LateTimer(node) => self.late_timer(node),
            Action::WorkDone(node) => self.work_done(node),
            Action::LeaveDeadline { node, process } => {
                if self.world.nodes[node].running.as_ref().is_some_and(|r| r.process == process) {
                    self.stop(node);
                }
            }
            Action::SampleViews => self.sample(),
            Action::InspectTable => {
                self.inspect_table();
                self.world
                    .queue
                    .push(self.world.now + self.world.config.period, Action::InspectTable);
            }
            Action::CheckStatuses(number) => self.check_statuses(number),
        }
    }

    fn receive_will(&mut self, node: usize, input: WillInput) {
        self.wills.receive(&mut self.world, node, input);
        self.drain_engine(node);
    }

    fn wake(&mut self, node: usize) {
        let Some(running) = self.world.nodes[node].running.as_ref() else { return };
        if running.wake == Some(self.world.now) {
            self.tick(node);
        }
    }

    /// Ticks the engine of a node if a timer is due.
    fn tick(&mut self, node: usize) {
        let Some(running) = self.world.nodes[node].running.as_mut() else { return };
        running.wake = None;
        // Most timers are cancelled: most pings are acknowledged before their timeout.
        let now = running.clock.local(self.world.now);
        if running.engine.poll_timeout().is_some_and(|at| at <= now) {
            running.engine.tick(now);
            self.drain_engine(node);
        } else if running
            .store
            .as_ref()
            .and_then(|it| it.poll_timeout())
            .is_some_and(|at| at <= now)
        {
            self.drain_engine(node);
        } else {
            self.schedule_wake(node);
        }
    }

    fn set_sides(&mut self, sides: Option<Sides>, fault: Option<usize>) {
        self.world.network.set_sides(sides, fault);
        self.world.ground_truth.separated(self.world.now, self.world.network.sides().cloned());
        self.links_changed();
    }
}
