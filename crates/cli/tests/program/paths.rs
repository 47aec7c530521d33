//! Files at unusual paths: links of other users, devices, mounts and closed folders.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown, symlink};
use std::path::Path;
use std::process::Command;

use headcount_tests::{Agent, Running, assert_refused, eventually, headcount, program, skip};
use tempfile::TempDir;

use crate::lead::Voter;

const USER: u32 = 65534;
const AGENT: &str = "agent --bind 127.0.0.1:0 --http 127.0.0.1:0 --socket off";

pub(crate) fn is_root() -> bool {
    let is_root = rustix::process::geteuid().is_root();
    if !is_root {
        skip("root");
    }
    is_root
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn lead(agent: &Agent) -> String {
    format!("lead --agent {} --group paths --on-promote true --on-demote true --state", agent.http)
}

fn watch(agent: &Agent) -> String {
    format!("watch --agent {} --once --template hosts --write", agent.http)
}

/// A link of [`USER`] and its absent target, whose folder has this owner, group and mode.
fn foreign_link(owner: u32, group: u32, mode: u32) -> (TempDir, String, String) {
    let root = tempfile::tempdir().expect("root may do this");
    let [link, folder, target] =
        ["link", "folder", "folder/file"].map(|name| root.path().join(name).display().to_string());
    fs::create_dir(&folder).expect("root may do this");
    lchown(&folder, Some(owner), Some(group)).expect("root may do this");
    fs::set_permissions(&folder, PermissionsExt::from_mode(mode)).expect("root may do this");
    symlink(&target, &link).expect("root may do this");
    lchown(&link, Some(USER), Some(USER)).expect("root may do this");
    (root, link, target)
}

#[test]
fn root_refuses_a_link_of_another_user_also_behind_its_own_link() {
    if !is_root() {
        return;
    }
    let voter = Voter::start();
    let (_root, link, target) = foreign_link(0, 0, 0o755);
    let own = format!("{link}-own");
    symlink(&link, &own).unwrap();

    let [state, history, arbiter] =
        ["state", "history", "name a --voter a --arbiter"].map(|flag| format!("{AGENT} --{flag}"));
    let report = format!("report --agent {} --html", voter.agent.http);
    for command in [watch(&voter.agent), lead(&voter.agent), state, history, arbiter, report] {
        for path in [&link, &own] {
            assert_refused(
                &words(&format!("{command} {path}")),
                &[&format!("pass {target} instead")],
            );
            assert!(!Path::new(&target).exists(), "{command}");
        }
    }
}

#[test]
fn root_refuses_a_link_in_place_of_the_log_of_a_voter() {
    if !is_root() {
        return;
    }
    let (root, link, target) = foreign_link(0, 0, 0o755);
    fs::rename(link, root.path().join("arbiter.redb")).unwrap();
    let line = format!("{AGENT} --name a --voter a --arbiter {}", root.path().display());
    assert_refused(&words(&line), &["root does not follow"]);
    assert!(!Path::new(&target).exists());
}

#[test]
fn a_report_can_be_written_to_a_pipe() {
    let agent = Agent::join("a", &[]);
    let report = headcount(&["report", "--agent", &agent.http, "--html", "/dev/stdout"]);
    assert!(report.stdout.contains("</html>"), "{}", report.stderr);
}

#[test]
fn root_follows_a_link_only_if_its_owner_could_replace_the_target() {
    if !is_root() {
        return;
    }
    let agent = Agent::join("a", &[]);
    for (owner, group, mode, is_followed) in [
        (USER, 0, 0o1700, true),
        (0, USER, 0o770, true),
        (0, 0, 0o777, true),
        (0, 0, 0o775, false),
        (0, USER, 0o757, false),
        (0, 0, 0o1777, false),
    ] {
        let (_root, link, target) = foreign_link(owner, group, mode);
        let said = headcount(&words(&format!("{} {link}", watch(&agent)))).stderr;
        assert_eq!(Path::new(&target).exists(), is_followed, "{owner}:{group} {mode:o} {said}");
    }
}

#[test]
fn a_target_keeps_the_owner_that_its_link_needs_at_the_next_start() {
    if !is_root() {
        return;
    }
    for flag in ["--state", "--history"] {
        let (_root, link, target) = foreign_link(0, 0, 0o755);
        fs::write(&target, "").unwrap();
        lchown(&target, Some(USER), None).unwrap();
        let agent = Agent::start("a", &[flag, &link]);
        let _peer = Agent::join("b", &[&agent.gossip]);
        eventually("it is written", || fs::metadata(&target).unwrap().len() > 0);
        assert_eq!(fs::metadata(&target).unwrap().uid(), USER, "{flag}");
    }

    let voter = Voter::start();
    let (_root, link, target) = foreign_link(0, 0, 0o755);
    fs::write(&target, "").unwrap();
    lchown(&target, Some(USER), None).unwrap();
    let _lead = Running(
        Command::new(program()).args(words(&lead(&voter.agent))).arg(link).spawn().unwrap(),
    );
    eventually("it is written", || fs::metadata(&target).unwrap().len() > 0);
    assert_eq!(fs::metadata(&target).unwrap().uid(), USER, "lead");
}

#[test]
fn lead_refuses_a_pipe_and_a_large_file() {
    let voter = Voter::start();
    voter.write("large", &" ".repeat(1 << 20));
    assert!(Command::new("mkfifo").arg(voter.path() + "/pipe").status().unwrap().success());
    for (name, hint) in [("pipe", "not a regular file"), ("large", "has not written this")] {
        let line = format!("{} {}/{name}", lead(&voter.agent), voter.path());
        assert_refused(&words(&line), &[hint]);
    }
}

#[test]
fn relative_files_are_written_below_a_closed_folder() {
    if !is_root() {
        return;
    }
    let voter = Voter::start();
    let (_root, _, folder) = foreign_link(USER, USER, 0o700);
    fs::create_dir(&folder).unwrap();
    for (line, file) in [(lead(&voter.agent), "lead"), (format!("{AGENT} --history"), "history")] {
        let mut command = Command::new("setpriv");
        command.args(["--bounding-set", "-dac_override,-dac_read_search"]).arg(program());
        let _running =
            Running(command.args(words(&line)).arg(file).current_dir(&folder).spawn().unwrap());
        eventually(file, || Path::new(&folder).join(file).metadata().is_ok_and(|it| it.len() > 0));
    }
}

#[test]
fn the_remedy_for_a_mounted_file_is_to_mount_its_folder() {
    if !Command::new("unshare").args(["--mount", "true"]).status().is_ok_and(|it| it.success()) {
        return skip("root and unshare (apt install util-linux)");
    }
    let voter = Voter::start();
    let [state, history] = ["state", "history"].map(|flag| format!("{AGENT} --{flag}"));
    for (line, file) in [(history, "history"), (state, "state"), (lead(&voter.agent), "lead")] {
        let script = r#"touch $0 && mount --bind $0 $0 && exec "$@" $0 > $0.log 2>&1"#;
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", script, file]).arg(program()).args(words(&line));
        let _running = Running(command.current_dir(voter.path()).spawn().unwrap());
        eventually(file, || voter.written(&format!("{file}.log")).contains("mount its folder"));
    }
}
