//! The HTTP API, the metrics, and what commands print with `--json`.

use std::process::Command;
use std::time::{Duration, Instant};

use headcount_tests::{Agent, eventually, program, request};
use serde_json::{Value, json};

use super::files::Cluster;
use super::{Surface, assert_none};

/// The type of an API schema, as it is written in the recorded list.
fn kind(schema: &Value) -> String {
    let any = |schemas: &Vec<Value>| schemas.iter().map(kind).collect::<Vec<_>>().join("|");
    if let Some(name) = schema["$ref"].as_str() {
        return name.rsplit('/').next().unwrap_or_default().to_owned();
    }
    if let Some(values) = schema["enum"].as_array() {
        return values.iter().map(Value::to_string).collect::<Vec<_>>().join("|");
    }
    if let Some(schemas) = schema["oneOf"].as_array().or(schema["allOf"].as_array()) {
        return any(schemas);
    }
    if schema["items"].is_object() {
        return format!("{}[]", kind(&schema["items"]));
    }
    if schema["additionalProperties"].is_object() {
        return format!("{{{}}}", kind(&schema["additionalProperties"]));
    }
    match &schema["type"] {
        Value::Array(types) => types.iter().filter_map(Value::as_str).collect::<Vec<_>>().join("|"),
        name => name.as_str().unwrap_or("any").to_owned(),
    }
}

/// Adds the fields of a schema. A `?` marks those that may be left out.
fn fields(subject: &str, schema: &Value, surface: &mut Surface) {
    for part in ["oneOf", "allOf"].iter().filter_map(|key| schema[key].as_array()).flatten() {
        fields(subject, part, surface);
    }
    let required: Vec<&str> =
        schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    // Only request schemas refuse unknown fields. A request may accept more values than it did in a
    // release.
    let is_request = schema["additionalProperties"] == false;
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let (mark, kind) = match required.contains(&name.as_str()) {
            _ if is_request => ("", kind(field).replace("integer", "number")),
            true => ("", kind(field)),
            false => ("?", kind(field)),
        };
        surface.add(subject, format!("{name}{mark}={kind}"));
    }
    if schema["$ref"].is_string() {
        surface.add(subject, kind(schema));
    }
}

fn api(agent: &Agent) -> Surface {
    let document = agent.get("/v1/openapi.json");
    let mut surface = Surface::default();
    let routes = document["paths"].as_object().expect("routes").iter();
    let routes = routes.flat_map(|(path, all)| {
        all.as_object().into_iter().flatten().map(move |route| (path, route))
    });
    for (path, (method, route)) in routes {
        let subject = format!("{} {path}", method.to_uppercase());
        for parameter in route["parameters"].as_array().into_iter().flatten() {
            let name = parameter["name"].as_str().expect("a name");
            surface.add(&subject, format!("{}:{name}", parameter["in"].as_str().expect("a place")));
        }
        let body = route["requestBody"]["content"].as_object();
        let answers = route["responses"].as_object().into_iter().flatten();
        let answers = answers.flat_map(|(status, answer)| {
            let content = answer["content"].as_object().into_iter().flatten();
            content.map(move |content| (status.as_str(), content))
        });
        for (place, (form, content)) in
            body.into_iter().flatten().map(|body| ("body", body)).chain(answers)
        {
            surface.add(&subject, format!("{place}={form}={}", kind(&content["schema"])));
        }
    }
    for (name, schema) in document["components"]["schemas"].as_object().expect("schemas") {
        fields(name, schema, &mut surface);
    }
    surface
}

/// Metrics by name, with their types and labels.
fn metrics(agent: &Agent, surface: &mut Surface) {
    let (_, text) = request(&agent.http, "GET", "/metrics", "");
    for line in text.lines() {
        if let Some((name, kind)) =
            line.strip_prefix("# TYPE ").and_then(|line| line.split_once(' '))
        {
            surface.add("GET /metrics", format!("{name}={kind}"));
        } else if let Some((name, labels)) = line.split_once('{') {
            let labels = labels.split('}').next().unwrap_or_default().split("\",");
            for label in labels.filter_map(|label| label.split('=').next()) {
                surface.add("GET /metrics", format!("{name}{{{label}}}"));
            }
        }
    }
}

/// Adds the fields of a document, with their types.
pub(super) fn shape(subject: &str, path: &str, value: &Value, surface: &mut Surface) {
    let kind = match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                // `sim run` has the names of all metrics, and `sim compare` objects by these names.
                // `met` counts what happened.
                let is_any = path == ".metrics" && value.is_object() || path.starts_with(".met.");
                let name = if is_any || path == ".met" { "*" } else { name };
                shape(subject, &format!("{path}.{name}"), value, surface);
            }
            return;
        }
        Value::Array(items) => {
            items.iter().for_each(|item| shape(subject, &format!("{path}[]"), item, surface));
            "array"
        }
        Value::String(_) => "string",
        Value::Number(_) => "number",
        Value::Bool(_) => "boolean",
        Value::Null => "null",
    };
    surface.add(subject, format!("{path}={kind}"));
}

/// Adds what a command prints with `--json`: one document, or one a line.
fn print(command: &str, args: &[&str], surface: &mut Surface) {
    let mut headcount = Command::new(program());
    headcount.args(command.split(' ')).arg("--json").args(args);
    let output = headcount.output().expect("the program runs");
    let documents = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    let subject = format!("headcount {command} --json");
    for document in documents {
        shape(&subject, "", &document.expect("JSON"), surface);
    }
    let problem = String::from_utf8_lossy(&output.stderr);
    assert!(surface.0.contains_key(&subject), "{subject} prints nothing: {problem}");
}

#[test]
fn the_api_has_the_same_routes_and_fields() {
    let agent = Agent::join("a", &[]);
    for path in ["/", "/healthz", "/readyz", "/metrics"] {
        eventually(path, || request(&agent.http, "GET", path, "").0 == 200);
    }
    let now = api(&agent);
    let released = now.released("api.txt");
    assert_none("clients use these, and they are gone or renamed", released.without(&now));
}

/// The fields of the release that are gone, renamed or of another type. A field that is null now,
/// or was null in the release, shows no type.
fn missing<'a>(
    released: &'a Surface,
    now: &'a Surface,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let is_null = |subject: &str, item: &str| {
        let (path, kind) = item.split_once('=').unwrap_or_default();
        let kinds = now.0.get(subject).into_iter().flatten();
        let mut kinds = kinds.filter_map(|item| item.strip_prefix(path)?.strip_prefix('='));
        kinds.any(|now| now == "null" || kind == "null")
    };
    // Only on Linux does the agent have the metrics of its process.
    let applies = |item: &str| cfg!(target_os = "linux") || !item.starts_with("process_");
    released.without(now).filter(move |(subject, item)| applies(item) && !is_null(subject, item))
}

#[test]
fn documents_of_the_simulator_and_the_demo_have_the_same_fields() {
    let folder = tempfile::tempdir().expect("a directory");
    let file = |name: &str| folder.path().join(name).to_str().expect("text").to_owned();
    let (scenario, page) = (file("late.toml"), file("page.html"));
    let text = "name = \"late\"\nnodes = 3\nduration = \"20s\"\nexpect.detect_within = \"1ms\"\n\
                [[faults]]\nkind = \"crash\"\nat = \"10s\"\nnodes = [\"n2\"]\n";
    std::fs::write(&scenario, text).expect("written");
    let mut now = Surface::default();
    print("local --fast --steps converge,kill,leave", &[], &mut now);
    // These are documents of `view`, and what they have depends on the moment.
    now.0.values_mut().for_each(|items| items.retain(|item| !item.starts_with(".views[]")));
    print("sim list", &[], &mut now);
    print("sim run", &[&scenario], &mut now);
    print("sim sweep", &[&scenario, "--seeds", "1..2"], &mut now);
    print("sim swarm", &["--seeds", "1..2"], &mut now);
    print("sim replay", &[&scenario, "--node", "n0"], &mut now);
    print("sim shrink", &[&scenario, "--runs", "2"], &mut now);
    print("sim compare", &[&scenario, "--b", "nodes=4", "--seeds", "1..2"], &mut now);
    print("sim plot", &[&scenario, "--seeds", "1..2", "--out", &page], &mut now);
    let released = now.released("simulator.txt");
    assert_none("programs read these, and they are gone or renamed", missing(&released, &now));
}

/// The events that the test below always causes.
const EVENTS: [&str; 4] = ["snapshot", "joined", "leader", "failed"];

#[test]
fn metrics_and_documents_of_commands_have_the_same_fields() {
    let cluster = Cluster::start();
    let [r1, _r2, r3] = cluster.members;
    eventually("all are there", || r1.get("/v1/view")["live"] == 3);

    // The same documents as those of `GET /v1/events`.
    let log = tempfile::NamedTempFile::new().expect("a file");
    let mut follower = Command::new(program());
    follower.args(["events", "--follow", "--json", "--agent", &r1.http]);
    let follower = follower.stdout(log.reopen().expect("a file")).spawn();
    let mut follower = follower.expect("the program runs");
    let follows = || std::fs::metadata(log.path()).is_ok_and(|file| file.len() > 0);
    eventually("the snapshot", follows);

    // Creates data for the commands to print.
    let send = |method, path: &str, body: Value| {
        request(&r1.http, method, path, &body.to_string()).0 < 300
    };
    assert!(send("PUT", "/v1/state/position", json!(4711)));
    assert!(send("PUT", "/v1/maps/silences/disk-full?lifetime=1h", json!("ops")));
    r1.put_session("guest", &json!({ "ttl": "1h" }));
    eventually("r1 leads", || {
        send("POST", "/v1/leaders/cache/claim", json!({ "term": 7, "lease_ms": 60_000 }))
    });
    eventually("the guest is there", || {
        r1.get("/v1/members").as_array().is_some_and(|all| all.len() == 4)
    });
    assert!(send("POST", "/v1/evict", json!({ "name": "guest", "for": "1h", "reason": "a test" })));
    r3.kill();
    eventually("r3 is down", || r1.get("/v1/members/r3")["status"] == "failed");

    let mut now = Surface::default();
    let begun = Instant::now();
    let released = loop {
        metrics(&r1, &mut now);
        let events = std::fs::read(log.path()).expect("a file");
        let events = serde_json::Deserializer::from_slice(&events).into_iter::<Value>();
        for mut event in events.map_while(Result::ok) {
            let name = event["event"].as_str().expect("a name").to_owned();
            if EVENTS.contains(&name.as_str()) {
                // The fields of these are in the documents of `members` and `view`.
                for part in ["member", "view"] {
                    event.get_mut(part).map(Value::take);
                }
                shape(&format!("GET /v1/events {name}"), "", &event, &mut now);
            }
        }
        for command in [
            "members",
            "health",
            "explain r3",
            "doctor",
            "view --census",
            "diff r1 r2",
            "rtt r1 r2",
            "events",
            "state list",
            "state list --map silences --lifetime 1h",
            "state maps",
            "leaders",
            "report --member r3",
            "quorum",
            "bans",
            "keys",
        ] {
            print(command, &["--agent", &r1.http], &mut now);
        }
        let released = now.released("documents.txt");
        // Some fields have a value only now and then.
        if missing(&released, &now).next().is_none() || begun.elapsed() > Duration::from_secs(20) {
            break released;
        }
    };
    follower.kill().and_then(|()| follower.wait()).expect("it follows to the end");
    assert_none("programs read these, and they are gone or renamed", missing(&released, &now));
}
