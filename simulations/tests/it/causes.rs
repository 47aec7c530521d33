//! The timeline and the checks name the true cause.

use std::time::Duration;

use headcount_sim::{Scenario, TimelineLine};
use headcount_state::Time;
use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng, SeedableRng};

use crate::common::simulate;

/// Faults that get a member declared failed, and what the timeline then says of the member.
const SERIOUS: [(&str, &str); 6] = [
    ("kind = 'pause', nodes", "paused"),
    ("kind = 'cut', from", "behind a cut link"),
    ("kind = 'partition', nodes", "behind the partition"),
    ("kind = 'loss', rate = 1, nodes", "behind a faulty link"),
    ("kind = 'reject', nodes", "behind a firewall"),
    ("kind = 'slow', per_message = '9s', nodes", "slow"),
];

const HARMLESS: [&str; 8] = [
    "kind = 'clock', jump = '1s'",
    "kind = 'clock', jump = '-1h'",
    "kind = 'clock', drift = 0.001",
    "kind = 'delay', by = '1ms'",
    "kind = 'delay', by = '60ms'",
    "kind = 'latency', latency = '40ms'",
    "kind = 'duplicate', rate = 0.2",
    "kind = 'loss', rate = 0.02",
];

fn scenario(settings: &str) -> Scenario {
    Scenario::from_toml(&format!("name = 'x'\nnodes = 5\nduration = '30s'\n{settings}"))
        .expect("a valid scenario")
}

fn timeline(settings: &str) -> Vec<TimelineLine> {
    let scenario = scenario(settings);
    let mut simulation = simulate(&scenario);
    simulation.collect_timeline();
    simulation.run_for(scenario.duration);
    simulation.timeline(|labels| labels.join(",")).0
}

/// For each line about a failure of `member`: the time of its fault, and its explanation.
fn explanations(settings: &str, member: &str) -> Vec<(Time, String)> {
    let explanation = |line: TimelineLine| {
        let (members, rest) = line.text.split_once(" declared failed")?;
        let (why, _) = rest.split_once("(not dead, ")?.1.split_once(')')?;
        members.split(',').any(|name| name == member).then(|| (line.at, why.to_owned()))
    };
    timeline(settings).into_iter().filter_map(explanation).collect()
}

#[track_caller]
fn assert_blames(settings: &str, at_s: u64, why: &str) {
    let expected = (Time::ZERO + Duration::from_secs(at_s), why.to_owned());
    assert_eq!(explanations(settings, "n0"), [expected], "{settings}");
}

#[test]
fn the_serious_fault_is_blamed_among_random_harmless_faults() {
    for seed in 0..100 {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
        let mut below = |bound: usize| (rng.next_u64() % bound as u64) as usize;
        let (serious, condition) = SERIOUS[below(SERIOUS.len())];
        let (member, at_s) = (below(5), 8 + below(5));
        let until_s = at_s + 10 + below(5);
        let mut faults =
            format!("{{ {serious} = ['n{member}'], at = '{at_s}s', until = '{until_s}s' }}");
        let mut hang_ups = String::new();
        for _ in 0..3 + below(3) {
            let node = if below(3) == 0 { below(5) } else { member };
            // No harmless fault begins on a whole second, so a line's time identifies its fault.
            let at_ms = (at_s - 3 + below(8)) * 1_000 + 1 + below(999);
            let place = format!("at = '{at_ms}ms', nodes = ['n{node}']");
            match HARMLESS.get(below(HARMLESS.len() + 2)) {
                Some(harmless) => faults += &format!(", {{ {harmless}, {place} }}"),
                None => hang_ups += &format!("{{ {place} }},"),
            }
        }
        let settings =
            format!("faults = [{faults}]\nwills = {{ enabled = true, hang_ups = [{hang_ups}] }}");

        let found = explanations(&settings, &format!("n{member}"));
        let right = [(at_s, ""), (until_s, " until then")].map(|(seconds, until)| {
            (Time::from_millis(seconds as u64 * 1_000), format!("but {condition}{until}"))
        });
        assert!(
            !found.is_empty() && found.iter().all(|line| right.contains(line)),
            "seed {seed}: {found:?} in\n{settings}"
        );
    }
}

#[test]
fn a_clock_jump_or_a_hang_up_does_not_take_the_blame_from_a_pause_or_a_cut() {
    let pause = "faults = [{ kind = 'pause', at = '10s', until = '30s', nodes = ['n0'] }, \
        { kind = 'clock', at = '11s', jump = '1s', nodes = ['n0'] }]";
    assert_blames(pause, 10, "but paused");
    let cut = "faults = [{ kind = 'cut', at = '10s', until = '30s', from = ['n0'] }]\n\
        wills = { enabled = true, hang_ups = [{ at = '11s', nodes = ['n0'] }] }";
    assert_blames(cut, 10, "but behind a cut link");
}

#[test]
fn a_fault_that_lasts_beats_a_fault_that_has_ended() {
    let ended = "{ kind = 'partition', at = '11s', until = '12s', nodes = ['n0'] }";
    let cut = "{ kind = 'cut', at = '10s', from = ['n0'] }";
    assert_blames(&format!("faults = [{cut}, {ended}]"), 10, "but behind a cut link");

    // Neither rule is enough by itself.
    let blocks = "{ kind = 'block', at = '10s', protocol = 'udp', nodes = ['n0'] }, \
        { kind = 'block', at = '10s', protocol = 'tcp', nodes = ['n0'] }";
    assert_blames(&format!("faults = [{blocks}, {ended}]"), 10, "but behind a firewall");
}

#[test]
fn the_suspicions_after_a_heal_are_not_blamed_on_a_lasting_reordering() {
    let lines = timeline(
        "faults = [{ kind = 'reorder', at = '5s', rate = 0.2, by = '800ms' }, \
        { kind = 'partition', at = '10s', until = '25s', nodes = ['n0-n1'] }]",
    );
    let suspicions = lines.iter().filter(|line| line.text.contains(" suspected "));
    let faults_at = Vec::from_iter(suspicions.map(|line| line.at));
    assert_eq!(faults_at, [10_000, 25_000].map(Time::from_millis), "{lines:#?}");
}

#[test]
fn faults_that_explain_a_failure_equally_well_are_all_named() {
    let faults = "faults = [{ kind = 'cut', at = '10s', from = ['n0'] }, \
        { kind = 'pause', at = '11s', until = '30s', nodes = ['n0'] }]";
    assert_blames(faults, 11, "but behind a cut link and paused");
}

#[test]
fn a_member_that_fails_is_not_said_to_have_refuted_its_suspicion() {
    let lines = timeline(
        "wills.enabled = true\nfaults = [{ kind = 'loss', at = '5s', rate = 0.7, nodes = ['n1'] }]",
    );
    let has = |words: &str| lines.iter().any(|line| line.text.contains(words));
    assert!(has("n1 refuted a suspicion") && has("n1 declared failed"), "{lines:#?}");
    assert!(!has("refuted it"), "{lines:#?}");
}

#[test]
fn a_failed_convergence_check_says_why_a_view_must_not_hold_a_member() {
    for (fault, why) in [
        ("kind = 'partition', sides = [['n0-n1'], ['n2-n4']]", "which runs behind the partition"),
        ("kind = 'partition', nodes = ['n2']", "which runs behind the partition"),
        ("kind = 'power-off', nodes = ['n2']", "which is not running"),
    ] {
        let settings =
            format!("faults = [{{ at = '28s', {fault} }}]\nexpect.converge_within = '1s'");
        let report = simulate(&scenario(&settings)).run();
        let check = report.checks.iter().find(|check| check.name == "convergence").unwrap();
        assert!(check.detail.contains(why), "{}", check.detail);
    }
}
