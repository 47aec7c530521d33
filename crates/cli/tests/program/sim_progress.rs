//! A long simulation is not silent.

use std::fs;

use headcount_tests::{Running, eventually, program_command};

#[test]
fn a_sweep_shows_its_progress_before_its_first_run_ends() {
    let log = tempfile::NamedTempFile::new().expect("a file");
    let mut command = program_command();
    command.args(["sim", "sweep", "example", "--seeds", "1..2", "--set", "duration=30d"]);
    let _sweep =
        Running(command.stderr(log.reopen().expect("it exists")).spawn().expect("it is built"));
    eventually("a line of progress", || {
        let text = fs::read_to_string(log.path()).expect("text");
        text.contains("0 of 1 runs") && text.contains(" of 2592000 s") && !text.contains(": 0.0 of")
    });
}
