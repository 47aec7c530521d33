//! Progress of runs on the standard error: one line that is redrawn on a terminal, otherwise a line
//! from time to time.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use headcount::internal::text::escape_controls;
use headcount::member::Time;
use headcount_sim::{Scenario, Simulation};

use crate::show::format::age;
use crate::show::terminal::Terminal;
use crate::{log_queue, output};

/// Interval between two lines without a terminal.
const LINE_EVERY: Duration = Duration::from_secs(10);

/// Interval between two redraws on a terminal.
const DRAW_EVERY: Duration = Duration::from_millis(200);

/// A run reports its virtual time in steps of this length.
const STEP: Duration = Duration::from_millis(100);

/// Progress of many runs. A thread of its own shows it, so that no slow step of a run delays it.
pub struct Progress {
    state: Arc<Mutex<State>>,
    stop: mpsc::Sender<()>,
    display: JoinHandle<()>,
}

/// Lets other threads announce their runs. The default belongs to no display.
#[derive(Default)]
pub(crate) struct Runs(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    total: usize,
    done: usize,
    failed: usize,
    /// The oldest first.
    running: Vec<Weak<RunProgress>>,
}

/// Progress within one run, which counts as running until this is dropped.
pub(crate) struct RunProgress {
    label: String,
    duration: Duration,
    reached_us: AtomicU64,
}

impl Progress {
    pub fn new(total: usize) -> Progress {
        let state = Arc::new(Mutex::new(State { total, ..State::default() }));
        let (stop, stopped) = mpsc::channel();
        let shown = state.clone();
        let display = thread::spawn(move || display(&shown, &stopped));
        Progress { state, stop, display }
    }

    pub(crate) fn runs(&self) -> Runs {
        Runs(self.state.clone())
    }

    /// Counts a finished run.
    pub fn step(&mut self, good: bool) {
        let mut state = lock(&self.state);
        state.done += 1;
        state.failed += usize::from(!good);
    }

    /// Removes the line from a terminal.
    pub fn end(self) {
        drop(self.stop);
        // The results matter more than a display that has failed.
        let _ = self.display.join();
    }
}

impl Runs {
    pub(crate) fn begin(&self, scenario: &Scenario, seed: u64) -> Arc<RunProgress> {
        let label = format!("{} seed {seed}", escape_controls(&scenario.name));
        let run =
            Arc::new(RunProgress { label, duration: scenario.duration, reached_us: 0.into() });
        let mut state = lock(&self.0);
        state.running.retain(|run| run.strong_count() > 0);
        state.running.push(Arc::downgrade(&run));
        run
    }
}

impl RunProgress {
    /// Lets virtual time pass until `until`. The steps change nothing in the run.
    pub(crate) fn run_until(&self, simulation: &mut Simulation, until: Time) {
        loop {
            simulation.run_until(until.min(simulation.now() + STEP));
            self.reached_us.store(simulation.now().as_micros(), Ordering::Relaxed);
            if simulation.now() >= until {
                return;
            }
        }
    }
}

impl State {
    fn line(&self, elapsed: Duration) -> String {
        let State { total, done, failed, running } = self;
        let mut line = format!("{done} of {total} runs, {failed} failed");
        if let Some(run) = running.iter().find_map(Weak::upgrade) {
            let reached_s = run.reached_us.load(Ordering::Relaxed) as f64 / 1e6;
            line += &format!("; {}: {reached_s:.1} of {} s", run.label, run.duration.as_secs_f64());
        }
        if *done > 0 {
            let left_s = elapsed.as_secs_f64() * total.saturating_sub(*done) as f64 / *done as f64;
            line += &format!("; {} left", age(left_s));
        }
        line
    }
}

fn display(state: &Mutex<State>, stopped: &mpsc::Receiver<()>) {
    let redraws = Terminal::of(&io::stderr()).can_redraw();
    let begun = Instant::now();
    let interval = if redraws { DRAW_EVERY } else { LINE_EVERY };
    let mut has_drawn = false;
    while stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
        let line = lock(state).line(begun.elapsed());
        if redraws {
            // Without line wrap, so that the next line replaces all of this one.
            log_queue::write(format!("\r\x1b[?7l{line}\x1b[K\x1b[?7h").as_bytes());
            has_drawn = true;
        } else {
            output::note(&line);
        }
    }
    if has_drawn {
        log_queue::write(b"\r\x1b[K");
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_follows_the_oldest_run_and_the_steps_keep_its_trace() {
        let secs = Duration::from_secs;
        let (scenario, mut progress) = (Scenario::new("calm", 3, secs(9)), Progress::new(3));
        let runs = progress.runs();
        let line = || lock(&runs.0).line(secs(10));
        let [first, _second] = [1, 2].map(|seed| runs.begin(&scenario, seed));
        let [mut stepped, whole] = [1, 1].map(|seed| Simulation::new(&scenario, seed).unwrap());
        first.run_until(&mut stepped, Time::ZERO + secs(4));
        assert_eq!(line(), "0 of 3 runs, 0 failed; calm seed 1: 4.0 of 9 s");
        assert_eq!(stepped.run().trace_hash, whole.run().trace_hash);
        drop(first);
        progress.step(false);
        assert_eq!(line(), "1 of 3 runs, 1 failed; calm seed 2: 0.0 of 9 s; 20 s left");
    }
}
