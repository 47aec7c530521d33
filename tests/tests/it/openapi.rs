//! Random requests from an agent's OpenAPI document: valid ones, and all kinds of invalid ones.

use std::io::ErrorKind;
use std::process::Command;

use headcount_tests::{Agent, skip};

/// Paths that end the agent, never end themselves, or ask a member that another request may just have ended.
const LEFT_OUT: [&str; 7] = [
    "/v1/leave",
    "/v1/events",
    "/v1/state-changes",
    "/v1/map-changes",
    "/v1/members/{name}/view",
    "/v1/members/{name}/checks",
    "/v1/members/{name}/release",
];

#[test]
fn random_requests_get_documented_answers_and_never_an_internal_error() {
    let a = Agent::join("a", &[]);
    let _b = Agent::join("b", &[&a.gossip]);
    let mut schemathesis = Command::new("schemathesis");
    schemathesis.args(["run", &format!("http://{}/v1/openapi.json", a.http)]);
    for path in LEFT_OUT {
        schemathesis.args(["--exclude-path", path]);
    }
    // The document cannot tell which texts are durations, names or addresses, so valid requests may be refused.
    schemathesis.args(["--exclude-checks", "positive_data_acceptance"]);
    schemathesis.args(["--seed", "1", "--max-examples", "50", "--generation-database", "none"]);
    // It keeps notes in its working directory.
    let notes = tempfile::tempdir().expect("a directory");
    let output = match schemathesis.current_dir(notes.path()).output() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return skip("schemathesis (pip install schemathesis)");
        }
        output => output.expect("it runs"),
    };
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}");
}
