//! Mistakes in options that an error or a warning names.

use std::fs;

use headcount_tests::{Agent, assert_refused, eventually, headcount};

#[test]
fn lead_refuses_a_timeout_of_zero_for_any_hook() {
    let agent = Agent::start("a", &[]);
    let refused = |timeout: &str, hook: &str| {
        let line = format!("lead --group g --agent {} {timeout} 0s {hook} true", agent.http);
        assert_refused(&Vec::from_iter(line.split(' ')), &[timeout, "leaves the command no time"]);
    };
    let position = "--hosts a --state /no/such/file --position";
    for hook in
        ["--check", "--fitness", position, "--on-promote", "--on-demote", "--on-follow", "--fence"]
    {
        refused("--command-timeout", hook);
    }
    refused("--follow-timeout", "--on-follow");

    let cleanup = "lead --group g --follow-timeout 0s --on-follow true --cleanup --agent";
    let ended = headcount(&Vec::from_iter(cleanup.split(' ').chain([agent.http.as_str()])));
    assert_eq!(ended.code, Some(0), "a cleanup never follows: {}", ended.stderr);
}

#[test]
fn an_agent_on_loopback_names_the_seed_that_counts_as_remote() {
    let agent = ["agent", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--socket", "off"];
    let flags = ["--seed", "localhost:9", "--seed", "127.1:9"];
    assert_refused(&[&agent[..], &flags].concat(), &[r#"the seed "127.1:9" counts"#, "--plain"]);

    let file = tempfile::NamedTempFile::new().expect("a file");
    let path = file.path().display().to_string();
    fs::write(&file, "127.0.0.1\n- 127.0.0.1:9\n").expect("a file");
    let named = format!(r#"the seed "-:7946" in {path} counts"#);
    assert_refused(&[&agent[..], &["--seed-file", &path]].concat(), &[&named]);
}

#[test]
fn octal_seeds_and_lists_that_are_one_value_get_a_warning_and_are_no_problem() {
    let lists = ["--tag", "role=api,rack=3", "--tag", "ports=80,443", "--voter", "a,b"];
    let first = Agent::start("a,b", &lists);
    let seed = first.gossip.replace("127.", "0177.");
    let second = Agent::start("c", &["--plain", "--voter", "a,b", "--seed", &seed]);
    eventually("the seed works", || second.members().len() == 2);
    let octal = format!("the seed {seed:?} has a number with a leading zero");
    for (agent, warning) in [
        (&first, r#"the tag "role" is taken to have the one value "api,rack=3""#),
        (&first, r#"the voter "a,b" is taken as one name"#),
        (&second, &octal),
    ] {
        eventually(warning, || agent.log().matches(warning).count() == 1);
        let doctor = || headcount(&["doctor", "--agent", &agent.http]).code;
        eventually("doctor finds no problem", || doctor() == Some(0));
    }
    assert!(!first.log().contains(r#"the tag "ports""#));

    for (command, warning) in [
        (&["join", &seed][..], octal.as_str()),
        (&["tag", "set", "x=1,y=2"], "one value"),
        (&["members", "--tag", "x=1,y=2"], "one value"),
    ] {
        let ended = headcount(&[command, &["--agent", &second.http]].concat());
        assert!(ended.code == Some(0) && ended.stderr.contains(warning), "{}", ended.stderr);
    }
}

#[test]
fn a_new_ticket_gets_a_warning_if_it_is_too_long_or_has_an_octal_seed() {
    let warnings = |seeds: &str| {
        let ended = headcount(&["ticket", "--new", "--seed", seeds]);
        assert!(ended.code == Some(0) && ended.stdout.starts_with("hc1_"), "{}", ended.stderr);
        ended.stderr
    };
    let many = Vec::from_iter((1..1_000).map(|port| format!("seeds.example.org:{port}")));
    assert!(warnings(&many.join(",")).contains("too long for --ticket-file"));
    assert!(warnings("0177.0.0.1").contains("octal"));
    assert_eq!(warnings(&many[..100].join(",")), "");
}
