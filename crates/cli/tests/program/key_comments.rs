//! Lines of `headcount keygen` that are joined, so that a comment runs over the next item.

use std::fs;

use headcount::keys::Key;
use headcount_tests::{Agent, eventually, headcount, headcount_with};
use serde_json::json;

const WARNING: &str = "the list of keys has a key";

fn key(byte: u8) -> Key {
    Key::from_bytes([byte; Key::BYTES])
}

fn line(byte: u8) -> String {
    format!("{} # {}", key(byte).to_text(), key(byte).id())
}

#[test]
fn an_agent_joins_with_the_second_of_two_joined_keys() {
    let a = Agent::start_with_variables(&[("HEADCOUNT_KEYS", &line(1))], "a", &[]);
    let both = format!("{},{}", line(2), line(1));
    let b = Agent::start_with_variables(&[("HEADCOUNT_KEYS", &both)], "b", &["--seed", &a.gossip]);
    assert_eq!(b.get("/v1/keys")["keys"].as_array().expect("a list").len(), 2);
    eventually("it joins", || a.members().len() == 2);
    assert!(!b.log().contains(WARNING), "{}", b.log());
}

#[test]
fn an_agent_with_a_session_warns_once_about_each_version_of_its_key_file() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = format!("{}/keys", folder.path().display());
    let write = |text: String| {
        fs::write(folder.path().join("new"), text).expect("written");
        fs::rename(folder.path().join("new"), &path).expect("renamed");
    };
    write(format!("{},plain", line(1)));
    let mut agent = Agent::start("a", &["--key-file", &path]);
    agent.put_session("job", &json!({"ttl": "10m"}));
    write(format!("#\n{}, {}", line(1), line(2)));
    eventually("a new warning", || agent.log().contains("comment on line 2"));
    agent.signal("TERM");
    agent.wait();
    let log = agent.log();
    assert_eq!(log.matches(WARNING).count(), 2, "{log}");
    assert!(!log.contains(&key(2).to_text()) && !log.contains("[secret]"), "{log}");
}

#[test]
fn commands_that_read_keys_warn_about_a_key_in_a_comment() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let path = file.path().to_str().expect("text");
    fs::write(path, format!("{}, {}", line(1), line(2))).expect("written");
    let agent = Agent::start("a", &["--key-file", path]);
    let cluster = headcount_tests::cluster_name();
    let members = ["members", "--node", &agent.gossip, "--key-file", path];
    for ended in [
        headcount(&["keygen", "--key-file", path]),
        headcount(&["ticket", "--key-file", path, "--seed", &agent.gossip]),
        headcount_with(&[("HEADCOUNT_CLUSTER", &cluster)], &members),
    ] {
        let warnings = ended.stderr.matches(WARNING).count();
        assert_eq!((ended.code, warnings), (Some(0), 1), "{}", ended.stderr);
    }
}
