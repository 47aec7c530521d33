//! A note of the node reaches each reader of an agent. The stale ticket is the quickest one.

use std::fs;

use headcount::keys::{Key, KeyList, Ticket};
use headcount_tests::{Agent, eventually, headcount};
use serde_json::Value;

#[test]
fn a_note_is_in_the_health_and_the_metrics_and_is_no_problem() {
    let keys = KeyList { keys: vec![Key::from_bytes([1; Key::BYTES])], ..KeyList::default() };
    let ticket = Ticket { cluster: "stale-ticket".to_owned(), seeds: Vec::new(), keys }.to_text();
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(file.path(), headcount(&["keygen"]).stdout).expect("it is written");
    let keys = file.path().to_str().expect("UTF-8");
    let variables = [("HEADCOUNT_TICKET", ticket.trim()), ("HEADCOUNT_CLUSTER", "stale-ticket")];
    let agent = Agent::start_with_variables(&variables, "a", &["--key-file", keys]);

    let has = |line: &str| agent.request("GET", "/metrics", "").1.lines().any(|have| have == line);
    eventually("the note is counted", || has("headcount_notes{kind=\"stale_ticket\"} 1"));
    assert!(has("headcount_notes{kind=\"no_seed\"} 0"));
    assert!(has("headcount_notes{kind=\"voter_left\"} 0"));

    let remedy = "ticket --from ticket --key-file keys";
    let (_, health) = agent.request("GET", "/v1/health", "");
    let health: Value = serde_json::from_str(&health).expect("JSON");
    assert!(health["notes"][0].as_str().is_some_and(|note| note.contains(remedy)), "{health}");
    assert_eq!(health["problems"], Value::Array(Vec::new()));

    let node = ["--node", &agent.gossip, "--cluster", "stale-ticket", "--key-file", keys];
    for source in [&["--agent", agent.http.as_str()][..], &node] {
        let doctor = headcount(&[&["doctor"], source].concat());
        let said = Vec::from_iter(doctor.stdout.split_whitespace()).join(" ");
        assert!(doctor.code == Some(0) && said.contains(remedy), "{said} {}", doctor.stderr);
    }
}
