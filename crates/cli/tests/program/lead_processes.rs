//! The processes of `headcount lead`: the program, its guard, and others that want the same
//! service.

use std::fs::{create_dir, remove_file};
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::Stdio;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, SystemTime};

use headcount_tests::{Agent, Running, assert_refused, eventually, signal, spawn};
#[cfg(target_os = "linux")]
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

use crate::lead::Voter;

/// The guard of a `headcount lead`.
#[cfg(target_os = "linux")]
fn guard(program: &Running) -> Option<u32> {
    headcount_tests::children(program.id()).first().copied()
}

fn leads(voter: &Voter) -> u64 {
    eventually("it leads", || voter.written("log").contains("promoted"));
    voter.leader()
}

#[cfg(target_os = "linux")]
#[test]
fn the_guard_demotes_the_service_of_a_killed_program() {
    let voter = Voter::start();
    let mut candidate = voter.candidate();
    leads(&voter);
    // As systemd does with all processes of a unit.
    let guard = guard(&candidate).expect("it has a guard");
    ["TERM", "QUIT", "USR1", "USR2"].iter().for_each(|name| assert!(signal(name, guard)));
    candidate.kill();
    eventually("the guard demotes it", || voter.written("log").ends_with("\ndemoted\n"));
    eventually("the guard gives the seat back", || voter.token().is_none());
}

#[cfg(target_os = "linux")]
#[test]
fn a_killed_guard_is_replaced_and_its_service_stays_the_leader() {
    assert_stays_leader_after("KILL");
}

#[cfg(target_os = "linux")]
#[test]
fn a_stalled_guard_is_replaced_and_its_service_stays_the_leader() {
    assert_stays_leader_after("STOP");
}

#[cfg(target_os = "linux")]
fn assert_stays_leader_after(signal_to_guard: &str) {
    let voter = Voter::start();
    let check = "echo checked $HEADCOUNT_TOKEN >> checks";
    let candidate = voter.candidate_with(&["--check", check]);
    let token = leads(&voter);
    let log = voter.written("log");
    eventually("the promotion is over", || voter.written("checks").contains(&token.to_string()));
    let killed = guard(&candidate).expect("it has a guard");
    assert!(signal(signal_to_guard, killed));
    eventually("it has another guard", || guard(&candidate).is_some_and(|id| id != killed));
    // There are four checks per lease. Without renewals, the lease would expire during this wait.
    let checks = || voter.written("checks").matches(&format!("checked {token}\n")).count();
    let until = checks() + 12;
    eventually("it is checked for three leases", || checks() >= until);
    assert_eq!(voter.token(), Some(token));
    assert_eq!(voter.written("log"), log);
}

#[cfg(target_os = "linux")]
#[test]
fn a_program_that_stops_while_its_guard_is_stalled_demotes_the_service() {
    let voter = Voter::start();
    let mut candidate = voter.candidate();
    leads(&voter);
    assert!(signal("STOP", guard(&candidate).expect("it has a guard")));
    assert!(signal("TERM", candidate.id()));
    candidate.says("the watchdog is stalled");
    eventually("it is demoted", || voter.written("log").ends_with("\ndemoted\n"));
}

/// Kills the guard of a program that has no file descriptors left for another guard. Returns the
/// program's earlier limit.
#[cfg(target_os = "linux")]
fn kill_irreplaceable_guard(program: &mut Running) -> Rlimit {
    let killed = guard(program).expect("it has a guard");
    let exhausted = Rlimit { current: Some(0), ..getrlimit(Resource::Nofile) };
    let limit = prlimit(Some(Pid::from_child(&program.0)), Resource::Nofile, exhausted);
    assert!(signal("KILL", killed));
    program.says("cannot start the watchdog");
    limit.expect("it runs")
}

#[cfg(target_os = "linux")]
#[test]
fn a_guard_that_cannot_start_is_tried_again() {
    let voter = Voter::start();
    let mut candidate = voter.candidate();
    leads(&voter);
    let limit = kill_irreplaceable_guard(&mut candidate);
    voter.write("sick", "");
    prlimit(Some(Pid::from_child(&candidate.0)), Resource::Nofile, limit).expect("it runs");
    eventually("it is demoted", || voter.written("log").ends_with("\ndemoted\n"));
}

#[cfg(all(target_os = "linux", feature = "system-tests"))]
#[test]
fn a_stop_fails_if_no_guard_can_start_to_demote_the_service() {
    let voter = Voter::start();
    let mut candidate = voter.candidate_with(&["--command-timeout", "3s"]);
    leads(&voter);
    kill_irreplaceable_guard(&mut candidate);
    assert!(signal("TERM", candidate.id()));
    candidate.says("no watchdog can demote the service");
    assert_eq!(candidate.wait(), Some(1));
}

#[test]
fn a_second_program_for_one_service_ends_before_it_runs_a_command() {
    let voter = Voter::start();
    let _candidate = voter.candidate();
    let token = leads(&voter);
    let log = voter.written("log");
    let mut second = voter.candidate();
    second.says("another `headcount lead` has this group at this agent");
    assert_eq!(second.wait(), Some(2));
    assert_eq!((voter.written("log"), voter.token()), (log, Some(token)));
}

#[test]
fn the_next_program_waits_for_the_guard_of_a_killed_one() {
    let voter = Voter::start();
    let demote = "echo begins >> log; while test -e slow; do sleep 0.1; done; echo ends >> log";
    let options =
        ["--on-promote", "echo promoted >> log", "--on-demote", demote, "--command-timeout", "1m"];
    let mut candidate = voter.candidate_with(&options);
    leads(&voter);
    voter.write("slow", "");
    candidate.kill();
    eventually("the guard demotes it", || voter.written("log").ends_with("promoted\nbegins\n"));
    let mut next = voter.candidate_with(&options);
    next.says("waits for the watchdog of an earlier `headcount lead`");
    remove_file(format!("{}/slow", voter.path())).expect("a file");
    eventually("it leads", || voter.written("log").matches("promoted").count() == 2);
    let one_after_the_other = "begins\nends\npromoted\nbegins\nends\nbegins\nends\npromoted\n";
    assert_eq!(voter.written("log"), one_after_the_other);
}

/// A standard error that blocks every write, as long as the returned reader is open.
fn full_log() -> (Stdio, UnixStream) {
    let (mut writer, reader) = UnixStream::pair().expect("a socket");
    writer.set_nonblocking(true).expect("a socket");
    while writer.write(&[0; 1]).is_ok() {}
    writer.set_nonblocking(false).expect("a socket");
    (OwnedFd::from(writer).into(), reader)
}

#[test]
fn a_full_log_delays_neither_fencing_nor_the_exit() {
    let (voter, (log, _reader)) = (Voter::start(), full_log());
    let options = [
        ["--on-promote", "touch promoted; echo promoted >> log"],
        ["--on-demote", "test ! -e promoted"],
        ["--fence", "rm promoted; echo fenced >> log"],
    ];
    let mut candidate = voter.candidate_logging_to(log, options.as_flattened());
    leads(&voter);
    assert!(signal("TERM", candidate.id()));
    eventually("it is fenced", || voter.written("log").ends_with("fenced\n"));
    assert_eq!(candidate.wait(), Some(0));
}

#[cfg(target_os = "linux")]
#[test]
fn a_full_log_does_not_delay_the_replacement_of_a_stalled_guard() {
    let (voter, (log, _reader)) = (Voter::start(), full_log());
    let candidate = voter.candidate_logging_to(log, &[]);
    leads(&voter);
    assert!(signal("STOP", guard(&candidate).expect("it has a guard")));
    voter.write("sick", "");
    eventually("it is demoted", || voter.written("log").ends_with("\ndemoted\n"));
}

#[cfg(target_os = "linux")]
#[test]
fn a_state_file_that_cannot_be_written_does_not_prevent_a_demotion() {
    let voter = Voter::start();
    let state = format!("{}/state", voter.path());
    let candidate = voter.candidate_with(&["--state", &state]);
    leads(&voter);
    create_dir(format!("{state}.new")).expect("a folder in the place of the temporary file");
    assert!(signal("STOP", guard(&candidate).expect("it has a guard")));
    voter.write("sick", "");
    eventually("it is demoted", || voter.written("log").ends_with("\ndemoted\n"));
}

#[cfg(target_os = "linux")]
#[test]
fn an_unusable_state_file_is_refused_only_after_the_demotion() {
    // Without a successor, `lead` replaces its guard.
    for successor in [None, Some(&["--cleanup"][..]), Some(&[])] {
        let voter = Voter::start();
        let state = format!("{}/state", voter.path());
        let mut program = voter.candidate_with(&["--state", &state]);
        leads(&voter);
        eventually("the file is written", || voter.written("state") == "active\n");
        voter.write("state", "damaged");

        let first_guard = guard(&program).expect("it has a guard");
        if successor.is_some() {
            assert!(signal("STOP", program.id()));
        }
        assert!(signal("KILL", first_guard));
        if let Some(options) = successor {
            program.kill();
            program = voter.candidate_with(&[&["--state", &state], options].concat());
        }

        // This line comes before the demotion.
        program.says("g: state ");
        assert_eq!(program.wait(), Some(2), "{successor:?}");
        assert!(voter.written("log").ends_with("\ndemoted\n"), "{successor:?}");
        assert_eq!(voter.written("state"), "damaged");
    }
}

#[test]
fn a_second_program_is_refused_however_it_spells_the_address_of_the_agent() {
    let voter = Voter::start();
    let _candidate = voter.candidate();
    leads(&voter);
    let address = &voter.agent.http;
    let others = [("127.0.0.1", "localhost"), ("127.0.0.1", "LocalHost"), (":", ":0")];
    for other in others.map(|(from, to)| address.replace(from, to)) {
        assert_refused(&["lead", "--group=g", "--agent", &other], &["another `headcount lead`"]);
    }
}

#[test]
fn a_second_program_at_the_port_is_refused_beside_one_at_the_socket_even_without_the_agent() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().display();
    let agent = Agent::start("a", &["--socket", &format!("{path}/socket")]);
    let lead = |address: &str, file: &str| {
        let hook = format!("--on-demote=touch {path}/{file} || true");
        spawn(&[], &["lead", "--group=g", "--lease=1m", "--agent", address, &hook])
    };
    let _first = lead(&format!("unix:{path}/socket"), "first");
    eventually("the first has begun", || folder.path().join("first").exists());
    let port = agent.http.clone();
    assert_eq!(lead(&port, "second").wait(), Some(2));
    agent.kill();
    assert_eq!(lead(&port, "second").wait(), Some(2));
    assert!(!folder.path().join("second").exists());
}

#[cfg(target_os = "linux")]
#[test]
fn the_stalled_guard_of_a_killed_program_is_killed_and_its_service_demoted() {
    // A cleanup never follows, so its follow timeout does not matter.
    for options in [&[][..], &["--cleanup", "--on-follow", "true", "--follow-timeout", "0s"]] {
        let voter = Voter::start();
        let mut candidate = voter.candidate();
        leads(&voter);
        let stalled = guard(&candidate).expect("it has a guard");
        // The kernel would continue a stopped process whose process group becomes orphaned.
        let mut anchor = std::process::Command::new("sleep");
        let _anchor = Running(
            anchor.arg("600").process_group(stalled.cast_signed()).spawn().expect("sleep runs"),
        );
        assert!(signal("STOP", stalled));
        candidate.kill();
        voter.write("log", "");
        let _next = voter.candidate_with(options);
        eventually("the service is demoted", || voter.written("log").starts_with("demoted\n"));
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_holder_of_the_lock_that_is_no_guard_is_reported_and_not_killed() {
    let voter = Voter::start();
    let [path, ..] = headcount_tests::lead_files(&voter.agent.http);
    let mut lock = std::fs::File::create(path).expect("a file");
    lock.lock().and_then(|()| lock.write_all(b"1 1 1 1 1 1")).expect("the record of a primary");
    let mut candidate = voter.candidate();
    candidate.says("TWO PRIMARIES are possible");
    let is_reported = || voter.agent.get("/v1/health").to_string().contains("cannot be ended");
    eventually("doctor warns", is_reported);
    drop(lock);
    leads(&voter);
    eventually("the warning ends", || !is_reported());
}

#[cfg(target_os = "linux")]
#[test]
fn a_stop_during_a_takeover_fails_while_the_service_may_be_a_primary() {
    for (record, code) in [("1 1 1 1 1 1", 1), ("", 0)] {
        let voter = Voter::start();
        let [path, ..] = headcount_tests::lead_files(&voter.agent.http);
        let mut lock = std::fs::File::create(path).expect("a file");
        lock.lock().and_then(|()| lock.write_all(record.as_bytes())).expect("a record");
        let mut candidate = voter.candidate();
        candidate.says("waits for the watchdog");
        assert!(signal("TERM", candidate.id()));
        assert_eq!(candidate.wait(), Some(code), "{record:?}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_stop_does_not_wait_for_an_earlier_guard_that_runs() {
    let voter = Voter::start();
    let [path, ..] = headcount_tests::lead_files(&voter.agent.http);
    let mut lock = std::fs::File::create(path).expect("a file");
    lock.lock().and_then(|()| lock.write_all(b"1 1 1 1 1 1")).expect("the record of a primary");
    let (_running, ended) = mpsc::channel::<()>();
    std::thread::spawn(move || {
        while ended.recv_timeout(Duration::from_millis(5)) == Err(RecvTimeoutError::Timeout) {
            lock.set_modified(SystemTime::now()).expect("the guard shows that it runs");
        }
    });
    let mut candidate = voter.candidate();
    candidate.says("waits for the watchdog");
    assert!(signal("TERM", candidate.id()));
    assert_eq!(candidate.wait(), Some(0));
}

#[cfg(target_os = "linux")]
#[test]
fn removed_lock_files_are_locked_again() {
    let voter = Voter::start();
    let candidate = voter.candidate();
    let token = leads(&voter);
    let log = voter.written("log");

    let [commands, ..] = headcount_tests::lead_files(&voter.agent.http);
    let open = std::fs::read_dir(format!("/proc/{}/fd", candidate.id())).expect("it runs");
    let open = open.flatten().filter_map(|link| link.path().read_link().ok());
    let mut files: std::collections::BTreeSet<_> =
        open.filter(|it| it.starts_with("/dev/shm")).collect();
    files.insert(commands.into());
    for file in &files {
        remove_file(file).expect("a file");
    }

    eventually("the files are back", || files.iter().all(|file| file.exists()));
    assert_eq!(voter.candidate().wait(), Some(2));
    assert_eq!((voter.written("log"), voter.token()), (log, Some(token)));
}

#[cfg(target_os = "linux")]
#[test]
fn a_stalled_guard_is_replaced_while_its_lock_file_cannot_be_written() {
    let voter = Voter::start();
    let [path, ..] = headcount_tests::lead_files(&voter.agent.http);
    let candidate = voter.candidate_with(&["--check", "echo $HEADCOUNT_TOKEN >> checks"]);
    let token = leads(&voter);
    let checks = || voter.written("checks").matches(&token.to_string()).count();
    eventually("the promotion is over", || checks() > 0);
    let log = voter.written("log");

    // A guard does not follow a link.
    let link = format!("{path}.new");
    std::os::unix::fs::symlink(format!("{}/missing", voter.path()), &link).expect("a link");
    std::fs::rename(link, &path).expect("a link");
    eventually("doctor warns", || voter.agent.get("/v1/health").to_string().contains(&path));

    let stalled = guard(&candidate).expect("it has a guard");
    assert!(signal("STOP", stalled));
    remove_file(path).expect("a link");
    let until = checks() + 12;
    eventually("it is checked for three leases", || checks() >= until);
    assert_eq!((voter.written("log"), voter.token()), (log, Some(token)));
}

#[cfg(target_os = "linux")]
#[test]
fn a_guard_that_loses_its_lock_demotes_the_service_and_leaves_the_new_lock_alone() {
    let voter = Voter::start();
    let mut candidate = voter.candidate();
    leads(&voter);
    let [path, ..] = headcount_tests::lead_files(&voter.agent.http);
    let other = tempfile::NamedTempFile::new_in("/dev/shm").expect("a file");
    other.as_file().lock().expect("it is free");
    let _other = other.persist(&path).expect("a file");
    eventually("it is demoted", || voter.written("log").ends_with("\ndemoted\n"));
    assert_eq!(candidate.wait(), Some(2));
    remove_file(path).expect("the other lock file is still there");
}
