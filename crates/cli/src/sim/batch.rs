//! Runs many jobs in parallel. A panic in one job does not stop the others.

use std::any::Any;
use std::cell::RefCell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Once, mpsc};
use std::thread;
use std::time::Instant;

use headcount::member::Time;
use headcount_sim::{Report, Scenario, ScenarioError, Simulation};

use crate::sim::progress::Runs;

/// One scenario with one seed.
#[derive(Clone, Copy)]
pub struct Job<'a> {
    pub scenario: &'a Scenario,
    pub seed: u64,
}

/// One job for every scenario and seed.
pub fn jobs<'a, S: IntoIterator<Item = u64>>(
    scenarios: impl IntoIterator<Item = (&'a Scenario, S)>,
) -> Vec<Job<'a>> {
    let of_one = |(scenario, seeds): (&'a Scenario, S)| {
        seeds.into_iter().map(move |seed| Job { scenario, seed })
    };
    scenarios.into_iter().flat_map(of_one).collect()
}

/// Runs `work` for every job on `threads` threads. Calls `done` after each job with its index and
/// its result, or the error text.
pub fn run<J: Sync, T: Send>(
    jobs: &[J],
    threads: usize,
    work: impl Fn(&J) -> Result<T, ScenarioError> + Sync,
    mut done: impl FnMut(usize, Result<T, String>),
) {
    let next = AtomicUsize::new(0);
    let (results, ended) = mpsc::channel();
    thread::scope(|scope| {
        for _ in 0..threads.min(jobs.len()) {
            let results = results.clone();
            let (next, work) = (&next, &work);
            scope.spawn(move || {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    let Some(job) = jobs.get(number) else { return };
                    let result = attempt(|| work(job));
                    if results.send((number, result)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(results);
        ended.iter().for_each(|(number, result)| done(number, result));
    });
}

/// Runs a scenario to its end, with all checks.
pub fn play(job: &Job<'_>) -> Result<Report, ScenarioError> {
    play_with_progress(job, &Runs::default())
}

/// As [`play`], and shows how far the run is.
pub(super) fn play_with_progress(job: &Job<'_>, runs: &Runs) -> Result<Report, ScenarioError> {
    let begun = Instant::now();
    let run = runs.begin(job.scenario, job.seed);
    let mut simulation = Simulation::new(job.scenario, job.seed)?;
    run.run_until(&mut simulation, Time::ZERO + job.scenario.duration);
    Ok(simulation.run().took(begun.elapsed()))
}

/// Runs `work`. Converts a panic into an error text with its location.
pub fn attempt<T>(work: impl FnOnce() -> Result<T, ScenarioError>) -> Result<T, String> {
    catch_quietly();
    ATTEMPT.set(Some(String::new()));
    let ended = panic::catch_unwind(AssertUnwindSafe(work));
    let place = ATTEMPT.take().unwrap_or_default();
    match ended {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(payload) => Err(format!("panicked at {place}: {}", panic_message(&*payload))),
    }
}

thread_local! {
    /// Location of a panic in the current attempt of this thread. `None` outside of attempts.
    static ATTEMPT: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Installs a panic hook that records panics in attempts instead of printing them.
fn catch_quietly() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let others = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let noted = ATTEMPT.with_borrow_mut(|place| {
                let place = place.as_mut()?;
                *place = info.location().map(ToString::to_string).unwrap_or_default();
                Some(())
            });
            if noted.is_none() {
                others(info);
            }
        }));
    });
}

fn panic_message(payload: &(dyn Any + Send)) -> &str {
    let text = payload.downcast_ref::<&str>().copied();
    text.or_else(|| payload.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_panicking_run_is_reported_and_does_not_stop_the_others() {
        let scenario = Scenario::new("planted", 2, Duration::from_secs(1));
        let jobs = jobs([(&scenario, 1..9)]);
        let mut ended = Vec::new();
        let work = |job: &Job<'_>| {
            assert!(job.seed != 3, "seed {} is planted to break", job.seed);
            Ok(job.seed)
        };
        run(&jobs, 3, work, |number, result| ended.push((number, result)));
        ended.sort_by_key(|(number, _)| *number);
        assert_eq!(ended.len(), 8);
        for (number, result) in ended {
            match result {
                Ok(seed) => assert_eq!(seed, number as u64 + 1),
                Err(why) => {
                    assert_eq!(number, 2);
                    assert!(why.starts_with("panicked at ") && why.contains("batch.rs"), "{why}");
                    assert!(why.ends_with("seed 3 is planted to break"), "{why}");
                }
            }
        }
    }
}
