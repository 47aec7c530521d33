//! A node answers every command of an operator, and never panics.
//!
//! An input is a command as JSON, and then lines of entries, as `KEY=VALUE`. Operators need real
//! sockets, so the node listens on a free loopback port.

#![no_main]

use std::time::Duration;

use headcount::Node;
use headcount::internal::inspector::Inspector;
use headcount::internal::operation::{Command, Entry, Outcome};
use headcount_fuzz::seed;

const KEY: &str = "mcr33jiZAeo+jVx2D9PW6HZiuC8QtQlCNQwU2SfqMbc=";

fn seeds() -> Vec<Vec<u8>> {
    let map = r#""map":{"name":"jobs","lifetime":{"secs":60,"nanos":0}}"#;
    let commands = [
        r#""maps""#.to_owned(),
        r#""catching_up""#.to_owned(),
        r#""export""#.to_owned(),
        r#""restore""#.to_owned(),
        format!(r#"{{"list":{{{map},"prefix":"k"}}}}"#),
        format!(r#"{{"get":{{{map},"member":"a","key":"key"}}}}"#),
        format!(r#"{{"write":{{{map},"key":"key"}}}}"#),
        format!(r#"{{"import":{{{map}}}}}"#),
        r#"{"set":{"detector":"lifeguard","detection_time":{"secs":9,"nanos":0}}}"#.to_owned(),
    ];
    let inputs = commands.map(|command| format!("{command}\nkey=value\nother="));
    assert!(inputs.iter().all(|input| parse(input).is_some()), "the commands have changed");
    inputs.map(String::into_bytes).into()
}

fn parse(input: &str) -> Option<(Command, Vec<Entry>)> {
    let mut lines = input.lines();
    let command = serde_json::from_str(lines.next()?).ok()?;
    let entry = |(key, value): (&str, &str)| Entry {
        key: key.to_owned(),
        value: value.into(),
        map: "jobs".to_owned(),
        ..Entry::default()
    };
    Some((command, lines.filter_map(|line| line.split_once('=')).map(entry).collect()))
}

async fn check(command: &Command, entries: Vec<Entry>) {
    let builder = Node::builder("fuzz").name("a").bind("127.0.0.1:0").keys(KEY);
    let inspector = Inspector::new(&builder).await.unwrap();
    let node = builder.start().await.unwrap();
    node.store().map("jobs", Some(Duration::from_secs(60))).put("key", "value").unwrap();

    let addresses = [node.address()];
    let reply = inspector.operate(&addresses, command, entries, Duration::from_secs(20));
    let (outcome, mut pages) = reply.await.expect("the node answers");
    if matches!(outcome, Outcome::List { .. }) {
        while !pages.next().await.expect("the list ends").is_empty() {}
    }
    node.shutdown().await;
}

libfuzzer_sys::fuzz_target!(
    init: seed("operation", seeds()),
    |input: &str| {
        let Some((command, entries)) = parse(input) else { return };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(check(&command, entries));
    }
);
