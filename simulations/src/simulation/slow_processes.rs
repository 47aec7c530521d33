//! Slow processes: messages and timers queue, and each takes processor time.
//!
//! ```text
//!   datagram, segment ──────────────> queue ──(per_message of processor time each)──> engine
//!   timer ──(late by up to late_by)──>
//! ```
//! Under a CPU quota, the process runs only in the first part of every 100 ms, as with the
//! bandwidth control of the Linux scheduler.

use std::collections::VecDeque;
use std::time::Duration;

use headcount_state::Time;

use crate::ground_truth::Slowdown;
use crate::scenario::SlowFault;
use crate::simulation::action::Action;
use crate::util::random::Random;

/// Default period of the scheduler's bandwidth control, in microseconds.
const SCHEDULER_PERIOD_US: u64 = 100_000;

/// How slow the processes of a host are, and their queue.
#[derive(Debug)]
pub(crate) struct Slowness {
    work_us: u64,
    late_by: Duration,
    /// Processor time per period of the scheduler.
    quota_us: u64,
    buffer: usize,
    waiting: VecDeque<Action>,
    /// Whether it works on the first message of the queue.
    busy: bool,
    /// When the last message of the queue is finished.
    idle_at: Time,
    slowdown: Slowdown,
    rng: Random,
    /// The faults that cause it, with their numbers, the oldest first.
    causes: Vec<(usize, SlowFault)>,
}

impl Slowness {
    pub(crate) fn new(slow: &SlowFault, fault: usize, seed: u64) -> Slowness {
        let mut slowness = Slowness {
            work_us: 0,
            late_by: Duration::ZERO,
            quota_us: SCHEDULER_PERIOD_US,
            buffer: 0,
            waiting: VecDeque::new(),
            busy: false,
            idle_at: Time::ZERO,
            slowdown: Slowdown::default(),
            rng: Random::new(seed, "slowness"),
            causes: Vec::new(),
        };
        slowness.add(fault, slow);
        slowness
    }

    pub(crate) fn add(&mut self, fault: usize, slow: &SlowFault) {
        self.causes.retain(|(number, _)| *number != fault);
        self.causes.push((fault, slow.clone()));
        self.combine();
    }

    /// Returns whether no cause is left.
    pub(crate) fn remove(&mut self, fault: usize) -> bool {
        if self.faults().next() == Some(fault) {
            self.slowdown = Slowdown::default();
        }
        self.causes.retain(|(number, _)| *number != fault);
        self.combine();
        self.causes.is_empty()
    }

    /// Times add up, and the lowest limits apply.
    fn combine(&mut self) {
        let causes = || self.causes.iter().map(|(_, slow)| slow);
        let work: Duration = causes().map(|slow| slow.per_message).sum();
        let cpu = causes().map(|slow| slow.cpu).fold(1.0, f64::min);
        self.work_us = u64::try_from(work.as_micros()).unwrap_or(u64::MAX);
        self.late_by = causes().map(|slow| slow.late_by).sum();
        self.quota_us = ((cpu * SCHEDULER_PERIOD_US as f64).round() as u64).max(1);
        self.buffer = causes().map(|slow| slow.buffer).min().unwrap_or(usize::MAX);
    }

    /// The numbers of the faults that cause it. All harm is attributed to the first.
    pub(crate) fn faults(&self) -> impl Iterator<Item = usize> {
        self.causes.iter().map(|(number, _)| *number)
    }

    /// The harm so far, including the wait of the messages that are still queued.
    pub(crate) fn slowdown(&self) -> Slowdown {
        self.slowdown
    }

    /// Draws how late a timer fires.
    pub(crate) fn timer_delay(&mut self) -> Duration {
        let delay = self.late_by.mul_f64(self.rng.unit());
        self.slowdown.timer_delay = self.slowdown.timer_delay.max(delay);
        delay
    }

    /// A datagram arrives. Returns whether it is dropped, because the queue is full.
    pub(crate) fn drops_datagram(&mut self) -> bool {
        let is_full = self.waiting.len() >= self.buffer;
        self.slowdown.has_overrun |= is_full;
        is_full
    }

    /// Queues a message. If the process was idle, returns when it will have processed the message.
    pub(crate) fn enqueue(&mut self, now: Time, action: Action) -> Option<Time> {
        self.idle_at = self.finish_time(self.idle_at.max(now), &action);
        self.slowdown.wait = self.slowdown.wait.max(self.idle_at.since(now));
        let done = (!self.busy).then(|| self.finish_time(now, &action));
        self.busy = true;
        self.waiting.push_back(action);
        done
    }

    /// Takes out the finished message. Also returns when the next one is finished.
    pub(crate) fn finish(&mut self, now: Time) -> (Option<Action>, Option<Time>) {
        let first = self.waiting.pop_front();
        self.busy = !self.waiting.is_empty();
        (first, self.waiting.front().map(|next| self.finish_time(now, next)))
    }

    pub(crate) fn into_queue(self) -> VecDeque<Action> {
        self.waiting
    }

    /// Drops the queue of a process that has ended.
    pub(crate) fn clear_queue(&mut self) {
        self.waiting.clear();
        self.idle_at = Time::ZERO;
    }

    /// When a message is finished if its processing begins at `now`.
    fn finish_time(&self, now: Time, message: &Action) -> Time {
        let segments = match message {
            Action::Call(call) => call.segments(),
            _ => 1,
        };
        let period = SCHEDULER_PERIOD_US;
        let quota = self.quota_us;
        let (periods, into) = (now.as_micros() / period, now.as_micros() % period);
        // Processor time since the start of the simulation.
        let work = (periods * quota + into.min(quota)).saturating_add(self.work_us * segments);
        let (periods, into) = (work / quota, work % quota);
        let done = match into {
            0 => (periods - 1).saturating_mul(period).saturating_add(quota),
            _ => periods.saturating_mul(period).saturating_add(into),
        };
        Time::from_micros(done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finish_us(work_us: u64, cpu: f64, now_us: u64) -> u64 {
        let per_message = Duration::from_micros(work_us);
        let slow = SlowFault { cpu, ..SlowFault::new(Duration::ZERO, &["n0"], per_message) };
        Slowness::new(&slow, 0, 1)
            .finish_time(Time::from_micros(now_us), &Action::Wake(0))
            .as_micros()
    }

    #[test]
    fn the_slowdown_is_the_longest_wait_so_far_and_only_a_full_queue_overruns() {
        let ms = Duration::from_millis;
        let slow = SlowFault { buffer: 3, ..SlowFault::new(Duration::ZERO, &["n0"], ms(10)) };
        let mut slowness = Slowness::new(&slow, 0, 1);
        for (now_ms, wait_ms) in [(0, 10), (4, 16), (9, 21)] {
            assert!(!slowness.drops_datagram());
            slowness.enqueue(Time::from_millis(now_ms), Action::Wake(0));
            assert_eq!(slowness.slowdown(), Slowdown { wait: ms(wait_ms), ..Slowdown::default() });
        }
        assert!(slowness.drops_datagram() && slowness.slowdown().has_overrun);
    }

    #[test]
    fn a_full_processor_works_without_breaks() {
        assert_eq!(finish_us(1, 1.0, 0), 1);
        assert_eq!(finish_us(250_000, 1.0, 99_999), 349_999);
        assert_eq!(finish_us(1, 1.0, 100_000), 100_001);
    }

    #[test]
    fn a_quota_allows_work_in_the_first_part_of_each_period() {
        // It runs from 0 to 20 ms, from 100 to 120 ms, and so on.
        assert_eq!(finish_us(1_000, 0.2, 0), 1_000);
        assert_eq!(finish_us(1_000, 0.2, 19_000), 20_000);
        assert_eq!(finish_us(1_000, 0.2, 19_500), 100_500);
        assert_eq!(finish_us(1_000, 0.2, 50_000), 101_000);
        assert_eq!(finish_us(45_000, 0.2, 0), 205_000);
    }
}
