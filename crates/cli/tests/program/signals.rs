//! Which signals stop a command, together with the commands that it runs.

use std::fs;
use std::process::{Command, Stdio};

use headcount_tests::{Agent, Running, clear_environment, eventually, program, runs, signal};

#[test]
fn sigquit_makes_an_agent_leave() {
    let mut a = Agent::start("a", &[]);
    a.signal("QUIT");
    assert_eq!(a.wait().code(), Some(0));
    assert!(a.log().contains("SIGQUIT: this member leaves"), "{}", a.log());
}

#[cfg(target_os = "linux")]
#[test]
fn sigquit_and_sighup_end_a_command_with_its_child_unless_sighup_was_ignored() {
    let a = Agent::start("a", &[]);
    for (disposition, signals, reason) in [
        ("--default-signal=HUP", &["QUIT"][..], "SIGQUIT"),
        ("--default-signal=HUP", &["HUP"], "SIGHUP"),
        ("--ignore-signal=HUP", &["HUP", "HUP", "TERM"], "SIGTERM"),
    ] {
        let folder = tempfile::tempdir().expect("a folder");
        let read = |name: &str| fs::read_to_string(folder.path().join(name)).unwrap_or_default();
        let mut command = Command::new("env");
        clear_environment(&mut command).arg(disposition).arg(program()).current_dir(&folder);
        command.args(["watch", "--once", "--agent", &a.http, "--command-timeout", "10m", "--"]);
        command.args(["sh", "-c", "echo $$ >child; exec sleep 600"]).stdin(Stdio::null());
        command.stderr(fs::File::create(folder.path().join("log")).expect("a file"));
        let mut watch = Running(command.spawn().expect("the program is built"));
        eventually("the child runs", || read("child").ends_with('\n'));

        signals.iter().for_each(|name| assert!(signal(name, watch.id())));
        assert_eq!(watch.wait(), Some(1));
        assert!(read("log").contains(&format!("{reason}: stopping")), "{}", read("log"));
        eventually("the child ends", || !runs(read("child").trim().parse().expect("an id")));
    }
}
