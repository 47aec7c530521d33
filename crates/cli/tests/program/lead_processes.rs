//! The processes of `headcount lead`: the program, its guard, and others that want the same service.

use std::fs::read_to_string;

use crate::lead::Voter;
use crate::support::{Running, eventually, signal};

/// The guard of a `headcount lead`.
fn guard(program: &Running) -> Option<u32> {
    let id = program.id();
    let children = read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap_or_default();
    children.split_whitespace().next().and_then(|id| id.parse().ok())
}

fn leads(voter: &Voter) -> u64 {
    eventually("it leads", || voter.written("log").contains("promoted"));
    voter.leader()
}

#[test]
fn the_guard_demotes_the_service_of_a_killed_program() {
    let voter = Voter::start();
    let mut candidate = voter.candidate();
    leads(&voter);
    // As systemd does with all processes of a unit.
    assert!(signal("TERM", guard(&candidate).expect("it has a guard")));
    candidate.kill();
    eventually("the guard demotes it", || voter.written("log").ends_with("\ndemoted\n"));
    eventually("the guard gives the seat back", || voter.token().is_none());
}

#[test]
fn a_killed_guard_is_replaced_and_its_service_goes_on_to_lead() {
    let voter = Voter::start();
    let check = "echo checked $HEADCOUNT_TOKEN >> checks";
    let candidate = voter.candidate_with(&["--check", check]);
    let token = leads(&voter);
    let log = voter.written("log");
    let killed = guard(&candidate).expect("it has a guard");
    assert!(signal("KILL", killed));
    eventually("it has another guard", || guard(&candidate).is_some_and(|id| id != killed));
    // Four of them take a lease. Without renewals, the seat would be free by then.
    let checks = || voter.written("checks").matches(&format!("checked {token}\n")).count();
    let until = checks() + 12;
    eventually("it is checked for three leases", || checks() >= until);
    assert_eq!(voter.token(), Some(token));
    assert_eq!(voter.written("log"), log);
}

#[test]
fn a_guard_that_stands_still_is_replaced_and_the_service_is_demoted() {
    let voter = Voter::start();
    let mut candidate = voter.candidate();
    leads(&voter);
    assert!(signal("STOP", guard(&candidate).expect("it has a guard")));
    candidate.says("the watchdog is stalled");
    eventually("it is demoted", || voter.written("log").ends_with("\ndemoted\n"));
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
    let demote =
        "echo begins >> log; test ! -e promoted || sleep 1; rm -f promoted; echo ends >> log";
    let options = ["--on-promote", "touch promoted; echo promoted >> log", "--on-demote", demote];
    let mut candidate = voter.candidate_with(&options);
    leads(&voter);
    candidate.kill();
    eventually("the guard demotes it", || voter.written("log").ends_with("promoted\nbegins\n"));
    let mut next = voter.candidate_with(&options);
    next.says("waits for the watchdog of an earlier `headcount lead`");
    eventually("it leads", || voter.written("log").matches("promoted").count() == 2);
    let one_after_the_other = "begins\nends\npromoted\nbegins\nends\nbegins\nends\npromoted\n";
    assert_eq!(voter.written("log"), one_after_the_other);
}
