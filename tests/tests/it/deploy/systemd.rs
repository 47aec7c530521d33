use std::fs;

use headcount_tests::{Agent, program, request};

use crate::deploy::{check, deploy};

const INSTALLED: &str = "/usr/local/bin/headcount";

#[cfg(feature = "system-tests")]
#[test]
fn systemd_accepts_the_unit() {
    verify("headcount.service");
}

#[cfg(feature = "system-tests")]
#[test]
fn systemd_accepts_the_unit_of_the_watcher() {
    verify("headcount-watch@.service");
}

fn verify(name: &str) {
    let unit = fs::read_to_string(deploy("systemd").join(name)).expect("the unit");
    assert!(unit.contains(INSTALLED));
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join(name);
    // systemd-analyze wants the program to exist.
    let program = program().display().to_string();
    fs::write(&path, unit.replace(INSTALLED, &program)).expect("a file");
    let path = path.display().to_string();
    if let Some(text) = check("systemd-analyze", &["verify", "--man=no", &path], "") {
        assert_eq!(text, "");
    }
}

#[test]
fn an_agent_starts_with_the_file_of_the_unit() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = fs::read_to_string(deploy("systemd/agent.toml")).expect("the agent's options");
    let state = folder.path().display().to_string();
    let mut file = file.replace("/var/lib/headcount", &state).replace("[::]:7948", "127.0.0.1:0");
    // The settings in comments are valid, too.
    for (comment, setting) in [
        ("# advertise = \"10.0.0.5\"", "advertise = \"127.0.0.1\""),
        ("# zone", "zone"),
        ("# tag", "tag"),
    ] {
        assert!(file.contains(comment));
        file = file.replace(comment, setting);
    }
    let path = folder.path().join("agent.toml");
    fs::write(&path, file).expect("a file");
    let path = path.display().to_string();
    let agent = Agent::start_with("a", &[], &["--config", &path]);
    assert_eq!(request(&agent.api(), "GET", "/readyz", "").0, 200);
    let view = agent.get("/v1/view");
    assert_eq!(view["members"][0]["tags"]["role"], "api", "{view}");
    assert!(folder.path().join("history").exists());
}
