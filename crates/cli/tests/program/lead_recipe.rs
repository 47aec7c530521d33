//! The `--check` hook of the manual's page on leader election.

use std::fs;

use headcount_tests::{eventually, headcount, lead_files, signal};

use crate::lead::Voter;

const GUIDE: &str = include_str!("../../../../docs/leaders.md");

#[test]
fn a_leader_that_reboots_in_a_pause_is_the_primary_again_after_resume() {
    let voter = Voter::start();
    let check = GUIDE.split("```").find_map(|block| block.strip_prefix("sh\n#!/bin/sh\n"));
    voter.write("check.sh", check.expect("the page has a script"));
    voter.write("role.sh", "#!/bin/sh\ncat role\n");
    let state = format!("--state={}/lead", voter.path());
    let start = || {
        voter.write("role", "replica\n");
        let options = [
            ["--lease", "2s"],
            ["--check", "chmod +x role.sh; sh check.sh"],
            ["--on-promote", "echo primary > role"],
            ["--on-demote", "echo replica > role"],
        ];
        voter.candidate_with(&[options.as_flattened(), &[state.as_str()]].concat())
    };
    let order = |command: &str| {
        let finished = headcount(&[command, "g", "--agent", &voter.agent.http]);
        assert_eq!(finished.code, Some(0), "{}", finished.stderr);
    };
    let is_primary = || voter.written("role") == "primary\n";

    let mut lead = start();
    eventually("it is the primary", is_primary);
    let first = voter.leader();
    order("pause");

    // A reboot keeps the state file, and erases the lock files.
    assert!(signal("TERM", lead.id()));
    assert_eq!(lead.wait(), Some(0));
    for file in lead_files(&voter.agent.http) {
        let _ = fs::remove_file(file);
    }
    let mut lead = start();
    lead.says("PAUSED");
    assert!(!is_primary());

    order("resume");
    eventually("it is the primary again", is_primary);
    assert!(voter.leader() > first);
}
