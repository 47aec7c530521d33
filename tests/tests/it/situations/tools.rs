//! Reads each inspection tool, and compares its facts with the demands.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::thread::sleep;
use std::time::{Duration, Instant};

use headcount_tests::{headcount, request, spawn};
use serde_json::{Deserializer, Value};

use super::scene::Scene;

/// A situation shows within this time, even on a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);

/// Paths, such as `problems.kind`, with their values. The indices of lists are no part of a path.
type Facts = Vec<(String, String)>;

/// Waits until all demands hold at `member` in one pass over the tools.
pub(super) fn judge(scene: &Scene, member: char, demands: &[&str]) {
    let mut cells = BTreeMap::new();
    for demand in demands {
        let (tool, terms) = demand.split_once(' ').expect("a tool and its terms");
        match tool.split_once('@') {
            Some(cell) => _ = cells.insert(cell, terms),
            None if ["log", "metrics"].contains(&tool) => _ = cells.insert((tool, "agent"), terms),
            None => cells.extend(["agent", "node"].map(|via| ((tool, via), terms))),
        }
    }
    let deadline = Instant::now() + PATIENCE;
    loop {
        let unmet = cells.iter().find_map(|(&(tool, via), terms)| {
            let facts = read(scene, member, tool, via);
            let term = terms.split(' ').find(|term| !holds(term, &facts))?;
            Some(format!("{tool} --{via} at a{member} does not say {term}: {facts:?}"))
        });
        let Some(unmet) = unmet else { return };
        assert!(Instant::now() < deadline, "{unmet}");
        sleep(Duration::from_millis(500));
    }
}

fn holds(term: &str, facts: &Facts) -> bool {
    if let Some(term) = term.strip_prefix('!') {
        return !holds(term, facts);
    }
    let (path, values) = term.split_once('=').expect("a path and a value");
    let mut found = facts.iter().filter(|fact| fact.0 == path);
    found.any(|(_, value)| values.split('|').any(|wanted| wanted == "*" || wanted == value))
}

fn read(scene: &Scene, member: char, tool: &str, via: &str) -> Facts {
    let (agent, source) = (&scene.agents[&member], scene.source(member, via));
    let source = Vec::from_iter(source.iter().map(String::as_str));
    let fact = |(path, value): (&str, &str)| (path.to_owned(), value.to_owned());
    let command = match tool {
        "log" => {
            return agent
                .log()
                .split_whitespace()
                .map(|word| fact(word.split_once('=').unwrap_or(("word", word))))
                .collect();
        }
        "metrics" => {
            let text = agent.request("GET", "/metrics", "").1;
            let series = text.lines().filter_map(|line| {
                line.strip_prefix("headcount_problems{kind=\"")?.split_once("\"} ")
            });
            return series
                .filter(|(_, count)| *count != "0")
                .map(|(kind, _)| fact(("problems", kind)))
                .collect();
        }
        "page" => return fields(&web_ui(&source, "/page/view")),
        "links" => return fields(&web_ui(&source, "/v1/links")),
        "census" => &["view", "--census", "--json"][..],
        "wait" => &["wait", "--converged", "--timeout", "2s"],
        "explain" => &["explain", "a5", "--json"],
        "diff" | "rtt" => &[tool, "a1", "a5", "--json"],
        _ => &[tool, "--json"],
    };
    let finished = headcount(&[command, &source].concat());
    let mut facts = if tool == "wait" { Facts::new() } else { fields(&finished.stdout) };
    // The members that a remedy advises to forget by name.
    let forgets = facts.iter().filter(|fact| fact.0 == "remedy").filter_map(|(_, remedy)| {
        let arguments = remedy.split_once("`headcount forget ")?.1.split('`').next()?;
        Some(arguments).filter(|name| *name != "--all-down")
    });
    let forgets: Facts = forgets.map(|name| fact(("forgets", name))).collect();
    facts.extend(forgets);
    facts.push(fact(("exit", &finished.code.expect("an exit code").to_string())));
    facts
}

/// A document of the agent's own web UI, or of `headcount ui`.
fn web_ui(source: &[&str], path: &str) -> String {
    if let ["--agent", address] = source {
        return request(address, "GET", path, "").1;
    }
    let (mut ui, mut line) = (spawn(&[], &[&["ui"], source].concat()), String::new());
    BufReader::new(ui.0.stdout.take().expect("piped")).read_line(&mut line).expect("text");
    let address = line.split(' ').next().and_then(|url| url.strip_prefix("http://"));
    address.map(|address| request(address, "GET", path, "").1).unwrap_or_default()
}

/// The facts of any number of JSON documents.
fn fields(text: &str) -> Facts {
    let mut facts = Facts::new();
    for document in Deserializer::from_str(text).into_iter() {
        add_fields("", &document.expect("JSON"), &mut facts);
    }
    facts
}

fn add_fields(path: &str, value: &Value, facts: &mut Facts) {
    match value {
        Value::Object(fields) => fields.iter().for_each(|(key, field)| {
            add_fields(format!("{path}.{key}").trim_start_matches('.'), field, facts)
        }),
        Value::Array(items) => items.iter().for_each(|item| add_fields(path, item, facts)),
        Value::String(text) => facts.push((path.to_owned(), text.clone())),
        other => facts.push((path.to_owned(), other.to_string())),
    }
}
