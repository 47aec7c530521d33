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

#[cfg(all(target_os = "linux", feature = "system-tests"))]
#[test]
fn as_process_1_every_command_ends_at_a_signal_and_a_graceful_one_stays_so() {
    if !crate::paths::is_root() {
        return;
    }
    let a = Agent::start("a", &[]);
    for (line, prints, name, code) in [
        ("wait --members 5 --timeout 10m", "", "TERM", 143),
        ("events --follow", "", "TERM", 143),
        ("events --follow", "", "INT", 130),
        ("members --watch", "up", "TERM", 143),
        ("members --watch", "up", "INT", 0),
        ("sim swarm --seeds 1..100000", "", "TERM", 143),
        ("agent --name b --bind 127.0.0.1:0 --http 127.0.0.1:0 --socket off", "http=", "TERM", 0),
    ] {
        let output = tempfile::NamedTempFile::new().expect("a file");
        let mut command = Command::new("unshare");
        clear_environment(&mut command).env("HEADCOUNT_AGENT", &a.http);
        command.args(["--fork", "--kill-child", "--pid"]).arg(program()).args(line.split(' '));
        command.stdout(output.reopen().expect("a file")).stderr(Stdio::null());
        let mut container = Running(command.spawn().expect("unshare runs"));

        let read = |path: String| fs::read_to_string(path).unwrap_or_default();
        let child = || read(format!("/proc/{0}/task/{0}/children", container.id()));
        // The second thread starts after the handlers are installed.
        eventually(line, || {
            let threads = fs::read_dir(format!("/proc/{}/task", child().trim()));
            threads.is_ok_and(|threads| threads.count() > 1)
                && read(output.path().display().to_string()).contains(prints)
        });
        assert!(signal(name, child().trim().parse().expect("an id")));
        assert_eq!(container.wait(), Some(code), "{line}, {name}");
    }
}
