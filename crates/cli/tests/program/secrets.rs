//! Keys, tickets and stored data stay private, and are not misread.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use headcount_tests::{Agent, assert_refused, headcount, headcount_with, program_command};

const NEW_TICKET: [&str; 4] = ["ticket", "--new", "--seed", "127.0.0.1:9"];
const AGENT: [&str; 7] = ["agent", "--bind", "127.0.0.1:0", "--http", ":0", "--socket", "off"];

fn mode(path: impl AsRef<Path>) -> u32 {
    fs::metadata(path).expect("a file of this test").permissions().mode() & 0o777
}

fn set_mode(path: impl AsRef<Path>, mode: u32) {
    fs::set_permissions(path, PermissionsExt::from_mode(mode)).expect("a file of this test");
}

#[test]
fn a_new_file_with_a_key_or_a_ticket_is_closed_to_other_users() {
    let folder = tempfile::tempdir().unwrap();
    let [ticket, out] = ["ticket", "out"].map(|name| folder.path().join(name));
    fs::write(&ticket, headcount(&NEW_TICKET).stdout).unwrap();
    for args in [&["keygen"][..], &NEW_TICKET, &["ticket", "--from", ticket.to_str().unwrap()]] {
        for (text, before, after) in [("", 0o644, 0o600), ("", 0o640, 0o640), ("#\n", 0o644, 0o644)]
        {
            fs::write(&out, text).unwrap();
            set_mode(&out, before);
            let file = File::options().append(true).open(&out).unwrap();
            assert!(program_command().args(args).stdout(file).status().unwrap().success());
            assert_eq!(mode(&out), after, "{args:?} {text:?} {before:o}");
        }
    }
}

#[test]
fn the_history_and_the_log_of_a_voter_are_private_also_if_they_were_not() {
    let folder = tempfile::tempdir().unwrap();
    let arbiter = folder.path().display().to_string();
    let files = ["history", "arbiter.redb"].map(|name| format!("{arbiter}/{name}"));
    for _ in 0..2 {
        let flags = ["--voter", "a", "--arbiter", &arbiter, "--history", &files[0]];
        Agent::start("a", &flags).kill();
        for file in &files {
            assert_eq!(mode(file), 0o600, "{file}");
            set_mode(file, 0o644);
        }
    }
}

#[test]
fn a_command_inherits_neither_the_ticket_nor_the_keys() {
    let agent = Agent::join("a", &[]);
    let folder = tempfile::tempdir().unwrap();
    let seen = folder.path().join("seen");
    let names = ["HEADCOUNT_TICKET", "HEADCOUNT_KEYS", "HEADCOUNT_KEY_FILE"];
    let script = format!("echo ${} >{}", names.join(" $"), seen.display());
    let watch = ["watch", "--once", "--agent", &agent.http, "--", "sh", "-c", &script];
    assert_eq!(headcount_with(&names.map(|name| (name, name)), &watch).code, Some(0));
    assert_eq!(fs::read_to_string(seen).unwrap(), "HEADCOUNT_KEY_FILE\n");
}

#[test]
fn an_agent_refuses_a_secret_below_the_tag_header() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "[tag]\nrole = 'api'\ncheck_header = 'Authorization: hunter2'").unwrap();
    let args = [&AGENT[..], &["--config", file.path().to_str().unwrap()]].concat();
    assert_refused(&args, &["check_header", "above [tag]"]);
    assert!(!headcount(&args).stderr.contains("hunter2"));
}

#[test]
fn the_error_about_a_missing_file_shows_only_its_existing_folder() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().display().to_string();
    // Redaction does not recognize a part of a key.
    let part = &headcount(&["keygen"]).stdout[..40];
    let node = ["members", "--node", "127.0.0.1:9"];
    for (command, flag) in [
        (&AGENT[..], "--key-file"),
        (&AGENT, "--ticket-file"),
        (&node, "--key-file"),
        (&node, "--ticket-file"),
        (&["keygen"], "--key-file"),
        (&["ticket"], "--key-file"),
        (&["ticket"], "--from"),
    ] {
        let value = format!("{flag}={folder}/{part}");
        let said = headcount(&[command, &[&value]].concat()).stderr;
        assert!(said.replace('_', "-").contains(&flag[2..]), "{said}");
        assert!(said.contains(&format!("{folder}/...")), "{said}");
        assert!(!said.contains(&part[30..]), "{said}");
    }
}

#[test]
fn a_second_ticket_in_the_file_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, headcount(&NEW_TICKET).stdout + &headcount(&NEW_TICKET).stdout).unwrap();
    let flag = ["--ticket-file", file.path().to_str().unwrap()];
    assert_refused(&[&AGENT[..], &flag].concat(), &["another ticket"]);
}

#[test]
fn a_key_of_another_form_is_refused_with_the_right_form() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for key in [&[0xfe; 32][..], b"c2hvcnQ=", b"no key!", b"# nothing"] {
        fs::write(&file, key).unwrap();
        let key = OsStr::from_bytes(key);
        for variable in [("HEADCOUNT_KEYS", key), ("HEADCOUNT_KEY_FILE", file.path().as_os_str())] {
            for args in [&AGENT[..], &["members", "--node", "127.0.0.1:9"]] {
                let output = program_command().args(args).envs([variable]).output().unwrap();
                let said = String::from_utf8_lossy(&output.stderr);
                assert!(said.contains("44 characters of base64"), "{variable:?} {args:?}: {said}");
            }
        }
    }
}

#[cfg(all(target_os = "linux", feature = "system-tests"))]
#[test]
fn the_command_that_a_new_ticket_suggests_has_the_ticket() {
    let line = format!("'{}' {}", headcount_tests::program().display(), NEW_TICKET.join(" "));
    let mut script = std::process::Command::new("script");
    let output = script.args(["-qec", &line, "/dev/null"]).output().unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    let ticket = said.lines().next().unwrap().trim();
    assert!(said.contains(&format!("HEADCOUNT_TICKET={ticket} headcount agent")), "{said}");
}
