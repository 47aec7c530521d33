//! Holds actions back while their process is frozen or slow, and hands them over later.

use std::time::Duration;

use super::Simulation;
use crate::network::DropReason;
use crate::scenario::{FrozenTimers, SlowFault};
use crate::simulation::action::Action;
use crate::simulation::frozen_processes::Freeze;
use crate::simulation::slow_processes::Slowness;
use crate::util::random::derive;

impl Simulation {
    /// Freezes the process of a node. Returns false if no process runs, or if it is frozen already.
    pub(crate) fn freeze(&mut self, index: usize, timers: FrozenTimers, drain: Duration) -> bool {
        let node = &mut self.world.nodes[index];
        let Some(running) = node.running.as_mut() else { return false };
        if node.freeze.as_ref().is_some_and(|freeze| freeze.is_frozen()) {
            return false;
        }
        running.engine.set_sends_block(timers == FrozenTimers::Blocked);
        let before = node.freeze.take().map(|before| *before);
        node.freeze = Some(Box::new(Freeze::new(timers, drain, before)));
        self.view_sampler.invalidate();
        true
    }

    /// Ends the freeze of a process, and sends what it held back. A process with stopped timers
    /// reads its backlog before it looks at the time, as the driver of a node does.
    pub(crate) fn thaw(&mut self, index: usize) {
        let Some(freeze) = self.world.nodes[index].freeze.as_mut() else { return };
        self.world.queue.push(self.world.now, Action::ReadBacklog(index));
        let reads_first = freeze.stops_timers();
        for transmit in freeze.thaw(self.world.now) {
            self.send_datagram(index, transmit);
        }
        if !reads_first && let Some(running) = self.world.nodes[index].running.as_mut() {
            running.engine.set_sends_block(false);
            running.engine.tick(running.clock.local(self.world.now));
            self.drain_engine(index);
        }
    }

    /// Defers `action` if the process is frozen or still reads its backlog.
    pub(super) fn defer_if_frozen(&mut self, index: usize, action: Action) -> Option<Action> {
        let Some(freeze) = self.world.nodes[index].freeze.as_mut() else { return Some(action) };
        freeze.defer(action)
    }

    /// The process of a node reads the next message of its backlog.
    pub(super) fn read_backlog(&mut self, index: usize) {
        let now = self.world.now;
        let node = &mut self.world.nodes[index];
        let Some(freeze) = node.freeze.as_mut().filter(|it| it.reads_at(now)) else { return };
        if let Some((action, next)) = freeze.read(now) {
            self.world.queue.push(next, Action::ReadBacklog(index));
            return self.handle_action(action);
        }
        node.freeze = None;
        self.view_sampler.invalidate();
        if let Some(running) = node.running.as_mut() {
            running.wake = None;
        }
        self.drain_engine(index);
    }

    /// Slows down the current and all later processes of a node.
    pub(crate) fn slow_down(&mut self, fault: usize, index: usize, slow: &SlowFault) {
        let seed = derive(derive(self.world.seed, "slow", fault as u64), "node", index as u64);
        match &mut self.world.nodes[index].slowness {
            Some(slowness) => slowness.add(fault, slow),
            none => *none = Some(Box::new(Slowness::new(slow, fault, seed))),
        }
    }

    /// Ends the slowness that `fault` caused. Without another such fault, processes the whole queue
    /// at once.
    pub(super) fn speed_up(&mut self, fault: usize, index: usize) {
        let slowness = self.world.nodes[index].slowness.take_if(|slowness| slowness.remove(fault));
        for action in slowness.into_iter().flat_map(|slowness| slowness.into_queue()) {
            self.handle_delayed(index, action);
        }
    }

    pub(super) fn defer_if_slow(&mut self, index: usize, action: Action) -> Option<Action> {
        let now = self.world.now;
        let node = &mut self.world.nodes[index];
        let (Some(slowness), Some(running)) = (node.slowness.as_mut(), node.running.as_ref())
        else {
            return Some(action);
        };
        match action {
            Action::Wake(_) if running.wake != Some(now) => {}
            Action::Wake(_) => {
                let late = slowness.timer_delay();
                self.world.queue.push(now + late, Action::LateTimer(index));
            }
            Action::Datagram(_) if slowness.drops_datagram() => {
                self.counters.dropped(DropReason::Overrun);
            }
            action => self.enqueue(index, action),
        }
        self.record_slowdown(index);
        None
    }

    /// Copies the harm of a slow process to the ground truth. For the checkers, the fault begins
    /// with its first harm.
    fn record_slowdown(&mut self, index: usize) {
        let Some(slowness) = &self.world.nodes[index].slowness else { return };
        let (Some(fault), slowdown) = (slowness.faults().next(), slowness.slowdown()) else {
            return;
        };
        if self.world.ground_truth.slowdown(fault, index) == slowdown {
            return;
        }
        let was_negligible = self.is_negligible_fault(fault);
        self.world.ground_truth.set_slowdown(fault, index, slowdown);
        self.view_sampler.invalidate();
        if was_negligible && !self.is_negligible_fault(fault) {
            self.world.ground_truth.changed(self.world.now);
            self.note_fault_step(fault, false);
        }
    }

    pub(super) fn late_timer(&mut self, index: usize) {
        let timer = Action::Wake(index);
        match self.world.nodes[index].slowness {
            Some(_) => self.enqueue(index, timer),
            None => self.handle_delayed(index, timer),
        }
        self.record_slowdown(index);
    }

    /// A slow process has finished the first message of its queue.
    pub(super) fn work_done(&mut self, index: usize) {
        let Some(slowness) = self.world.nodes[index].slowness.as_mut() else { return };
        let (first, next) = slowness.finish(self.world.now);
        slowness
            .faults()
            .for_each(|fault| self.fault_log.slowed(fault, u64::from(first.is_some())));
        if let Some(done) = next {
            self.world.queue.push(done, Action::WorkDone(index));
        }
        if let Some(action) = first {
            self.handle_delayed(index, action);
        }
    }

    fn enqueue(&mut self, index: usize, action: Action) {
        let Some(slowness) = self.world.nodes[index].slowness.as_mut() else { return };
        if let Some(done) = slowness.enqueue(self.world.now, action) {
            self.world.queue.push(done, Action::WorkDone(index));
        }
    }

    fn handle_delayed(&mut self, index: usize, action: Action) {
        match self.defer_if_frozen(index, action) {
            Some(Action::Wake(_)) => self.tick(index),
            Some(action) => self.handle_action(action),
            None => {}
        }
    }
}
