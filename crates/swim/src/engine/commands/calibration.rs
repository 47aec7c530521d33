//! The anomaly of the Lifeguard paper (Dadgar and others, arXiv 1707.00788, section V.B): a process
//! is held up whenever it sends. Compiled with the feature `calibration`, which only the simulator
//! uses.

use headcount_state::Time;

use crate::engine::Engine;
use crate::timers::Timer;

/// State that only calibration needs.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::engine) struct Calibration {
    /// While sends block: whether a gossip round waits at its sends already.
    sends_block: Option<bool>,
}

impl Engine {
    /// Says whether the process is held up whenever it sends. While it is, it behaves like a
    /// process with one task for each loop, each waiting at its next send: suspicions run out, one
    /// ping and one gossip round begin, and nothing else is due. The driver keeps what it is given
    /// to send.
    pub fn set_sends_block(&mut self, block: bool) {
        self.calibration.sends_block = block.then_some(false);
    }

    /// The next timer that fires although sends block. `None` if they do not block.
    pub(in crate::engine) fn next_without_sends(&self) -> Option<Option<(Time, Timer)>> {
        let gossip_waits = self.calibration.sends_block?;
        let probing = self.shared.pings.probe_runs();
        let timers =
            [(Timer::Suspicion, true), (Timer::Period, !probing), (Timer::Gossip, !gossip_waits)];
        let running = timers.into_iter().filter(|(_, runs)| *runs);
        let due = running.filter_map(|(timer, _)| Some((self.shared.timers.get(timer)?, timer)));
        Some(due.min_by_key(|(at, _)| *at))
    }

    /// A timer fires although sends block.
    pub(in crate::engine) fn fired_without_sends(&mut self, timer: Timer) {
        self.shared.timers.set(timer, None);
        if timer == Timer::Gossip {
            self.calibration.sends_block = Some(true);
        }
    }
}
