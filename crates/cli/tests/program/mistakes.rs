//! Plausible mistakes of an operator, and unusual names. Nothing is lost, and no status looks
//! better than it is.

use std::fs;
use std::net::UdpSocket;

use headcount_tests::{Agent, assert_refused, eventually, headcount, headcount_with, request};

use crate::doctor::problem;

const AGENT: [&str; 5] = ["agent", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"];

#[test]
fn another_file_at_the_path_of_the_state_file_is_refused_and_kept() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = format!("{}/file", folder.path().display());
    let agent = [&AGENT[..], &["--state", &path]].concat();
    for text in ["hc1_AAAA\n", "4711\n", r#"{"version": 1, "services": []}"#] {
        fs::write(&path, text).expect("a file");
        assert_refused(&agent, &["error: --state: ", "not a state file"]);
        assert_eq!(fs::read_to_string(&path).expect("a file"), text);
    }
    fs::File::create(&path).and_then(|file| file.set_len(1 << 32)).expect("a sparse file");
    assert_refused(&agent, &["error: --state: ", "not a state file"]);
    for damaged in ["", "\0\0\0", r#"{"version":1,"cluster":"headcount","name":"a","gener"#] {
        fs::write(&path, damaged).expect("a file");
        Agent::start("a", &["--state", &path, "--cluster", "headcount"]);
    }
}

#[test]
fn another_file_at_the_path_of_the_history_file_is_reported_and_neither_changed_nor_copied() {
    let late_head = "text\n".repeat(30_000) + r#"{"line":"head","version":1,"cluster":"c"}"#;
    let (late_text, image) = ("\0".repeat(200_000) + "text", "\0".repeat(17 << 20));
    for text in ["hc1_AAAA\n", "4711", "{\"line\":\"of a log\"}\n", &late_head, &late_text, &image]
    {
        let folder = tempfile::tempdir().expect("a folder");
        let path = format!("{}/file", folder.path().display());
        fs::write(&path, text).expect("a file");
        let mut agent = Agent::start("a", &["--history", &path]);
        assert_eq!(fs::read_dir(&folder).expect("a folder").count(), 1);
        assert!(problem(&agent, "history_file").contains("is not a history file"));
        agent.signal("TERM");
        assert_eq!(agent.process.wait(), Some(0));
        assert_eq!(fs::read_to_string(&path).expect("a file"), text);
    }
}

#[test]
fn an_agent_that_has_not_joined_calls_no_key_safe_to_remove() {
    let keys = headcount(&["keygen"]).stdout + "plain";
    let silent = UdpSocket::bind("127.0.0.1:0").expect("a port");
    let seed = silent.local_addr().expect("bound").to_string();
    let agent = Agent::start_with_variables(&[("HEADCOUNT_KEYS", &keys)], "a", &["--seed", &seed]);
    let text = headcount(&["keys", "--agent", &agent.http]);
    assert!(text.code == Some(1) && text.stdout.starts_with("NOT JOINED"), "{}", text.stdout);
    let json = headcount(&["keys", "--json", "--agent", &agent.http]);
    assert!(json.code == Some(1) && !json.stdout.contains("true"), "{}", json.stdout);
}

#[test]
fn a_detection_time_that_the_cluster_overrides_is_a_problem_until_it_is_set() {
    let a = Agent::start("a", &["--detection-time", "2s"]);
    let b = Agent::start("b", &["--detection-time", "3s", "--seed", &a.gossip]);
    let text = problem(&b, "setting_ignored");
    for hint in ["uses --detection-time 2s", "`headcount set --detection-time 3s`"] {
        assert!(text.contains(hint), "{text}");
    }
    let doctor = |agent: &Agent| headcount(&["doctor", "--json", "--agent", &agent.http]).stdout;
    assert!(!doctor(&a).contains("setting_ignored"));
    assert_eq!(headcount(&["set", "--detection-time", "3s", "--agent", &a.http]).code, Some(0));
    eventually("it is solved", || !doctor(&b).contains("setting_ignored"));
}

#[test]
fn a_first_agent_that_adopts_other_settings_after_its_restart_reports_that() {
    let mut a = Agent::start("a", &["--detection-time", "2s"]);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    eventually("b has joined", || b.get("/v1/parameters")["detection_time_s"] == 2.0);
    assert_eq!(headcount(&["set", "--detection-time", "1s", "--agent", &b.http]).code, Some(0));
    eventually("an established cluster", || {
        headcount(&["explain", "b", "--json", "--agent", &b.http]).json()["uptime_s"].as_u64()
            > Some(5)
    });
    a.signal("KILL");
    a.process.wait();
    let a = Agent::start("a", &["--detection-time", "3s", "--bind", &a.gossip]);
    assert!(problem(&a, "setting_ignored").contains("uses --detection-time 1s"));
}

#[test]
fn a_name_is_quoted_in_commands_and_never_taken_for_a_remedy() {
    let agent = Agent::start("a", &[]);
    let session = "/v1/sessions/it's;%20x";
    let (_, answer) = agent.request("GET", "/v1/members/it's;%20x", "");
    assert!(answer.contains(r#""message":"no member is called it's; x""#), "{answer}");
    let is = |status: &str| agent.members().iter().any(|it| it.0 == "it's; x" && it.1 == status);
    eventually("the session has joined", || {
        agent.send("PUT", session, r#"{"ttl": "1s"}"#).0 < 300 && is("alive")
    });
    eventually("the session has expired", || is("failed"));
    let run = |command: &str| {
        let text = headcount(&[command, "--agent", &agent.http]).stdout;
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    };
    eventually("doctor names the member", || run("doctor").contains("it's; x has been down"));
    assert!(
        run("doctor").contains(r"`headcount forget 'it'\''s; x' --agent "),
        "{}",
        run("doctor")
    );
    assert!(run("members").contains(r"headcount explain 'it'\''s; x'"), "{}", run("members"));
}

#[test]
fn terminal_escapes_and_long_lines_are_not_echoed() {
    let agent = Agent::start("a", &["--cluster", "x\x1b[2J"]);
    eventually("it logs", || agent.log().contains("cluster=x"));
    let members = headcount(&["members", "--agent", &agent.http]).stdout;
    assert!(!agent.log().contains('\x1b') && !members.contains('\x1b'), "{members:?}");

    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, format!("period = \"{}\"", "x".repeat(400_000))).expect("a file");
    let error = headcount(&["agent", "--config", &file.path().display().to_string()]).stderr;
    assert!(error.len() < 2_000 && error.contains("200ms"), "{} bytes", error.len());
}

#[test]
fn the_url_of_an_agent_and_a_byte_order_mark_are_accepted() {
    let agent = Agent::start("a", &[]);
    let url = format!("http://{}/", agent.http);
    assert!(headcount(&["members", "--agent", &url]).stdout.contains("1 member"));
    assert_eq!(agent.send("PUT", "/v1/tags", "\u{feff}{\"role\": \"api\"}").0, 200);
}

#[test]
fn the_error_for_a_tombstone_ttl_names_that_option_and_its_range() {
    for ttl in ["1ms", "2d"] {
        let agent = [&AGENT[..], &["--tombstone-ttl", ttl]].concat();
        assert_refused(&agent, &["error: --tombstone-ttl: ", "1s to 86400s"]);
    }
}

#[test]
fn version_and_status_suggest_the_commands_that_were_meant() {
    for (typed, meant) in [("version", "`headcount --version`"), ("status", "`headcount health`")] {
        assert_refused(&[typed], &[meant]);
        assert!(!headcount(&[typed]).stderr.contains("similar"));
    }
}

#[test]
fn a_suggested_command_reaches_the_same_agent() {
    let agent = Agent::start("a", &[]);
    let said = headcount(&["drain", "--agent", &agent.http]).stdout;
    assert!(said.contains(&format!("`headcount undrain --agent {}`", agent.http)), "{said}");
    let said = headcount_with(&[("HEADCOUNT_AGENT", &agent.http)], &["drain"]).stdout;
    assert!(said.contains("`headcount undrain`"), "{said}");
}

#[test]
fn neither_join_nor_an_http_error_quotes_a_misplaced_ticket() {
    let ticket = headcount(&["ticket", "--new", "--seed", "127.0.0.1:9"]).stdout;
    let (agent, ticket) = (Agent::start("a", &[]), ticket.trim());
    let joined = headcount(&["join", ticket, "--agent", &agent.http]);
    let (_, refusal) = request(&agent.http, "GET", &format!("/v1/members/{ticket}"), "");
    for text in [joined.stdout + &joined.stderr, refusal] {
        assert!(text.contains("[secret]") && !text.contains(&ticket[10..30]), "{text}");
    }
}

#[test]
fn a_voter_with_an_unusable_directory_never_starts_its_node() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let flags =
        "agent --name v --voter v --bind 127.0.0.1:0 --http 127.0.0.1:0 --log-level info --arbiter";
    let ended =
        headcount_tests::headcount(&Vec::from_iter(flags.split(' ').chain(file.path().to_str())));
    assert_eq!(ended.code, Some(2));
    assert!(
        ended.stderr.contains("arbiter.redb") && !ended.stderr.contains("has started"),
        "{}",
        ended.stderr
    );
}

#[test]
fn a_seed_that_is_only_a_number_is_refused_unless_there_is_another() {
    let alone = [&AGENT[..], &["--seed", "7001"]].concat();
    assert_refused(&alone, &["only a number", "127.0.0.1:7001"]);

    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--seed", "7001", "--seed", &a.gossip]);
    assert!(problem(&b, "seed_unresolved").contains("127.0.0.1:7001"));

    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, &a.gossip).unwrap();
    let c = Agent::start("c", &["--seed", "7001", "--seed-file", file.path().to_str().unwrap()]);
    eventually("c has joined", || c.members().len() == 3);
}
