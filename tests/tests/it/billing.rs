//! The `main` of the example `billing`. The arbiter's tests run its loop in virtual time.

use std::process::{Command, Stdio};

use headcount_tests::{Running, example, signal};

#[test]
fn the_example_starts_from_a_dns_seed_and_resigns_on_a_signal() {
    let program = example("headcount-arbiter", "billing");
    let directory = tempfile::tempdir().expect("a directory");
    for name in ["TERM", "INT"] {
        let mut command = Command::new(&program);
        command.args(["a", "127.0.0.1:21653", "localhost:21653"]).arg(directory.path()).arg("a");
        command.env_remove("HEADCOUNT_TICKET").env_remove("RUST_LOG").stderr(Stdio::piped());
        let mut process = Running(command.spawn().expect("it starts"));
        process.says("billing the invoices");
        assert!(signal(name, process.id()));
        process.says("released the leadership");
        assert_eq!(process.wait(), Some(0));
    }
}
