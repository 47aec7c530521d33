//! Planted bugs: engines lack one merge rule, and a shipped scenario notices it.

use std::path::Path;

use headcount_sim::{Check, Class, Report, Rules, Scenario, Simulation};
use headcount_swim::Detector;

/// A bug must be noticed within this many seeds.
const SEEDS: u64 = 50;

fn load(name: &str) -> Scenario {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios");
    let file = folder.join(format!("{name}.toml"));
    Scenario::load(&file).unwrap_or_else(|error| panic!("{error}"))
}

fn run(scenario: &Scenario, seed: u64, rules: Rules) -> Report {
    let mut simulation = Simulation::new(scenario, seed).unwrap_or_else(|error| panic!("{error}"));
    simulation.set_rules(rules);
    simulation.run()
}

/// Without the rule, the scenario fails one of the `expected` checks with some seed. With the rule,
/// it passes with that seed.
fn assert_noticed(rule: &str, rules: Rules, scenario: &str, expected: &[&str]) {
    let mut scenario = load(scenario);
    // Observers suspect too rarely to test refutations.
    scenario.engine.detector = Some(Detector::Lifeguard);
    assert_eq!((scenario.class, &scenario.expected_to_fail), (Class::Quick, &None));
    let noticed = (1..=SEEDS).find_map(|seed| {
        let report = run(&scenario, seed, rules);
        let fired: Vec<Check> = report.checks.into_iter().filter(|check| !check.pass).collect();
        (!fired.is_empty()).then_some((seed, fired))
    });
    let name = &scenario.name;
    let (seed, fired) = noticed.unwrap_or_else(|| panic!("without {rule} {name} always passes"));
    let names: Vec<&str> = fired.iter().map(|check| check.name.as_str()).collect();
    eprintln!("without {rule}: {name}, seed {seed}: {}", names.join(", "));
    assert!(names.iter().any(|name| expected.contains(name)), "{fired:?}");
    let sound = run(&scenario, seed, Rules::default());
    assert!(sound.passed(), "{sound}");
}

#[test]
fn a_member_that_does_not_refute_a_suspicion_is_noticed() {
    let rules = Rules { suspicion_refuted: false, ..Rules::default() };
    let fired = ["convergence", "no_false_failures"];
    assert_noticed("the refutation of a suspicion", rules, "bursty-loss", &fired);
}

#[test]
fn voters_that_forget_when_leases_were_renewed_are_noticed() {
    let mut scenario = load("leaders");
    scenario.duration *= 10;
    let run = |seed, forgets| {
        let mut simulation = Simulation::new(&scenario, seed).unwrap();
        if forgets {
            simulation.forget_renewals();
        }
        simulation.run()
    };
    let fired = |seed| run(seed, true).check("one_leader").is_some_and(|check| !check.pass);
    let seed = (1..=SEEDS).find(|seed| fired(*seed)).expect("two leaders");
    assert!(run(seed, false).passed());
}

#[test]
fn a_forgotten_life_that_returns_is_noticed() {
    let rules = Rules { forgetting_closes: false, ..Rules::default() };
    let fired = ["no_dead_announced"];
    assert_noticed("the closing of what is forgotten", rules, "heal-after-purge-refuted", &fired);
}

#[test]
fn a_return_within_the_failed_generation_is_noticed() {
    let rules = Rules { failure_ends_generation: false, ..Rules::default() };
    let fired = ["metric_recovered_within_generation"];
    assert_noticed("the new generation after a failure", rules, "heal-before-purge", &fired);
}

#[test]
fn a_newcomer_that_treats_dead_members_as_live_is_noticed() {
    let rules = Rules { strangers_sink: false, ..Rules::default() };
    let fired = ["no_dead_announced"];
    assert_noticed("the sinking of dead strangers", rules, "zombies-newcomer", &fired);
}

#[test]
fn an_owner_that_does_not_raise_its_generation_is_noticed() {
    let rules = Rules { owner_climbs: false, ..Rules::default() };
    assert_noticed("the owner's higher generation", rules, "clock-jump-restart", &["convergence"]);
}

#[test]
fn a_name_conflict_without_a_loser_is_noticed() {
    let rules = Rules { namesakes_yield: false, ..Rules::default() };
    assert_noticed("the displacement of the loser", rules, "namesakes-partition", &["convergence"]);
}

#[test]
fn a_displaced_member_that_does_not_return_is_noticed() {
    let rules = Rules { loser_returns: false, ..Rules::default() };
    let scenario = "same-name-new-address-winner-dies";
    assert_noticed("the loser's return", rules, scenario, &["convergence"]);
}

/// Without the rule for keys, the scenario fails this check.
fn assert_noticed_by_keys(rules: headcount_store::Rules, expected: &str) {
    // Without a rule, members may ask each other for large values without end.
    let small = load("keys").with_settings(&["faults[2].bytes=200".to_owned()]);
    let scenario = small.unwrap_or_else(|error| panic!("{error}"));
    let mut simulation = Simulation::new(&scenario, 1).unwrap_or_else(|error| panic!("{error}"));
    simulation.set_store_rules(rules);
    let report = simulation.run();
    assert!(report.check(expected).is_some_and(|check| !check.pass), "{report}");
}

#[cfg(feature = "system-tests")]
#[test]
fn keys_of_an_earlier_process_are_noticed() {
    let rules = headcount_store::Rules { one_process: false, ..Default::default() };
    assert_noticed_by_keys(rules, "keys_are_real");
}

#[cfg(feature = "system-tests")]
#[test]
fn an_entry_that_is_overwritten_by_an_older_one_is_noticed() {
    let rules = headcount_store::Rules { latest_wins: false, ..Default::default() };
    assert_noticed_by_keys(rules, "keys_never_revert");
}
