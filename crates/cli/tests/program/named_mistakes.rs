//! Mistakes in options that an error or a warning names.

use std::fs;

use headcount::keys::Ticket;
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
    let flags = ["--seed", "localhost:9", "--seed", "127.1:9"];
    assert_refused(&[&AGENT[..], &flags].concat(), &[r#"the seed "127.1:9" counts"#, "--plain"]);

    let file = tempfile::NamedTempFile::new().expect("a file");
    let path = file.path().display().to_string();
    fs::write(&file, "127.0.0.1\n- 127.0.0.1:9\n").expect("a file");
    let named = format!(r#"the seed "-:7946" in {path} counts"#);
    assert_refused(&[&AGENT[..], &["--seed-file", &path]].concat(), &[&named]);
}

const AGENT: [&str; 7] =
    ["agent", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--socket", "off"];

#[test]
fn an_ambiguous_address_is_refused_with_both_spellings() {
    for (address, spellings) in
        [("127.000.000.010", ["127.0.0.10", "127.0.0.8"]), ("::1:5", ["[::1]:5", "[::1:5]"])]
    {
        for flag in ["--seed", "--observe"] {
            assert_refused(&[&AGENT[..], &[flag, address]].concat(), &spellings);
        }
        assert_refused(&["agent", "--bind", address], &spellings);
        assert_refused(&["join", address], &spellings);
        assert_refused(&["members", "--agent", address], &spellings);
        assert_refused(&["ticket", "--new", "--seed", address], &spellings);
    }
    assert_refused(&[&AGENT[..], &["--advertise", "127.0.0.010"]].concat(), &["127.0.0.8"]);
}

#[test]
fn only_the_ambiguous_entry_of_a_seed_source_or_a_ticket_is_skipped() {
    let (wrong, right) = (Agent::start("wrong", &[]), Agent::start("right", &[]));
    let padded = wrong.gossip.replace("127.", "0177.");
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, format!("{padded}\n{}\n", right.gossip)).expect("a file");
    let path = file.path().display().to_string();
    let command = format!("cat {path}");
    let is_reported = |agent: &Agent| {
        headcount(&["doctor", "--agent", &agent.http]).stdout.contains(&wrong.gossip)
    };
    for (name, source) in [("a", ["--seed-file", &path]), ("b", ["--seed-command", &command])] {
        let agent = Agent::start(name, &[&source[..], &["--plain"]].concat());
        eventually("it joins", || right.members().iter().any(|(member, ..)| member == name));
        eventually("doctor names the entry", || is_reported(&agent));
    }
    assert_eq!(wrong.members().len(), 1);

    let new = headcount(&["ticket", "--new", "--seed", "127.0.0.1"]);
    let mut ticket: Ticket = new.stdout.trim().parse().unwrap();
    ticket.seeds = vec![padded];
    fs::write(&file, ticket.to_text()).expect("a file");
    let agent = Agent::start("c", &["--ticket-file", &path]);
    eventually("doctor names the ticket's seed", || is_reported(&agent));
}

#[test]
fn a_tag_that_may_be_two_is_refused_and_a_quoted_value_is_kept() {
    let (two, one) = ("role=api,rack=3", r#"'role="api,rack=3"'"#);
    assert_refused(&[&AGENT[..], &["--tag", two]].concat(), &["--tag role=api --tag rack=3", one]);
    assert_refused(&["tag", "set", two], &["role=api rack=3", one]);
    for command in [&["members"][..], &["watch"], &["owner", "key"]] {
        assert_refused(&[command, &["--tag", two]].concat(), &["--tag role=api --tag rack=3", one]);
    }

    let quoted = r#"dn="CN=a,O=b""#;
    let agent = Agent::start("a", &["--tag", quoted]);
    assert_eq!(agent.get("/v1/tags")["dn"], "CN=a,O=b");
    let selected = headcount(&["members", "--json", "--tag", quoted, "--agent", &agent.http]);
    assert!(selected.stdout.contains("CN=a,O=b"), "{}", selected.stderr);
    assert_eq!(agent.send("GET", "/v1/members?tag=dn=CN=a,O=b", "").0, 400);
}

#[test]
fn a_new_ticket_gets_a_warning_if_it_is_too_long() {
    let warnings = |seeds: &str| {
        let ended = headcount(&["ticket", "--new", "--seed", seeds]);
        assert!(ended.code == Some(0) && ended.stdout.starts_with("hc1_"), "{}", ended.stderr);
        ended.stderr
    };
    let many = Vec::from_iter((1..1_000).map(|port| format!("seeds.example.org:{port}")));
    assert!(warnings(&many.join(",")).contains("too long for --ticket-file"));
    assert_eq!(warnings(&many[..100].join(",")), "");
}

#[test]
fn a_misread_value_is_refused_with_its_corrected_form() {
    for (flag, value, corrected) in [
        ("--http-user", "all", "write any"),
        ("--http-user", "a,*", "write any"),
        ("--http-user", "ANY", "write any"),
        ("--voter", r#"["a","b"]"#, "as in a,b,c"),
        ("--tag", "role=api rack=3", "--tag role=api --tag rack=3"),
        ("--missing-ttl", "30M", "30m for minutes, or 30months"),
    ] {
        assert_refused(&[&AGENT[..], &[flag, value]].concat(), &[corrected]);
    }
}

#[test]
fn an_empty_ticket_file_is_named() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let path = file.path().display().to_string();
    for (text, cause) in [("\n", "is empty"), ("# production\n", "has only comments")] {
        fs::write(&file, text).expect("a file");
        for command in [
            &[&AGENT[..], &["--ticket-file"]].concat()[..],
            &["ticket", "--from"],
            &["members", "--node", "127.0.0.1:9", "--ticket-file"],
        ] {
            assert_refused(&[command, &[&path]].concat(), &[&path, cause]);
        }
    }
}
