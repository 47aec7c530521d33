//! Lines of progress on the standard error, during a long export or import.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use crate::output;

/// The time between two lines: on a terminal, and in a log.
const TERMINAL_INTERVAL: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Progress {
    interval: Duration,
    last_line: Instant,
}

impl Progress {
    pub(super) fn start() -> Progress {
        let interval = if io::stderr().is_terminal() { TERMINAL_INTERVAL } else { LOG_INTERVAL };
        Progress { interval, last_line: Instant::now() }
    }

    /// Prints a line if one is due.
    pub(super) fn show(&mut self, line: impl FnOnce() -> String) {
        if self.last_line.elapsed() >= self.interval {
            output::note(&line());
            self.last_line = Instant::now();
        }
    }
}
