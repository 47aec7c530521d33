//! An agent's OpenAPI document, as a validator, a fuzzer and a client generator read it.

use std::io::ErrorKind;
use std::process::Command;

use headcount_tests::{Agent, in_namespace, skip};

/// Paths that end the agent, never end themselves, or ask a member that another request may just
/// have ended.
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
    // The agent contacts the random seeds that it is asked to join.
    in_namespace("random_requests_get_documented_answers_and_never_an_internal_error", |_| {
        send_random_requests();
    });
}

fn send_random_requests() {
    let a = Agent::join("a", &[]);
    let _b = Agent::join("b", &[&a.gossip]);
    let mut schemathesis = Command::new("schemathesis");
    schemathesis.args(["run", &format!("http://{}/v1/openapi.json", a.http)]);
    for path in LEFT_OUT {
        schemathesis.args(["--exclude-path", path]);
    }
    // The document cannot tell which texts are durations, names or addresses, so valid requests may
    // be refused.
    schemathesis.args(["--exclude-checks", "positive_data_acceptance"]);
    schemathesis.args(["--seed", "1", "--max-examples", "50", "--generation-database", "none"]);
    // It keeps notes in its working directory.
    let notes = tempfile::tempdir().expect("a directory");
    // Its own list of refusals lacks 413, which a large invalid body gets.
    let refusals = "[checks.negative_data_rejection]
expected-statuses = [400, 401, 403, 404, 405, 406, 409, 413, 415, 422, 428, 429, '5xx']";
    std::fs::write(notes.path().join("schemathesis.toml"), refusals).expect("written");
    run(schemathesis.current_dir(notes.path()));
}

#[test]
fn the_document_is_valid() {
    let document = Agent::join("a", &[]).get("/v1/openapi.json");
    let response = &document["paths"]["/v1/members"]["get"]["responses"]["200"];
    assert!(response["headers"]["Headcount-Doubt"].is_object(), "{response}");

    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("openapi.json");
    std::fs::write(&file, document.to_string()).expect("written");
    run(Command::new("openapi-spec-validator").arg(file));
}

#[cfg(feature = "release-tests")]
#[test]
fn a_generated_client_lists_the_members_and_writes_and_reads_a_key() {
    const SCRIPT: &str = "
import io, sys
from generated import Client
from generated.api.default import get_state, members, set_
from generated.types import File
client = Client(sys.argv[1], httpx_args={'trust_env': False})
found = members.sync(client=client)
assert [member.name for member in found] == ['a'], found
value = bytes([0, 10, 255])
written = set_.sync_detailed('key', client=client, body=File(payload=io.BytesIO(value)))
assert written.status_code == 204, written
assert get_state.sync('key', client=client).payload.read() == value
";
    let a = Agent::join("a", &[]);
    let directory = tempfile::tempdir().expect("a directory");
    let document = a.get("/v1/openapi.json").to_string();
    std::fs::write(directory.path().join("openapi.json"), document).expect("written");

    let mut generator = Command::new("openapi-python-client");
    generator.args(["generate", "--path=openapi.json", "--meta=none", "--output-path=generated"]);
    if run(generator.current_dir(directory.path())) {
        let url = format!("http://{}", a.http);
        run(Command::new("python3").args(["-c", SCRIPT, &url]).current_dir(directory.path()));
    }
}

/// Runs a Python tool, which must succeed. Returns false if it is not installed.
fn run(command: &mut Command) -> bool {
    let output = match command.output() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let tool = command.get_program().to_string_lossy();
            skip(format!("{tool} (pip install {tool})"));
            return false;
        }
        output => output.expect("it runs"),
    };
    let text = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&text));
    true
}
