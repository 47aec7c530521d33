//! The answers of an agent have no key that its OpenAPI document lacks.

use std::collections::BTreeSet;

use headcount_tests::{Agent, eventually};
use serde_json::{Value, json};

/// The schema with all schemas that it refers to or combines.
fn alternatives<'a>(schema: &'a Value, document: &'a Value) -> Vec<&'a Value> {
    let named = schema["$ref"].as_str().map(|path| document.pointer(&path[1..]).expect("a schema"));
    let parts = ["allOf", "oneOf", "anyOf"].into_iter().filter_map(|key| schema[key].as_array());
    let others = named.into_iter().chain(parts.flatten());
    others.flat_map(|other| alternatives(other, document)).chain([schema]).collect()
}

/// The paths of the keys in `value` that none of `schemas` describes.
fn unknown_keys(path: &str, value: &Value, schemas: &[&Value], document: &Value) -> Vec<String> {
    let schemas = Vec::from_iter(schemas.iter().flat_map(|it| alternatives(it, document)));
    match value {
        Value::Array(items) => {
            let schemas = Vec::from_iter(schemas.iter().map(|it| &it["items"]));
            items.iter().flat_map(|item| unknown_keys(path, item, &schemas, document)).collect()
        }
        Value::Object(fields) => Vec::from_iter(fields.iter().flat_map(|(key, value)| {
            let path = format!("{path}.{key}");
            let of_key =
                schemas.iter().flat_map(|it| [&it["properties"][key], &it["additionalProperties"]]);
            match &Vec::from_iter(of_key.filter(|it| it.is_object()))[..] {
                [] => vec![path],
                schemas => unknown_keys(&path, value, schemas, document),
            }
        })),
        _ => Vec::new(),
    }
}

#[test]
fn every_key_of_every_answer_is_in_the_openapi_document() {
    let folder = tempfile::tempdir().unwrap();
    let [state, log, socket] =
        ["state", "log", "socket"].map(|name| folder.path().join(name).display().to_string());
    let check = ["--check", "tcp://127.0.0.1:1"];
    // Only the socket takes events.
    let flags = ["--arbiter", &log, "--state", &state, "--socket", &socket, "--http", "off"];
    let a = Agent::start("a", &[&flags[..], &["--voter", "a"]].concat());
    let _b = Agent::start("b", &[["--seed", &a.gossip], ["--voter", "a"], check].concat());
    let c = Agent::start("c", &["--seed", &a.gossip, "--voter", "a"]);
    eventually("all have joined", || a.members().len() == 3);
    c.kill();
    eventually("c has failed", || a.get("/v1/failures") != json!([]));

    let mut token = Value::Null;
    let claim = json!({"term": 1, "lease_ms": 60_000});
    eventually("a leads", || {
        let (_, answer) = a.send("POST", "/v1/leaders/db/claim", &claim.to_string());
        token = serde_json::from_str::<Value>(&answer).unwrap()["token"].take();
        token.is_u64()
    });
    eventually("the group has a warning", || a.get("/v1/health")["warnings"][0].is_string());
    a.send("PUT", "/v1/state/key", "value");
    a.send("PUT", "/v1/maps/map/key", "value");

    let changes = [
        ("put", "/v1/sessions/{id}", json!({"ttl": "10m", "tags": {"role": "db"}})),
        ("put", "/v1/tags", json!({"role": "db"})),
        ("patch", "/v1/tags", json!({"rack": "7"})),
        ("put", "/v1/parameters", json!({"detection_time": "3s"})),
        ("put", "/v1/serving", json!({"serving": "serving"})),
        ("post", "/v1/join", json!({"seeds": [a.gossip]})),
        ("post", "/v1/evict", json!({"name": "d", "for": "1h", "reason": "a test"})),
        ("post", "/v1/maps/{map}", json!({"entries": [{"key": "k", "value": "v"}]})),
        ("post", "/v1/map-entries", json!({"deletions": [{"map": "map", "key": "k"}]})),
        ("post", "/v1/topics/{topic}", json!("a message")),
        ("post", "/v1/leaders/{group}/claim", claim),
    ];
    let endings = [
        ("post", "/v1/unban", json!({"name": "d"})),
        ("post", "/v1/unban", json!({"name": "an error"})),
        ("post", "/v1/forget", json!({"names": ["c"]})),
        ("post", "/v1/leaders/{group}/release", json!({"token": token})),
        ("post", "/v1/leaders/{group}/resign", Value::Null),
        ("put", "/v1/persistent-drain", Value::Null),
        ("delete", "/v1/persistent-drain", Value::Null),
        ("delete", "/v1/sessions/{id}", Value::Null),
        ("post", "/v1/leave", Value::Null),
    ];

    let document = a.get("/v1/openapi.json");
    let mut not_asked = BTreeSet::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        let methods = methods.as_object().unwrap().iter();
        let has_json =
            |it: &Value| it["responses"]["200"]["content"]["application/json"].is_object();
        let methods = methods.filter(|(_, operation)| has_json(operation));
        not_asked.extend(methods.map(|(method, _)| (method.as_str(), path.as_str())));
    }
    let reads = not_asked.iter().filter(|(method, _)| *method == "get");
    let reads = Vec::from_iter(reads.map(|(method, path)| (*method, *path, Value::Null)));

    let (mut unknown, mut refused) = (BTreeSet::new(), Vec::new());
    for (method, path, body) in changes.into_iter().chain(reads).chain(endings) {
        not_asked.remove(&(method, path));
        let names = [
            ("{name}", "b"),
            ("{id}", "job"),
            ("{group}", "db"),
            ("{map}", "map"),
            ("{topic}", "news"),
        ];
        let target =
            names.iter().fold(path.to_owned(), |path, (name, value)| path.replace(name, value));
        let query = match path {
            "/v1/view" => "?census=true",
            "/v1/report" => "?events=true",
            _ => "",
        };
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (status, answer) = a.send(&method.to_uppercase(), &(target + query), &body);
        let may_fail = body.contains("an error") || path.ends_with("/resign");
        refused.extend((status >= 300 && !may_fail).then(|| format!("{method} {path}: {answer}")));

        let responses = &document["paths"][path][method]["responses"];
        let response = responses.get(status.to_string()).unwrap_or(&responses["default"]);
        let schema = &response["content"]["application/json"]["schema"];
        let answer = serde_json::from_str(&answer).unwrap();
        unknown.extend(unknown_keys(&format!("{method} {path} "), &answer, &[schema], &document));
    }
    assert_eq!((unknown, refused, not_asked), Default::default());
}
