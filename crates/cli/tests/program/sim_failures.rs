//! What a check of a simulation says, above all if it fails.

use headcount_tests::headcount;

use crate::screen::Terminal;

/// The output of a run in which n3 of eight nodes loses power at 10 s.
fn failing(settings: &[&str]) -> String {
    let mut args = vec!["sim", "run", "crash-1-of-8", "--set", "expect={}"];
    args.extend(settings.iter().flat_map(|setting| ["--set", setting]));
    let ended = headcount(&args);
    assert_eq!(ended.code, Some(1), "{}{}", ended.stdout, ended.stderr);
    ended.stdout
}

#[test]
fn a_failed_check_begins_with_what_it_expected_and_what_it_saw() {
    for (setting, line) in [
        (
            "expect.events=[{kind='failed',about=['n3'],at_least=2}]",
            "FAIL event_failed: expected at least 2 events about n3 per node, but n0 reported 1",
        ),
        (
            "expect.statuses=[{at='25s',about=['n3'],shown='up'}]",
            "FAIL status_alive: expected n3 to be alive, but n0 shows n3 as failed at 25s",
        ),
        (
            "expect.detect_within=1s",
            "FAIL detection: expected every survivor to notice a crash within 1s, but n0 noticed",
        ),
    ] {
        let text = failing(&[setting]);
        assert!(text.contains(line) && !text.contains("written for"), "{text}");
        let resized = failing(&["nodes=5", setting]);
        assert!(resized.contains("written for 8 nodes, and may not hold for 5"), "{resized}");
    }
}

#[test]
fn a_run_that_ends_before_a_limit_says_so() {
    for (limit, needed) in [("detect", "19s"), ("converge", "19s"), ("idle", "24s")] {
        let text = failing(&["duration=11s", &format!("expect.{limit}_within=9s")]);
        assert!(text.contains(&format!("set `duration` to at least {needed}")), "{text}");
    }
    assert!(!failing(&["duration=11s", "expect.detect_within=1s"]).contains("`duration`"));
}

#[test]
fn a_terminal_shows_the_failed_check_before_one_line_of_passed_checks() {
    let args = ["sim", "run", "crash-1-of-8", "--set", "expect.detect_within=1s"];
    let (text, code) = Terminal::run(&args, 100, 40, ("NO_COLOR", "1")).finish();
    assert_eq!(code, Some(1), "{text}");
    let marks = ["  FAIL ", "  ok   "];
    let shown =
        text.lines().filter_map(|line| marks.into_iter().find(|mark| line.starts_with(mark)));
    assert_eq!(Vec::from_iter(shown), marks, "{text}");
}

#[test]
fn violations_beyond_the_first_three_are_counted() {
    for (nodes, more) in [("nodes=4", None), ("nodes=8", Some("and 4 more"))] {
        let text = failing(&[nodes, "expect.detect_within=1s"]);
        assert_eq!(text.matches(" noticed the crash of n3 after ").count(), 3, "{text}");
        let count = text.lines().map(str::trim).find(|line| line.starts_with("and "));
        assert_eq!(count, more, "{text}");
    }
}

/// The detail of the check `name` in a run of five nodes that passes.
fn passed_check(name: &str, faults: &str, expectation: &str) -> String {
    let faults = format!("--set=faults=[{faults}]");
    let expectation = format!("--set=expect.{expectation}");
    let ended = headcount(&["sim", "run", "cluster", &faults, &expectation, "--json"]);
    assert_eq!(ended.code, Some(0), "{}{}", ended.stdout, ended.stderr);
    let run = ended.json();
    let checks = run["checks"].as_array().expect("a list");
    let check = checks.iter().find(|check| check["name"] == name).expect(name);
    check["detail"].as_str().expect("text").to_owned()
}

const POWER_OFF: &str = "{kind='power-off',at='5s',nodes=['n4']}";

#[test]
fn a_passed_check_says_how_many_cases_match() {
    for (about, matches) in [("n4", "all checked nodes match"), ("n3-n4", "3 of 6 cases match")] {
        let rule = format!("{{at='15s',about=['{about}'],by=['n0-n2'],shown='failed',share=0.5}}");
        assert_eq!(
            passed_check("status_failed", POWER_OFF, &format!("statuses=[{rule}]")),
            format!("expected {about} to be failed, and {matches}")
        );
    }
}

#[test]
fn a_passed_detection_check_counts_the_survivors_that_it_excused() {
    let noticed = "the survivors noticed every crash within 9s";
    assert_eq!(passed_check("detection", POWER_OFF, "detect_within=9s"), noticed);

    let faults = format!("{POWER_OFF},{{kind='partition',at='5s',until='15s',nodes=['n0']}}");
    assert_eq!(
        passed_check("detection", &faults, "detect_within=9s"),
        format!(
            "{noticed}\nchecked 3 of 4 detections; in the others, a fault had impaired the \
             survivor or cut it off from the crash"
        )
    );
}

/// A swarm of two small scenarios with a bound on traffic that no node can meet.
const FAILING_SWARM: [&str; 6] =
    ["sim", "swarm", "--seeds", "3..5", "--set", "expect.max_bytes_per_node_s=1"];

#[test]
fn a_swarm_of_one_scenario_uses_the_singular() {
    let ended = headcount(&FAILING_SWARM.map(|arg| if arg == "3..5" { "3..4" } else { arg }));
    assert_eq!(ended.stderr, "error: 1 of 1 scenario failed\n");
    assert!(ended.stdout.starts_with("1 scenario, "), "{}", ended.stdout);
}

#[test]
fn the_text_of_a_failed_swarm_has_the_figures_of_its_json() {
    let json = headcount(&[&FAILING_SWARM[..], &["--json"]].concat()).json();
    let ended = headcount(&FAILING_SWARM);
    assert_eq!((ended.code, &*ended.stderr), (Some(1), "error: 2 of 2 scenarios failed\n"));
    let text = ended.stdout;

    let hours = json["virtual_s"].as_f64().expect("seconds") / 3_600.0;
    assert!(text.starts_with(&format!("2 scenarios, {hours:.1} virtual hours in ")), "{text}");
    assert!(text.contains(" s: 2 failed\n  peak_rate: 2\nstruck "), "{text}");

    let rows = Vec::from_iter(text.lines().map(|line| Vec::from_iter(line.split_whitespace())));
    let has_row = |row: String| rows.contains(&Vec::from_iter(row.split(' ')));
    for (kind, states) in json["met"].as_object().expect("a table") {
        let counts = states.as_object().expect("a table").values();
        let counts = String::from_iter(counts.map(|count| format!(" {count}")));
        assert!(has_row(format!("{kind}{counts}")), "{kind} in {text}");
    }
    for (check, runs) in json["judged"].as_object().expect("a table") {
        let share = runs.as_u64().expect("a count") * 50;
        assert!(has_row(format!("{check} {runs} {share} %")), "{check} in {text}");
    }

    let failure = |(index, seed): (usize, u64)| {
        let detail = json["failures"][index]["detail"].as_str().expect("text");
        format!(
            "seed {seed}: peak_rate: {detail}\n  headcount sim swarm --seeds {seed}..{} \
             --set 'expect.max_bytes_per_node_s=1'\n",
            seed + 1
        )
    };
    assert!(text.ends_with(&String::from_iter([(0, 3), (1, 4)].map(failure))), "{text}");
}

#[test]
fn a_terminal_shows_the_result_of_a_swarm_below_its_tables() {
    let (text, code) = Terminal::run(&FAILING_SWARM, 120, 24, ("NO_COLOR", "1")).finish();
    assert_eq!(code, Some(1), "{text}");
    let parts = ["struck ", "runs judged", " s: 2 failed", "seed 3: peak_rate: "];
    assert!(parts.map(|part| text.find(part).expect(part)).is_sorted(), "{text}");
}
