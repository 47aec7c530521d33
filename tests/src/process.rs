//! Signals and finds processes without `kill` and `ps`, which small images lack.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, test_kill_process};

/// Sends a signal by name, and waits until a `STOP` has taken effect. Returns whether the process
/// exists.
pub fn signal(name: &str, process: u32) -> bool {
    signal_all(name, &[process])
}

/// Like [`signal`], but signals all processes before it waits for any. Returns whether they all
/// exist.
pub fn signal_all(name: &str, processes: &[u32]) -> bool {
    let signal = match name {
        "CONT" => Signal::CONT,
        "HUP" => Signal::HUP,
        "INT" => Signal::INT,
        "KILL" => Signal::KILL,
        "QUIT" => Signal::QUIT,
        "STOP" => Signal::STOP,
        "TERM" => Signal::TERM,
        "USR1" => Signal::USR1,
        "USR2" => Signal::USR2,
        _ => panic!("unknown signal {name}"),
    };
    let sent = processes.iter().filter(|it| kill_process(pid(**it), signal).is_ok()).count();
    if signal == Signal::STOP {
        processes.iter().copied().for_each(await_stop);
    }
    sent == processes.len()
}

/// Whether a process exists and has not exited. In a container, an orphan may stay a zombie
/// forever.
pub fn runs(process: u32) -> bool {
    !matches!(state_and_parent(process), Some(('Z', _))) && test_kill_process(pid(process)).is_ok()
}

/// The children of a process.
pub fn children(process: u32) -> Vec<u32> {
    if !cfg!(target_os = "linux") {
        let found = Command::new("pgrep").args(["-P", &process.to_string()]).output();
        let found = String::from_utf8(found.expect("pgrep runs").stdout).expect("text");
        return found.lines().map(|id| id.parse().expect("a process id")).collect();
    }
    // Not every kernel has /proc/PID/task/PID/children.
    let entries = fs::read_dir("/proc").expect("/proc is mounted").flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    ids.filter(|id| state_and_parent(*id).is_some_and(|(_, parent)| parent == process)).collect()
}

/// Waits until a process has stopped or exited. SIGSTOP takes effect only when the thread that
/// receives it is scheduled, and the other threads keep running until then. Returns at once without
/// `/proc`.
fn await_stop(process: u32) {
    let begun = Instant::now();
    while !matches!(state_and_parent(process), None | Some(('T' | 'Z', _))) {
        assert!(begun.elapsed() < Duration::from_secs(90), "process {process} does not stop");
        // Short, because the wait lengthens a test's pause.
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn state_and_parent(process: u32) -> Option<(char, u32)> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    // The name before these fields may contain spaces and parentheses.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    Some((fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
}

fn pid(process: u32) -> Pid {
    Pid::from_raw(process.cast_signed()).expect("a process id")
}
