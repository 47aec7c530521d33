//! `headcount --help`.

use headcount_tests::headcount;

#[test]
fn every_command_is_listed_once_under_its_task() {
    let help = headcount(&["--help"]).stdout;
    let group = |heading: &str| -> Vec<&str> {
        let lines = help.lines().skip_while(|line| *line != heading).skip(1);
        lines.map_while(|line| line.split_whitespace().next()).collect()
    };
    assert_eq!(group("Commands to run a cluster:"), ["local", "agent", "sim"]);
    assert!(group("Commands to inspect a cluster:").starts_with(&["members", "health"]), "{help}");
    assert_eq!(group("Other commands:"), ["completions"], "a new command needs its group");
    assert_eq!(help.matches("\n  members ").count(), 1, "{help}");
    assert!(help.contains("--version") && !help.contains("lead-guard"), "{help}");
    assert_eq!(headcount(&[]).stderr, headcount(&["-h"]).stdout);
}

#[test]
fn every_option_of_the_agent_has_a_heading() {
    let help = headcount(&["agent", "--help"]).stdout;
    let general = help.split("\n\n").find(|part| part.starts_with("Options:")).expect("options");
    let flags = general.lines().map(str::trim).filter(|line| line.starts_with('-'));
    assert_eq!(flags.collect::<Vec<_>>(), ["--config <FILE>", "-h, --help"]);
}

#[test]
fn a_command_whose_effect_a_restart_ends_says_so() {
    let commands =
        ["join", "leave", "drain", "tag", "tag set", "tag remove", "state set", "evict", "set"];
    for command in commands {
        let arguments: Vec<&str> = command.split(' ').chain(["--help"]).collect();
        let help = headcount(&arguments).stdout;
        let (description, _) = help.split_once("Usage:").expect("a usage line");
        assert!(description.contains("restart"), "{command}: {description}");
    }
}
