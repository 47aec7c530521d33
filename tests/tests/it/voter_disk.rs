//! A voter whose disk is full for a while.

use std::fs;
use std::process::Command;

use headcount_tests::{Agent, eventually, in_namespace, program};

#[test]
fn a_raft_leader_reports_its_full_disk_and_recovers_by_itself() {
    program(); // A build may need the network.
    in_namespace("a_raft_leader_reports_its_full_disk_and_recovers_by_itself", |net| {
        net.empty_run_directory();
        let mounted = Command::new("mount").args(["-o", "remount,size=16m", "/run"]).status();
        assert!(mounted.expect("mount runs").success());
        let agent = Agent::start("a", &["--voter", "a", "--arbiter", "/run/arbiter"]);
        let order = |group: &str, order: &str| {
            agent.send("POST", &format!("/ledgers/{group}/order"), order)
        };
        let set = |group: &str, value: &str| {
            order(group, &format!(r#"{{"order": "Set", "with": ["key", "{value}"]}}"#)).0 == 200
        };
        let has_stopped = || agent.get("/v1/health").to_string().contains("voter has stopped");
        eventually("the voter works", || set("kept", "precious"));

        for incident in 0..2 {
            fs::write("/run/other", vec![0; 16 << 20]).expect_err("the disk is full");
            let value = "x".repeat(4000);
            assert!(!(0..4000).all(|number| set(&format!("g{incident}-{number}"), &value)));
            eventually("the voter reports it", has_stopped);
            fs::remove_file("/run/other").expect("a file");
            eventually("the voter works again", || set("g", "new") && !has_stopped());
        }
        assert!(order("kept", r#"{"order": "Look"}"#).1.contains("precious"));
    });
}
