//! Tests of the scripts and the configuration that need no PostgreSQL server.

use std::fs;
use std::process::Command;

use super::group::{source, text};
use crate::deploy::check;

fn example(name: &str) -> String {
    source().join("examples/postgres").join(name).display().to_string()
}

/// Runs a command after a file of `lib`, and returns what it printed.
fn call(file: &str, command: &str) -> String {
    let script = format!("set -euo pipefail; . \"${{0%/*}}/common.sh\"; . \"$0\"; {command}");
    let output = Command::new("bash").args(["-c", &script, &example(file)]).output();
    text(&output.expect("bash runs")).trim().to_owned()
}

#[cfg(feature = "system-tests")]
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

/// Reads this text as postgres.conf. Returns the warnings and some settings, or the error and the
/// exit status.
fn read_config(text: &str) -> String {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, text).expect("a file");
    let path = file.path().display().to_string();
    let print = "echo \"${CONFIG_WARNINGS-}$HOSTS|$PASSWORD|$SYNC|$INITDB\"";
    let command =
        format!("CONFIG={path}; trap 'echo exit $?' ERR; (trap - ERR; read_config; {print})");
    call("lib/config.sh", &command).replace(&path, "FILE")
}

const CLEAN: &str = "HOSTS=\"pg1 pg2 pg3\"\nNAME=pg1 PASSWORD=secret\n";

#[test]
fn a_fault_in_the_configuration_is_named_with_its_line() {
    for (line, words) in [
        ("HOSTS='pg2 pg3'", "add this host, pg1, to HOSTS"),
        ("HOSTS=pg1,pg2,pg3", "with spaces"),
        ("PASSWORD=", "set a PASSWORD"),
        ("LEASE=500ms", "whole seconds"),
        ("MAX_LAG=16MB", "number of bytes"),
        ("SYNC=3", "below the number of HOSTS"),
        ("SYNC = 0", "without spaces"),
        ("SYNC= 0", "without spaces"),
        ("HOSTS=pg1 pg2 pg3", "single quotes"),
        ("PASSWORD=\"pa$$word\"", "single quotes"),
        ("PASSWORD=\"pa$word\"", "single quotes"),
        ("PASSWORD=\"pa$1\"", "single quotes"),
        ("PASSWORD=pa(ss", "single quotes"),
        ("PASSWORD='open", "single quotes"),
    ] {
        let said = read_config(&format!("{CLEAN}{line}\nGROUP=db\n"));
        assert!(said.contains("error: FILE, line 3: ") && said.contains(words), "{line}: {said}");
        assert!(said.starts_with("exit 78"), "{line}: {said}");
    }
}

#[test]
fn a_likely_mistake_in_the_configuration_is_named_and_stops_nothing() {
    for (line, words) in [
        ("sync=0", "sync is not a setting"),
        ("LEASE=2s SYNCH=0", "SYNCH is not a setting"),
        ("HOSTS='pg1 pg2 pg2 pg3'", "HOSTS names pg2 twice"),
    ] {
        let said = read_config(&format!("{CLEAN}{line}\nGROUP=db\n"));
        assert!(said.starts_with(&format!("FILE, line 3: {words}")), "{line}: {said}");
        assert!(said.ends_with(&format!("\n{}", read_config(CLEAN))), "{line}: {said}");
    }
}

#[test]
fn a_configuration_from_windows_means_the_same() {
    let shipped = fs::read_to_string(example("postgres.conf")).expect("the file");
    assert!(shipped.lines().count() < 15);
    for text in [format!("{shipped}{CLEAN}SYNC=0\n"), format!("{CLEAN}SYNC=0\n")] {
        for text in [text.replace('\n', "\r\n"), format!("\u{feff}{text}"), text] {
            assert_eq!(read_config(&text), "pg1 pg2 pg3|secret|0|--locale=C.UTF-8", "{text:?}");
        }
    }
}

#[test]
fn the_configuration_is_shell_code() {
    let text = "prefix=pg; export PGCONNECT_TIMEOUT=3\nHOSTS=\"${prefix}1 ${prefix}2\" NAME=$(echo pg1)\n\
                if [[ -e ${BASH_SOURCE[0]} ]]; then SYNC=0; fi\nPASSWORD='pa$$word' INITDB+=' -k'";
    assert_eq!(read_config(text), "pg1 pg2|pa$$word|0|--locale=C.UTF-8 -k");
    let unquoted = read_config(&format!("{CLEAN}PASSWORD=a$#b$@c$-"));
    assert_eq!(unquoted, "pg1 pg2 pg3|a0bcehuBc|1|--locale=C.UTF-8");
}
