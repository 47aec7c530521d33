//! Which processes of an unfinished command end with it, under wrappers that leave its process
//! group.

use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use headcount_tests::{Agent, Running, eventually, headcount, runs, signal, skip};

use crate::doctor::problem;
use crate::lead::Voter;

/// `sh work NAME` records its process id in the file NAME, and hangs.
const WORK: &str = "echo $$ > $1; exec sleep 600";

/// Each line starts `work` in a way that ends with the command, or as a service.
const HOOK: &str = r#"
timeout 600 sh work timeout &
(timeout 600 sh work orphan > /dev/null 2>&1 &)
su nobody -s /bin/sh -c 'sh work su' &
runuser nobody -s /bin/sh -c 'sh work runuser > /dev/null 2>&1; true' &
(env -i setsid sh work output &)
setsid sh -c 'sh work worker & exec sh work service' > /dev/null 2>&1 &
wait
"#;
const ENDED: [&str; 5] = ["timeout", "orphan", "su", "runuser", "output"];
const SERVICES: [&str; 2] = ["service", "worker"];

/// Records the processes that still run when the demotion begins. A killed process has SIGKILL
/// pending until it exits.
const DEMOTE: &str = r#"
for name in timeout orphan su runuser output; do
    test ! -e $name || ! status=$(cat /proc/$(cat $name)/status) ||
        echo "$status" | grep -Eq '^(State:.[ZX]|ShdPnd:.*[13579bdf]..$)' || echo $name >> late
done
"#;

fn voter() -> Option<Voter> {
    if !rustix::process::geteuid().is_root() {
        skip("root");
        return None;
    }
    let voter = Voter::start();
    // `su` starts a session only for a user other than root.
    std::fs::set_permissions(voter.path(), PermissionsExt::from_mode(0o777)).expect("a folder");
    for (name, script) in [("work", WORK), ("hook", HOOK), ("demote", DEMOTE)] {
        voter.write(name, script);
    }
    Some(voter)
}

fn process(voter: &Voter, file: &str) -> u32 {
    eventually(file, || voter.written(file).ends_with('\n'));
    voter.written(file).trim().parse().expect("a process id")
}

/// Starts a candidate with a high priority. `lead` waits only 200 ms for its search for
/// descendants, and the other tests can keep the search from running for that long.
fn with_priority(start: impl FnOnce() -> Running + Send) -> Running {
    let raised = || {
        // On Linux, this affects only the calling thread and its children. Some containers forbid
        // it.
        let _ = rustix::process::setpriority_process(None, -20);
        start()
    };
    std::thread::scope(|scope| scope.spawn(raised).join().expect("the candidate starts"))
}

/// Starts a candidate, and waits until all processes of its promotion run.
fn promoting(voter: &Voter) -> Running {
    let promote = "test ! -e runner || exit 1; echo $PPID > runner; \
                   cut -d ' ' -f 4 /proc/$PPID/stat > guard; . ./hook";
    let hooks = ["--on-promote", promote, "--on-demote", "sh demote"];
    let options = [&hooks[..], &["--command-timeout", "1h"]].concat();
    let candidate = with_priority(|| voter.candidate_with(&options));
    await_hook(voter);
    candidate
}

fn await_hook(voter: &Voter) {
    for name in ENDED.iter().chain(&SERVICES) {
        process(voter, name);
    }
}

fn assert_only_services_survive(voter: &Voter) {
    let services = SERVICES.map(|name| process(voter, name));
    assert_eq!(voter.written("late"), "", "these ran during the demotion");
    for name in ENDED {
        eventually(name, || !runs(process(voter, name)));
    }
    assert!(services.iter().all(|id| runs(*id) && signal("KILL", *id)));
}

#[test]
fn a_promotion_ends_before_the_demotion() {
    let Some(voter) = voter() else { return };
    let mut candidate = promoting(&voter);
    assert!(signal("TERM", candidate.id()));
    assert_eq!(candidate.wait(), Some(0));
    assert_only_services_survive(&voter);
}

#[test]
fn a_promotion_ends_when_its_guard_dies() {
    let Some(voter) = voter() else { return };
    let mut candidate = promoting(&voter);
    // No other guard starts.
    assert!(signal("STOP", candidate.id()) && signal("KILL", process(&voter, "guard")));
    assert_only_services_survive(&voter);
    candidate.kill();
    assert_eq!(voter.candidate_with(&["--cleanup"]).wait(), Some(0));
}

#[test]
fn the_cleanup_and_the_next_start_end_the_promotion_of_a_killed_program() {
    for is_cleanup in [true, false] {
        let Some(voter) = voter() else { return };
        let mut candidate = promoting(&voter);
        let [runner, guard] = ["runner", "guard"].map(|file| process(&voter, file));
        // So that no process can react to the death of another.
        assert!(signal("STOP", candidate.id()) && signal("STOP", guard));
        assert!(signal("KILL", runner) && signal("KILL", guard));
        candidate.kill();
        let options = ["--on-demote", "sh demote; echo > demoted", "--cleanup"];
        let options = &options[..if is_cleanup { 3 } else { 2 }];
        let _next = with_priority(|| voter.candidate_with(options));
        eventually("it is demoted", || !voter.written("demoted").is_empty());
        assert_only_services_survive(&voter);
    }
}

#[test]
fn the_next_start_spares_what_a_finished_hook_has_started() {
    let Some(voter) = voter() else { return };
    let promote = "cut -d ' ' -f 4 /proc/$PPID/stat > guard; timeout 600 sh work service &";
    let options = ["--on-promote", promote, "--check", "echo checked $HEADCOUNT_TOKEN > checks"];
    let mut candidate = voter.candidate_with(&options);
    let (service, token) = (process(&voter, "service"), voter.leader());
    eventually("it is promoted", || voter.written("checks").contains(&token.to_string()));
    assert!(signal("STOP", candidate.id()) && signal("KILL", process(&voter, "guard")));
    candidate.kill();
    assert_eq!(voter.candidate_with(&["--cleanup"]).wait(), Some(0));
    assert!(runs(service) && signal("KILL", service));
}

/// Runs the program in the voter's directory, through a wrapper.
fn wrapped(voter: &Voter, wrapper: &[&str], arguments: &[&str]) -> Running {
    let mut command = Command::new(wrapper[0]);
    command.args(&wrapper[1..]).arg(env!("CARGO_BIN_EXE_headcount")).args(arguments);
    command.current_dir(voter.path()).env("HEADCOUNT_AGENT", &voter.agent.http);
    Running(command.stdin(Stdio::null()).stderr(Stdio::piped()).spawn().expect("util-linux"))
}

#[test]
fn a_descendant_that_cannot_be_killed_is_reported_and_delays_no_demotion() {
    let Some(voter) = voter() else { return };
    let promote = "test -e other || { setpriv --reuid 65534 sleep 600 & echo $! > other; wait; }";
    let hooks = ["--on-promote", promote, "--on-demote", "test ! -e other || echo > demoted"];
    let arguments = [&["lead", "--group=g", "--command-timeout=1h"], &hooks[..]].concat();
    // Without this capability, root may signal only its own processes.
    let wrapper = ["setpriv", "--bounding-set", "-kill"];
    let mut candidate = with_priority(|| wrapped(&voter, &wrapper, &arguments));
    let other = process(&voter, "other");
    let name = || std::fs::read_to_string(format!("/proc/{other}/comm")).unwrap_or_default();
    eventually("it has changed its user", || name() == "sleep\n");
    voter.resign();
    candidate.says(&format!("kill them as root: {other} (sleep)"));
    eventually("it is demoted", || !voter.written("demoted").is_empty());
    assert!(problem(&voter.agent, "hook_warning").ends_with(&format!("{other} (sleep)")));
    assert!(runs(other) && signal("KILL", other));
    let doctor = || headcount(&["doctor", "--json", "--agent", &voter.agent.http]).stdout;
    eventually("the warning ends", || !doctor().contains("(sleep)"));
}

#[test]
fn a_command_of_watch_ends_with_its_descendants() {
    let Some(voter) = voter() else { return };
    let mut watcher = wrapped(&voter, &["env"], &["watch", "--", "sh", "hook"]);
    await_hook(&voter);
    assert!(signal("TERM", watcher.id()) && watcher.wait() == Some(0));
    assert_only_services_survive(&voter);
}

#[test]
fn the_exit_waits_for_a_slow_search_and_gives_up_on_a_blocked_search() {
    for is_blocked in [false, true] {
        let Some(voter) = voter() else { return };
        // The program reads the boot id when it starts the command, and again when it searches. A
        // FIFO delays the search.
        let script = r#"mkfifo boot && mount --bind boot /proc/sys/kernel/random/boot_id &&
                        { echo 1 > boot & exec "$@"; }"#;
        let wrapper = ["unshare", "--mount", "sh", "-c", script, "-"];
        let command = "setsid sh work outside & exec sh work inside";
        let mut watcher = wrapped(&voter, &wrapper, &["watch", "--", "sh", "-c", command]);
        let [inside, outside] = ["inside", "outside"].map(|name| process(&voter, name));
        assert!(signal("TERM", watcher.id()));
        eventually("the process group is killed without the search", || !runs(inside));
        let mut unblock = Command::new("sh");
        unblock.args(["-c", "sleep 0.2; echo 1 > boot"]).current_dir(voter.path());
        let _writer = (!is_blocked).then(|| Running(unblock.spawn().expect("a shell")));
        assert_eq!(watcher.wait(), Some(0));
        if is_blocked {
            assert!(runs(outside) && signal("KILL", outside));
        } else {
            eventually("the search has killed the other process", || !runs(outside));
        }
    }
}

#[test]
fn a_blocked_search_does_not_make_the_shutdown_of_lead_time_out() {
    let Some(voter) = voter() else { return };
    // The search blocks when it reads this FIFO. The program's mount namespace hides it from other
    // processes.
    let promote = "mkfifo stat; mount --bind stat /proc/1/stat && exec sh work inside";
    let hooks = ["--on-promote", promote, "--on-demote", "true"];
    // The shutdown times out after 2.8 s, the sum of these times. Other commands wait 3 s for a
    // search.
    let options = ["lead", "--group=g", "--lease=1800ms", "--command-timeout=1s"];
    let arguments = [options, hooks].concat();
    let mut candidate = with_priority(|| wrapped(&voter, &["unshare", "--mount"], &arguments));
    eventually("the promotion runs", || !voter.written("inside").is_empty());
    assert!(signal("TERM", candidate.id()));
    assert_eq!(candidate.wait(), Some(0));
}

#[test]
fn a_seed_command_ends_with_its_descendants() {
    let Some(voter) = voter() else { return };
    let mut agent =
        Agent::start("b", &["--seed-command", &format!("cd {}; sh hook", voter.path())]);
    await_hook(&voter);
    agent.signal("TERM");
    assert_eq!(agent.process.wait(), Some(0));
    assert_only_services_survive(&voter);
}

#[test]
fn without_proc_the_process_group_is_killed() {
    let Some(voter) = voter() else { return };
    let hides =
        ["unshare", "--mount", "sh", "-c", r#"mount -t tmpfs none /proc && exec "$@""#, "-"];
    let mut watcher = wrapped(&voter, &hides, &["watch", "--", "sh", "-c", "sh work inner; true"]);
    let inner = process(&voter, "inner");
    assert!(signal("TERM", watcher.id()) && watcher.wait() == Some(0));
    eventually("the command has ended", || !runs(inner));
}
