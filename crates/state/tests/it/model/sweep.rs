//! Sweeps over many schedules, with all rules and without single ones.

use std::collections::BTreeMap;
use std::ops::Range;

use headcount_tiers::seeds;

use crate::model::findings::{Findings, Violation};
use crate::model::switches::Switches;
use crate::model::world::World;
use crate::model::{calm, faults};

/// Schedules with all rules.
const SCHEDULES: u64 = 4_000;
/// Schedules without a rule whose absence shows often.
const FEW: u64 = 1_000;
/// Schedules without a rule whose absence shows rarely.
const MANY: u64 = 5_000;

/// The findings of a sweep.
#[derive(Default)]
struct Sweep {
    schedules: u64,
    failing: u64,
    first_failing: Option<u64>,
    by_violation: BTreeMap<Violation, u64>,
    false_failures: u64,
    faults: BTreeMap<&'static str, u64>,
}

fn schedule(seed: u64, switches: Switches, narrate: bool) -> Findings {
    let mut world = World::new(seed, switches, narrate);
    faults::run(&mut world);
    calm::run(&mut world);
    world.findings
}

/// Narrates the schedule if there is only one.
fn sweep(seeds: Range<u64>, without: &str) -> Sweep {
    let (switches, schedules) = (Switches::without(without), seeds.end - seeds.start);
    let mut sweep = Sweep { schedules, ..Sweep::default() };
    for seed in seeds {
        let findings = schedule(seed, switches, schedules == 1);
        sweep.false_failures += u64::from(findings.false_failures);
        for (fault, times) in findings.faults {
            *sweep.faults.entry(fault).or_default() += times;
        }
        if findings.violations.is_empty() {
            continue;
        }
        sweep.failing += 1;
        sweep.first_failing.get_or_insert(seed);
        for violation in findings.violations {
            *sweep.by_violation.entry(violation).or_default() += 1;
        }
    }
    sweep.print(without);
    sweep
}

impl Sweep {
    fn print(&self, without: &str) {
        let share = 100.0 * self.failing as f64 / self.schedules as f64;
        let failures = self.false_failures as f64 / self.schedules as f64;
        let rule = if without.is_empty() { "nothing" } else { without };
        eprintln!(
            "without {rule}: {} of {} schedules fail ({share:.2} %), {failures:.3} false \
             failures each; {:?}",
            self.failing, self.schedules, self.by_violation
        );
        if let Some(seed) = self.first_failing {
            eprintln!("  replay: {}", replay_line(seed));
        }
    }
}

fn replay_line(seed: u64) -> String {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("model");
    format!(
        "HEADCOUNT_TEST_SEED={seed} cargo test -p headcount-state --test it {test} -- --nocapture"
    )
}

/// Asserts that schedules without this rule show the violation.
fn assert_noticed(without: &str, violation: Violation, schedules: u64) {
    let found = sweep(seeds(0..schedules, schedules), without);
    assert!(
        found.by_violation.contains_key(&violation),
        "no {violation} without {without}; found {:?}",
        found.by_violation
    );
}

#[test]
fn schedules_with_all_rules_have_no_violation() {
    let found = sweep(seeds(0..SCHEDULES, SCHEDULES * 25), "");
    eprintln!("  faults: {:?}", found.faults);
    let replay = found.first_failing.map(replay_line).unwrap_or_default();
    assert_eq!(found.failing, 0, "{:?}; {replay}", found.by_violation);
}

#[test]
fn every_kind_of_fault_happens() {
    let found = sweep(0..500, "");
    for fault in [
        "loss",
        "duplicate",
        "false suspicion",
        "false failure",
        "eviction",
        "leave",
        "crash",
        "restart",
        "isolation",
        "partition",
        "long isolation",
    ] {
        let times = found.faults.get(fault).copied().unwrap_or(0);
        assert!(times >= 50, "{fault} happened {times} times in 500 schedules");
    }
}

#[test]
fn an_owner_that_does_not_supersede_larger_lives_is_noticed() {
    assert_noticed("owner-climbs", Violation::Forgotten, FEW);
}

#[test]
fn unanswered_outdated_claims_are_noticed() {
    assert_noticed("answers", Violation::Forgotten, FEW);
}

#[test]
fn forgetting_without_closing_the_generation_is_noticed() {
    assert_noticed("forgetting-closes", Violation::DeadJoined, MANY);
}

#[test]
fn records_of_unknown_dead_members_are_noticed() {
    assert_noticed("strangers-sink", Violation::DeadJoined, FEW);
}

#[test]
fn equal_instances_are_noticed() {
    assert_noticed("instances", Violation::Zombie, FEW);
}

#[test]
fn unresolved_name_conflicts_are_noticed() {
    assert_noticed("namesakes-yield", Violation::EndlessGenerations, FEW);
}

#[test]
fn a_displaced_process_that_never_returns_is_noticed() {
    assert_noticed("loser-returns", Violation::Extinct, MANY);
}

#[test]
fn unrefuted_suspicions_are_noticed() {
    assert_noticed("suspicion-refuted", Violation::NotConverged, FEW);
}

#[test]
fn stale_records_after_a_long_isolation_are_noticed() {
    assert_noticed("stale", Violation::DeadJoined, MANY);
}

#[test]
fn seeds_that_are_not_retried_are_noticed() {
    assert_noticed("seeds", Violation::Forgotten, FEW);
}

#[test]
fn an_exchange_that_ignores_tombstones_is_noticed() {
    assert_noticed("dead-hash", Violation::DifferentTombstones, FEW);
}
