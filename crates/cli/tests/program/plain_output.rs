//! Output for readers that understand no escape codes: log collectors and dumb terminals.

use std::fs;

use headcount_tests::{Agent, headcount, headcount_with};
use serde_json::Value;

use crate::lead::Voter;
use crate::screen::Terminal;

const DUMB: (&str, &str) = ("TERM", "dumb");

const PRINT_RED: &str = r"printf '\033[31mred\n' >&2";
const ESCAPED_RED: &str = r"\u{1b}[31mred";

#[test]
fn an_error_at_the_start_is_one_json_line_at_any_log_level() {
    let running = Agent::start("a", &["--log-format", "json"]);
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, "log_format = 'json'\nperiod = soon\n").expect("a file");
    let config = format!("--config {}", file.path().display());
    let in_use = format!("--log-format json --bind {}", running.gossip);
    let agent = |variables: &[(&str, &str)], flags: &str| {
        let line = format!("agent --log-level off --http 127.0.0.1:0 --socket off {flags}");
        headcount_with(variables, &Vec::from_iter(line.split(' ')))
    };

    let json = [("HEADCOUNT_LOG_FORMAT", "json")];
    for (variables, flags, cause) in [
        (&[][..], in_use.as_str(), "--bind: cannot listen"),
        (&[], "--period soon --log-format=json", "--period"),
        (&[], &config, "line 2"),
        (&json, "--ticket-file /no/such/file", "--ticket-file: /... cannot be read"),
        (&[("HEADCOUNT_PERIOD", "soon")], "--log-format json", "HEADCOUNT_PERIOD"),
    ] {
        let ended = agent(variables, flags);
        assert_eq!((ended.code, ended.stderr.lines().count()), (Some(2), 1), "{}", ended.stderr);
        let line: Value = serde_json::from_str(&ended.stderr).expect("JSON");
        assert_eq!(line["level"], "ERROR");
        assert!(line["message"].to_string().contains(cause), "{line}");
    }
    assert!(agent(&json, &format!("{config} --log-format text")).stderr.starts_with("error: "));
}

#[test]
fn the_demo_sends_no_escape_codes_to_a_dumb_terminal() {
    let args = ["local", "--nodes", "2", "--fast", "--steps", "converge"];
    let (shown, _) = Terminal::run(&args, 80, 24, DUMB).finish();
    assert!(shown.contains("n2") && !shown.contains('\x1b'), "{shown:?}");
}

#[test]
fn a_dumb_terminal_gets_one_watched_table_after_the_other() {
    let agent = Agent::start("a", &[]);
    let mut terminal = Terminal::run(&["members", "--watch", "--agent", &agent.http], 80, 24, DUMB);
    let shown = terminal.read_until("1 member ");
    terminal.interrupt();
    let shown = shown + &terminal.finish().0;
    assert!(shown.contains("1 member ") && !shown.contains('\x1b'), "{shown:?}");
}

#[test]
fn lead_escapes_the_line_that_it_quotes_from_a_failed_hook() {
    let voter = Voter::start();
    voter.candidate_with(&["--check", &format!("{PRINT_RED}; exit 1")]).says(ESCAPED_RED);
}

#[test]
fn watch_escapes_the_output_that_it_copies_to_its_log() {
    let agent = Agent::start("a", &[]);
    let log = headcount(&["watch", "--once", "--agent", &agent.http, "--", "sh", "-c", PRINT_RED]);
    assert!(log.stderr.contains(ESCAPED_RED) && !log.stderr.contains('\x1b'), "{:?}", log.stderr);
}
