//! `headcount lead` as systemd and containers run it: what kills it, and what demotes the service
//! then.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use headcount_tests::{Agent, children, eventually, program, signal_all, skip};
use tempfile::TempDir;

use crate::deploy::{check, deploy};

/// Fails without the documented variables, because the hooks run with `sh -u`.
const DEMOTE: &str = ": $HEADCOUNT_GROUP $HEADCOUNT_REASON $HEADCOUNT_TIME_LEFT_MS; echo replica | tee -a log > role";

/// A host with a service, whose role is in a file, and the commands of the unit.
struct Host {
    agent: Agent,
    folder: TempDir,
}

impl Host {
    fn start() -> Host {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path();
        let commands = path.join("cache");
        fs::create_dir(&commands).expect("a folder");
        for (name, command) in [
            ("check", "[ -z \"${HEADCOUNT_TOKEN-}\" ] || [ \"$(cat role)\" = primary ]"),
            ("fitness", "echo 1"),
            ("promote", "echo primary | tee -a log > role"),
            ("demote", DEMOTE),
            ("follow", "echo replica > role"),
            ("fence", "echo replica > role"),
        ] {
            let file = commands.join(name);
            // Guards may outlive the test.
            let text =
                format!("#!/bin/sh -u\ncd {} 2> /dev/null || exit 0\n{command}\n", path.display());
            fs::write(&file, text).expect("a file");
            fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).expect("a file");
        }
        let arbiter = path.join("arbiter").display().to_string();
        let flags = ["--period", "200ms", "--voter", "a", "--arbiter", &arbiter];
        Host { agent: Agent::start_with("a", &[], &flags), folder }
    }

    fn path(&self) -> &Path {
        self.folder.path()
    }

    fn role(&self) -> String {
        fs::read_to_string(self.path().join("role")).unwrap_or_default()
    }

    /// The unit, with the files of this host.
    fn unit(&self) -> String {
        let unit = fs::read_to_string(deploy("systemd/headcount-lead@.service")).expect("the unit");
        let unit = unit.replace("/etc/headcount", &self.path().display().to_string());
        let unit = unit.replace("%S/headcount-lead/", &format!("{}/state-", self.path().display()));
        unit.replace("/usr/local/bin/headcount", &program().display().to_string())
    }

    /// The commands of the unit under this key. `settings` are the lines of `lead.env`.
    fn commands(&self, key: &str, settings: &str) -> Vec<Command> {
        let unit = self.unit().replace("%i", "cache").replace("\\\n", " ");
        let variables = unit.lines().filter_map(|line| line.strip_prefix("Environment="));
        let variables = variables.collect::<Vec<_>>().join(" ");
        let command = |line: &str| {
            let (mut command, line) = (Command::new("sh"), line.trim_start_matches('-'));
            command.args(["-c", &format!("export {variables} {settings}; exec {line}")]);
            command.env("HEADCOUNT_AGENT", self.agent.api()).stdin(Stdio::null());
            command
        };
        unit.lines().filter_map(|line| line.strip_prefix(&format!("{key}="))).map(command).collect()
    }

    fn start_unit(&self) -> Running {
        Running::start(&mut self.commands("ExecStart", "")[0])
    }

    /// Runs what systemd runs after the main process has ended, and returns the exit codes.
    fn finish_unit(&self, settings: &str) -> Vec<i32> {
        let run =
            |mut command: Command| command.status().expect("it runs").code().expect("it exits");
        self.commands("ExecStopPost", settings).into_iter().map(run).collect()
    }
}

fn signal(name: &str, processes: &[u32]) {
    assert!(signal_all(name, processes), "{processes:?} do not all run");
}

/// A process that is told to stop when its test ends.
struct Running(Child);

impl Running {
    fn start(command: &mut Command) -> Running {
        Running(command.spawn().expect("it starts"))
    }

    fn ended(&mut self) -> Option<i32> {
        eventually("it ends", || self.0.try_wait().expect("a child").is_some());
        self.0.wait().expect("it has ended").code()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if self.0.try_wait().is_ok_and(|status| status.is_none()) {
            let id = self.0.id();
            // A child may end before its signal comes.
            signal_all("TERM", &[&[id][..], &children(id)].concat());
            let _ = self.0.wait();
        }
    }
}

#[cfg(feature = "system-tests")]
#[test]
fn systemd_accepts_the_unit_of_a_service() {
    let host = Host::start();
    let path = host.path().join("headcount-lead@cache.service");
    fs::write(&path, host.unit()).expect("a file");
    let path = path.display().to_string();
    if let Some(text) = check("systemd-analyze", &["verify", "--man=no", &path], "") {
        assert_eq!(text, "");
    }
}

#[test]
fn a_service_is_demoted_however_systemd_ends_its_unit() {
    let host = Host::start();
    for (settings, codes) in [("", [0, 0]), ("LEASE=15x", [2, 0])] {
        let mut lead = host.start_unit();
        eventually("the service leads", || host.role() == "primary\n");
        // `systemctl kill` ends all processes at once.
        signal("STOP", &[lead.0.id()]);
        let rest = children(lead.0.id());
        assert!(!rest.is_empty(), "it has a guard");
        // Kills the children first, so that the guard cannot react. A hook among them may already
        // have exited.
        signal_all("KILL", &rest);
        signal("KILL", &[lead.0.id()]);
        lead.ended();
        assert_eq!(host.role(), "primary\n", "nobody is left to demote it");
        assert_eq!(host.finish_unit(settings), codes);
        assert_eq!(host.role(), "replica\n");
    }

    let mut lead = host.start_unit();
    eventually("the service leads again", || host.role() == "primary\n");
    // `systemctl stop`.
    signal("TERM", &[lead.0.id()]);
    assert_eq!(lead.ended(), Some(0));
    assert_eq!(host.role(), "replica\n");
    let log = || fs::read_to_string(host.path().join("log")).expect("a log");
    let before = log();
    assert_eq!(host.finish_unit(""), [0, 0]);
    assert_eq!(log(), before, "nothing is left to clean up");
}

#[test]
fn invalid_settings_fail_the_start_of_the_unit() {
    let host = Host::start();
    for (settings, code) in
        [("", 0), ("LEASE=15s", 0), ("LEASE=15x", 2), ("LEASE=1ms", 2), ("COMMAND_TIMEOUT=", 2)]
    {
        let output = host.commands("ExecStartPre", settings)[0].output().expect("it runs");
        assert_eq!(output.status.code(), Some(code), "{settings}: {output:?}");
    }
    assert_eq!(host.role(), "", "no hook has run");
}

#[test]
fn doctor_reports_a_fence_hook_that_does_not_exist() {
    let host = Host::start();
    let fence = host.path().join("cache/fence");
    fs::remove_file(&fence).expect("a file");
    let _lead = host.start_unit();
    let warning = format!("--fence {}: no such executable file", fence.display());
    eventually("doctor warns", || {
        let doctor =
            Command::new(program()).args(["doctor", "--agent", &host.agent.api()]).output();
        String::from_utf8_lossy(&doctor.expect("it runs").stdout).contains(&warning)
    });
}

#[cfg(feature = "system-tests")]
#[test]
fn a_container_goes_on_when_headcount_lead_has_died() {
    let unshare = ["--pid", "--fork", "--kill-child"];
    if !Command::new("unshare").args(unshare).arg("true").status().is_ok_and(|it| it.success()) {
        return skip("root and unshare (apt install util-linux)");
    }
    let host = Host::start();
    let commands = host.path().join("cache").display().to_string();
    let mut container = Command::new("unshare");
    container.args(unshare).arg(deploy("docker/lead.sh")).args(["--group", "cache"]);
    for (option, name) in
        [("--check", "check"), ("--on-promote", "promote"), ("--on-demote", "demote")]
    {
        container.args([option, &format!("{commands}/{name}")]);
    }
    let path = std::env::var("PATH").expect("a path");
    let programs = program().parent().expect("a folder").display();
    container.env("PATH", format!("{programs}:{path}")).env("HEADCOUNT_AGENT", host.agent.api());
    let mut container = Running::start(container.stdin(Stdio::null()));
    eventually("the service leads", || host.role() == "primary\n");

    let [first] = children(container.0.id())[..] else { panic!("one process comes first") };
    let lead = children(first);
    signal("KILL", &lead);
    let log = || fs::read_to_string(host.path().join("log")).expect("the roles so far");
    eventually("it is demoted and leads again", || {
        log().starts_with("replica\nprimary\nreplica\n") && host.role() == "primary\n"
    });
    signal("TERM", &[first]);
    assert_eq!(container.ended(), Some(0));
    assert_eq!(host.role(), "replica\n");
}

#[test]
fn a_paused_service_stays_primary_while_systemd_restarts_its_unit() {
    let host = Host::start();
    let order = |order: &str| {
        let done = Command::new(program())
            .args([order, "cache"])
            .env("HEADCOUNT_AGENT", host.agent.api())
            .output();
        done.expect("it runs").status.success()
    };
    let log = || fs::read_to_string(host.path().join("log")).expect("a log");
    let lead = host.start_unit();
    eventually("the service leads", || host.role() == "primary\n");
    eventually("it is paused", || order("pause"));
    let before = log();
    drop(lead);
    assert_eq!(host.finish_unit(""), [0, 0]);
    let _lead = host.start_unit();
    eventually("it is resumed", || order("resume"));
    assert_eq!(log(), before);
}
