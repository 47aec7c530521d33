//! What a failed check of a simulation says.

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
