//! Random histories of faults, failing jobs and changing keys.

use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, sleep};

use super::service::{Mode, Service};
use super::{in_virtual_time, keys, work_list};

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
const MODES: [Mode; 4] = [
    Mode::Plain,
    Mode::Voters,
    Mode::GoOnAloneAfter(Duration::from_secs(10)),
    Mode::GoOnAloneAfter(Duration::ZERO),
];

async fn random_fault(service: &mut Service, name: &str, rng: &mut Xoshiro256PlusPlus) {
    match rng.random_range(0..9) {
        0 => service.kill(name).await,
        1 => service.kill_host(name).await,
        2 => service.stop_and_leave(name).await,
        3 => service.cluster.freeze(name).await,
        4 => {
            let mut names = NAMES;
            names.shuffle(rng);
            let (one, other) = names.split_at(rng.random_range(1..3));
            service.cluster.cut(one, other);
        }
        5 => service.cluster.heal(),
        6 => NAMES.iter().for_each(|name| service.cluster.thaw(name)),
        7 if service.has_map => change_map(service, name, rng),
        7 => service.set_keys(rng.random_range(1..40)),
        _ => (0..5).for_each(|_| service.fault.notify_one()),
    }
}

/// Few values, so that some writes change nothing, and some undo a change.
fn change_map(service: &Service, name: &str, rng: &mut Xoshiro256PlusPlus) {
    let map = work_list(service.cluster.node(name));
    for key in keys(40) {
        match rng.random_range(0..10) {
            0 => map.delete(key).expect("it runs"),
            value @ 1..4 => map.put(key, value.to_string()).expect("it runs"),
            _ => {}
        }
    }
}

/// Runs random faults, ends them, and checks the jobs, twice. Returns a line for each job.
async fn random_history(seed: u64, has_map: bool) -> Vec<String> {
    let begun = Instant::now();
    let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut service =
        Service::start_with(seed, &NAMES, MODES[seed as usize % MODES.len()], has_map).await;
    let seeds = NAMES.map(|name| service.cluster.node(name).address());
    for _ in 0..2 {
        for _ in 0..12 {
            let name = *NAMES.choose(&mut rng).expect("a choice");
            if service.jobs.contains_key(name) {
                if has_map {
                    change_map(&service, name, &mut rng);
                }
                random_fault(&mut service, name, &mut rng).await;
            } else {
                service.add_with(name, |builder| builder.seeds(seeds)).await;
            }
            let longest_ms = *[10, 1_000, 10_000, 30_000].choose(&mut rng).expect("a choice");
            sleep(Duration::from_millis(rng.random_range(0..longest_ms))).await;
        }

        service.cluster.heal();
        for name in NAMES {
            service.cluster.thaw(name);
            if !service.jobs.contains_key(name) {
                service.add_with(name, |builder| builder.seeds(seeds)).await;
            }
        }
        service.check(1, &format!("the history of HEADCOUNT_TEST_SEED={seed}")).await;
    }

    let lines = service.journal.runs().into_iter().map(|run| {
        let ended = run.ended.map(|ended| ended - begun);
        format!("{} on {}: {:?} to {ended:?}", run.key, run.member, run.began - begun)
    });
    lines.collect()
}

#[test]
fn every_key_has_one_job_after_random_faults() {
    for seed in headcount_tiers::seeds(0..20, 500) {
        in_virtual_time(random_history(seed, false));
    }
}

#[test]
fn every_entry_of_a_changing_map_has_one_job_with_its_latest_value_after_random_faults() {
    for seed in headcount_tiers::seeds(0..12, 500) {
        assert!(!in_virtual_time(random_history(seed, true)).is_empty());
    }
}

#[test]
fn the_same_seed_starts_and_ends_the_same_jobs_at_the_same_times() {
    for seed in 0..MODES.len() as u64 {
        let [one, other] = [(); 2].map(|()| in_virtual_time(random_history(seed, false)));
        assert!(one == other, "seed {seed}");
    }
}
