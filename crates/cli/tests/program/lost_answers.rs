//! `headcount serve` when its agent ends during a call.

use std::fs;

use headcount_tests::{Agent, eventually, headcount, spawn};

#[test]
fn a_handler_reports_a_lost_answer_and_serves_the_restarted_agent() {
    let folder = tempfile::tempdir().expect("a folder");
    let [socket, hold] = ["socket", "hold"].map(|name| folder.path().join(name));
    let start = || Agent::start("a", &["--socket", socket.to_str().expect("text")]);
    let at = format!("--agent=unix:{}", socket.display());
    let agent = start();

    // The command answers once the file that it creates in its first run is empty or gone.
    let script = r#"[ -e "$0" ] || echo >"$0"; while [ -s "$0" ]; do sleep 0.05; done; echo done"#;
    let command = ["sh", "-c", script, hold.to_str().expect("text")];
    let mut handler =
        spawn(&[], &[&["serve", "work", &at, "--allow-plain", "--"], &command[..]].concat());
    handler.says("serving");
    let _call = spawn(&[], &["call", "work", &at, "--timeout", "1m"]);
    eventually("the command runs", || fs::read(&hold).is_ok_and(|text| !text.is_empty()));

    agent.kill();
    fs::write(&hold, "").expect("written");
    handler.says("the answer to a is lost: ");

    let _agent = start();
    eventually("it answers again", || headcount(&["call", "work", &at]).stdout.contains("a: done"));
}
