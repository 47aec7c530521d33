//! One random world of whole nodes in virtual time, which finds the faults between features.
//!
//! A history draws its [features](setup) and its [steps](steps): what operators do, what applications
//! do, and faults. Every oracle watches every history in which its feature is on. After the faults, the
//! cluster must [settle](settle). [`wrong`] lists what the oracles report, and [`controls`] shows that
//! each can fail.

mod calls;
mod chosen;
mod controls;
mod doubts;
mod facts;
mod hosts;
mod jobs;
mod keys;
mod ledger;
mod maps;
mod members;
mod messages;
mod moves;
mod owned;
mod settle;
mod setup;
mod steps;
mod world;
mod wrong;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use setup::{Random, Setup};
use steps::Step;
use world::{Report, World};
use wrong::{COUNTED_HISTORIES, Wrong};

const SECOND: Duration = Duration::from_secs(1);

/// The numbers of the steps that a replay takes, with commas. Without it, a replay takes all.
const STEPS_VARIABLE: &str = "HEADCOUNT_TEST_STEPS";

/// Runs the steps of a seed that have these numbers, or all steps.
fn history(seed: u64, numbers: Option<&[usize]>) -> Report {
    let mut random = Random::new(seed);
    let setup = Setup::draw(&mut random);
    let mut steps = Step::draw_all(&setup, &mut random);
    steps.retain(|step| numbers.is_none_or(|numbers| numbers.contains(&step.number)));
    World::run(seed, setup, async |world| world.take_all(&steps, random).await)
}

/// Removes steps for as long as the history still shows `wrong`.
fn shrink(seed: u64, wrong: Wrong, mut report: Report) -> Report {
    loop {
        let numbers = report.steps.clone();
        for number in numbers.iter().rev() {
            let fewer = Vec::from_iter(report.steps.iter().copied().filter(|it| it != number));
            let shorter = history(seed, Some(&fewer));
            if shorter.found.contains(&wrong) {
                report = shorter;
            }
        }
        if report.steps == numbers {
            return report;
        }
    }
}

fn print(seed: u64, report: &Report) {
    let steps = Vec::from_iter(report.steps.iter().map(usize::to_string)).join(",");
    let variables = format!("HEADCOUNT_TEST_SEED={seed} {STEPS_VARIABLE}={steps}");
    let command = "cargo test -p headcount --test world random -- --nocapture";
    eprintln!("{}\nreplay with: {variables} {command}\n", report.log.join("\n"));
}

/// Runs histories on all cores. Returns the seeds that show each finding, in order.
fn run_all(seeds: std::ops::Range<u64>) -> BTreeMap<Wrong, Vec<u64>> {
    let numbers = std::env::var(STEPS_VARIABLE).ok();
    let numbers = numbers.map(|text| Vec::from_iter(text.split(',').flat_map(str::parse)));
    let (count, began) = (seeds.clone().count(), Instant::now());
    let threads = std::thread::available_parallelism().map_or(1, usize::from).min(count);
    let shared = Mutex::new((seeds, BTreeMap::<Wrong, Vec<u64>>::new()));
    let lock = || shared.lock().expect("a history catches its panics");
    let work = || {
        while let Some(seed) = { lock().0.next() } {
            let report = history(seed, numbers.as_deref());
            report.found.iter().for_each(|wrong| lock().1.entry(*wrong).or_default().push(seed));
            match count {
                1 => print(seed, &report),
                _ if seed % 250 == 249 => eprintln!("seed {seed} has ended"),
                _ => {}
            }
        }
    };
    std::thread::scope(|scope| (0..threads).for_each(|_| _ = scope.spawn(work)));

    let minutes = began.elapsed().as_secs_f64() / 60.0 * threads as f64;
    eprintln!("{count} histories, {:.0} for each minute of a core", count as f64 / minutes);
    let mut found = std::mem::take(&mut lock().1);
    found.values_mut().for_each(|seeds| seeds.sort_unstable());
    found
}

#[test]
fn random_histories_keep_every_promise() {
    let short = if cfg!(feature = "system-tests") { 0..200 } else { 0..20 };
    let seeds = headcount_tiers::seeds(short, 5_000);
    let count = seeds.clone().count();
    let found = run_all(seeds);

    let mut failures = Vec::new();
    for (wrong, seeds) in &found {
        eprintln!("{wrong:?}: {} {:?}", seeds.len(), &seeds[..seeds.len().min(12)]);
        if seeds.len() > wrong.ceiling() * count.div_ceil(COUNTED_HISTORIES) {
            failures
                .push(format!("{wrong:?} exceeds its ceiling, first with the seed {}", seeds[0]));
        }
    }
    let is_shrunk = count == 1 && std::env::var_os(STEPS_VARIABLE).is_some();
    if let Some((wrong, seeds)) = found.iter().find(|(wrong, _)| !is_shrunk && !wrong.is_limit()) {
        print(seeds[0], &shrink(seeds[0], *wrong, history(seeds[0], None)));
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn a_seed_gives_the_same_events_at_the_same_times() {
    for seed in headcount_tiers::seeds(0..4, 100) {
        let [one, other] = [(); 2].map(|()| history(seed, None));
        let difference = one.trace.iter().zip(&other.trace).find(|(one, other)| one != other);
        assert_eq!(difference, None, "seed {seed}");
        assert!(one.trace.len() > one.log.len() && one.log == other.log, "seed {seed}");
    }
}
