//! The commands of `headcount lead`: those that hang, fail, leave processes behind or take long.

use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use headcount_tests::{Agent, Running, eventually, headcount, runs, signal, spawn};

use crate::doctor::problem;
use crate::lead::Voter;

/// The process whose id a command has written.
fn process(voter: &Voter, file: &str) -> u32 {
    eventually("the command writes its process id", || voter.written(file).ends_with('\n'));
    voter.written(file).trim().parse().expect("a process id")
}

#[test]
fn a_command_that_takes_too_long_is_ended_with_all_that_it_started() {
    let voter = Voter::start();
    let hangs = "sh -c 'echo $$ > inner; sleep 1000; echo too late >> log'; true";
    let options = ["--command-timeout", "300ms", "--on-promote", hangs];
    let mut candidate = voter.candidate_with(&options);
    let inner = process(&voter, "inner");
    candidate.says("leads no more: --on-promote took longer than 300ms");
    eventually("the inner program has ended", || !runs(inner));
    eventually("the service is demoted", || voter.written("log").contains("demoted\ndemoted"));
}

#[test]
fn a_command_ends_with_the_processes_that_started_it() {
    let voter = Voter::start();
    let hangs = "sh -c 'echo $$ > inner; sleep 1000'; true";
    let mut candidate = voter.candidate_with(&["--on-promote", hangs]);
    let inner = process(&voter, "inner");
    candidate.kill();
    eventually("the inner program has ended", || !runs(inner));
    eventually("the guard demotes the service", || {
        voter.written("log").contains("demoted\ndemoted")
    });
}

#[test]
fn a_process_that_a_finished_command_leaves_running_is_not_killed() {
    let voter = Voter::start();
    let starts = "sleep 1000 & echo $! > service; echo promoted >> log";
    let check = "echo \"checked $HEADCOUNT_TOKEN\" >> checks";
    let options = ["--on-promote", starts, "--check", check];
    let _candidate = voter.candidate_with(&options);
    let service = process(&voter, "service");
    let token = voter.leader();
    let checked = format!("checked {token}\n").repeat(3);
    eventually("it goes on to lead", || voter.written("checks").contains(&checked));
    assert!(runs(service));
    assert_eq!(voter.written("log"), "demoted\npromoted\n");
    assert!(signal("KILL", service));
}

#[test]
fn a_demotion_that_hangs_blocks_neither_the_release_of_the_lease_nor_the_exit() {
    let voter = Voter::start();
    let hangs = "echo demoted >> log; test ! -e promoted || sleep 1000";
    let promote = ["--on-promote", "touch promoted", "--on-demote", hangs];
    let options = [&promote[..], &["--command-timeout", "1s"]].concat();
    let mut candidate = voter.candidate_with(&options);
    eventually("it leads", || voter.token().is_some());
    voter.resign();
    candidate.says("TWO PRIMARIES are possible; --fence prevents that");
    eventually("the seat is free", || voter.token().is_none());
    assert!(signal("TERM", candidate.id()));
    assert_eq!(candidate.wait(), Some(1), "it ends, and tells that the service is not demoted");
}

#[test]
fn a_service_that_cannot_be_demoted_is_fenced_before_another_can_lead() {
    let voter = Voter::start();
    let fails = "test ! -e promoted || exit 1";
    let fence = "echo $(test -e promoted && echo promoted) fenced >> fence; rm promoted";
    let promote = ["--on-promote", "touch promoted", "--on-demote", fails, "--fence", fence];
    let mut candidate = voter.candidate_with(&promote);
    eventually("it leads", || voter.token().is_some());
    voter.resign();
    candidate.says("--fence has ended the service");
    assert_eq!(voter.written("fence"), "promoted fenced\n");
    eventually("it leads again", || voter.token().is_some());
}

#[test]
fn a_command_that_fails_explains_itself_in_the_log() {
    let voter = Voter::start();
    let check = "echo nobody reads this; echo 'no disk' >&2; echo 'try later' >&2; exit 3";
    let mut candidate = voter.candidate_with(&["--check", check]);
    candidate.says("Z g: --check failed with exit status 3: no disk / try later");
}

#[test]
fn a_service_whose_fitness_is_not_a_number_is_not_a_candidate() {
    let voter = Voter::start();
    voter.write("fitness", "lag: 3");
    let mut candidate = voter.candidate_with(&["--fitness", "cat fitness"]);
    candidate.says("--fitness printed no number: \"lag: 3\"");
    assert_eq!(voter.token(), None);
    voter.write("fitness", "99.5");
    eventually("it leads", || voter.token().is_some());
}

#[test]
fn a_service_with_a_slow_follow_hook_is_promoted_when_its_leader_is_gone() {
    let voter = Voter::start();
    let leader = voter.candidate();
    eventually("it leads", || voter.token().is_some());
    let follower = Agent::start("b", &["--voter", "a", "--seed", &voter.agent.gossip]);
    let copies = format!("cd {}; echo $$ $HEADCOUNT_LEADER > copy; sleep 1000", voter.path());
    let group = ["lead", "--group", "g", "--lease", "3s", "--agent", &follower.http];
    let limits = ["--command-timeout", "200ms", "--follow-timeout", "1h", "--on-follow", &copies];
    let _follower = spawn(&[], &[&group[..], &limits].concat());
    eventually("it follows", || voter.written("copy").ends_with(" a\n"));
    let copy = voter.written("copy");
    voter.write("sick", "");
    eventually("it leads", || {
        let leaders = headcount(&["leaders", "--json", "--agent", &follower.http]).json();
        leaders[0]["member"] == "b"
    });
    assert_eq!(voter.written("copy"), copy, "it was not ended by --command-timeout");
    let copy = copy.split(' ').next().and_then(|id| id.parse().ok()).expect("a process id");
    eventually("it copies no more", || !runs(copy));
    drop(leader);
}

#[cfg(target_os = "linux")]
#[test]
fn killing_all_processes_of_lead_ends_an_unfinished_hook_but_no_service() {
    let voter = Voter::start();
    let demote = "test -e service || { sleep 120 > /dev/null 2>&1 & echo $! > service; }";
    let promote = "echo $PPID > runner; cut -d ' ' -f 4 /proc/$PPID/stat > guard; \
                   sleep 1000 & echo $! > inner; wait";
    let options = ["--command-timeout", "1h", "--on-demote", demote, "--on-promote", promote];
    let mut candidate = voter.candidate_with(&options);
    let [inner, runner, guard, service] =
        ["inner", "runner", "guard", "service"].map(|file| process(&voter, file));
    // So that no process can react to the death of another.
    assert!(signal("STOP", candidate.id()) && signal("STOP", guard));
    assert!(signal("KILL", runner) && signal("KILL", guard));
    candidate.kill();
    assert_eq!(voter.candidate_with(&["--cleanup"]).wait(), Some(0));
    eventually("the hook has ended", || !runs(inner));
    assert!(runs(service) && signal("KILL", service));
}

/// On macOS, `poll` does not report that the reader of a pipe has gone.
#[test]
fn a_command_ends_with_its_guard_even_if_its_output_stays_open() {
    let voter = Voter::start();
    let mut guard = Command::new("sh");
    let script = r#""$0" lead-hook -- 'echo $$ > inner; sleep 1000' & wait"#;
    guard.args(["-c", script, env!("CARGO_BIN_EXE_headcount")]).current_dir(voter.path());
    guard.stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
    let mut guard = Running(guard.spawn().expect("a shell"));
    let inner = process(&voter, "inner");
    guard.kill();
    eventually("the command has ended", || !runs(inner));
}

#[test]
fn the_warning_of_a_hook_reaches_every_doctor_and_costs_no_leadership() {
    let voter = Voter::start();
    let other = Agent::start("b", &["--seed", &voter.agent.gossip]);
    voter.write("warning", "noise\nheadcount-warning: the disk is full; \x1b[2Jfree some space\n");
    let _candidate = voter.candidate_with(&["--check", "cat warning >&2; seq 1000 >&2"]);
    let token = voter.leader();
    for agent in [&voter.agent, &other] {
        let text = problem(agent, "hook_warning");
        assert_eq!(text, "a in group g: the disk is full;  [2Jfree some space");
    }
    voter.write("warning", "");
    let doctor = || headcount(&["doctor", "--json", "--agent", &other.http]).stdout;
    eventually("the warning ends", || !doctor().contains("hook_warning"));
    assert_eq!(voter.token(), Some(token));
}
