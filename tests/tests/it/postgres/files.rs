//! What needs no server.

use std::fs;
use std::process::Command;

use super::group::{source, text};
use crate::deploy::check;

fn example(name: &str) -> String {
    source().join("examples/postgres").join(name).display().to_string()
}

/// Runs a command after a file of `lib`, and returns what it printed.
fn call(file: &str, command: &str) -> String {
    let script = format!("set -eu; . \"$0\"; {command}");
    let output = Command::new("bash").args(["-c", &script, &example(file)]).output();
    text(&output.expect("bash runs")).trim().to_owned()
}

#[test]
fn shellcheck_and_systemd_accept_the_files() {
    let program = example("headcount-postgres");
    check("shellcheck", &["--external-sources", "--check-sourced", &program], "");

    let unit = fs::read_to_string(example("headcount-postgres.service")).expect("the unit");
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("headcount-postgres.service").display().to_string();
    fs::write(&path, unit.replace("/usr/local/bin/headcount-postgres", &program)).expect("a file");
    assert_eq!(
        check("systemd-analyze", &["verify", "--man=no", &path], "").unwrap_or_default(),
        ""
    );
}

#[test]
fn the_fork_is_the_earlier_end_of_the_last_common_timeline() {
    for (own, leader, fork) in [
        ("1 0/10", "1 0/20", 0x10_u64),
        ("1 0/30", "1\t0/20\tno recovery target specified\n\n2 0/40", 0x20),
        ("1 0/20\n2 0/90", "1 0/28\n3 0/40", 0x20),
        ("1 0/20\n2 A/90", "# note\n1 0/20\n2 A/80\n10 B/0", 0xA_0000_0080),
    ] {
        assert_eq!(call("lib/wal.sh", &format!("fork_of '{own}' '{leader}'")), fork.to_string());
    }
}

#[test]
fn the_last_segment_of_a_timeline_is_sent_from_the_file_of_the_next() {
    let history = "1 0/3000000\n\n2 0/5000100\n4 0/5000100\n10 1/2000080";
    for (offset, file) in [
        (0x2FF_FFFF_u64, "000000010000000000000002"),
        (0x300_0000, "000000020000000000000003"),
        (0x500_0000, "000000040000000000000005"),
        (0x500_0100, "0000000A0000000000000005"),
        (0x1_0200_0000, "0000000A0000000100000002"),
        (0x1_0200_0080, ""),
    ] {
        let command = format!("segment_of {offset} '{history}' {}", 16 << 20);
        assert_eq!(call("lib/wal.sh", &command), file, "{offset:X}");
    }
}

#[test]
fn a_fault_in_the_configuration_is_named() {
    let shipped = fs::read_to_string(example("postgres.conf")).expect("the file");
    assert!(shipped.lines().count() < 15);
    let file = tempfile::NamedTempFile::new().expect("a file");
    for (line, words) in [
        ("", "accepted"),
        ("NAME=pg4", "add this host, pg4, to HOSTS"),
        ("HOSTS=pg1,pg2,pg3", "with spaces"),
        ("PASSWORD=", "set a PASSWORD"),
        ("LEASE=500ms", "whole seconds"),
        ("MAX_LAG=16MB", "number of bytes"),
        ("SYNC=3", "below the number of HOSTS"),
    ] {
        fs::write(&file, format!("{shipped}NAME=pg1 PASSWORD=secret\n{line}")).expect("a file");
        let command = format!("CONFIG={}; read_config; echo accepted", file.path().display());
        let said = call("lib/common.sh", &command);
        assert!(said.contains(words), "{line}: {said}");
    }
}
