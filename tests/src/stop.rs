//! Waits for the effect of SIGSTOP. The tests of the CLI include this file too.

use std::time::{Duration, Instant};

/// Waits until a process has stopped or exited. SIGSTOP takes effect only when the thread that receives it is
/// scheduled, and the other threads keep running until then. Returns at once without `/proc`.
pub fn await_stop(process: u32) {
    let begun = Instant::now();
    let status = || std::fs::read_to_string(format!("/proc/{process}/stat"));
    while status().is_ok_and(|it| !it.contains(") T") && !it.contains(") Z")) {
        assert!(begun.elapsed() < Duration::from_secs(90), "process {process} does not stop");
        // Short, because the wait lengthens a test's pause.
        std::thread::sleep(Duration::from_millis(1));
    }
}
