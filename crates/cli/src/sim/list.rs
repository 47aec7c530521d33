//! `headcount sim list`: a few scenarios to begin with, and the others by topic.

use headcount_sim::{Class, Scenario};
use serde::Serialize;

use crate::failure::Failure;
use crate::output;
use crate::show::format::span;
use crate::show::table;
use crate::show::terminal::Terminal;
use crate::sim::built_in;

/// The scenarios that come first. Each is quick, and shows another part of the protocol.
const FIRST: [&str; 15] = [
    "rolling-deploy",
    "zone-loss",
    "gc-pauses",
    "example",
    "cluster",
    "partition-heal",
    "crash-1-of-8",
    "will-kill",
    "stalls-short",
    "lossy-40",
    "one-way-accuser-brief",
    "flap-damping",
    "mass-restart-rolling",
    "keys",
    "leaders",
];

/// Each topic, and how the names of its scenarios begin.
const TOPICS: [(&str, &str); 10] = [
    ("Crashes", "blast-radius crash survivors will zombies"),
    ("Partitions", "bridge cut heal reconnect ring zone"),
    ("Joins and seeds", "bootstrap discovery foreign ghost join load-balanced seeds"),
    (
        "Leaves, restarts and name conflicts",
        "leave mass-restart namesakes replaced restart same-name",
    ),
    ("Loss and latency", "bursty congest corrupted gray-link lossy near one-way wide"),
    ("Firewalls and MTUs", "firewall mtu small-mtu stateful tcp udp"),
    ("Addresses and proxies", "address port second-address sidecar"),
    ("Stalls and clocks", "clock stalls"),
    ("Flapping and serving states", "flap gray-failure repeated"),
    ("Gossip and traffic", "adaptive gossip idle metadata rumour state-growth"),
];

/// The flags of `headcount sim list`.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Prints one JSON document instead of text
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct Listed {
    name: &'static str,
    description: String,
    nodes: usize,
    duration_s: f64,
    class: Class,
}

pub(super) fn run(args: &Args) -> Result<(), Failure> {
    let read = |(name, text): (&'static str, &str)| {
        let Scenario { description, nodes, duration, class, .. } =
            Scenario::from_toml(text).map_err(|error| Failure::input(name, error))?;
        Ok(Listed { name, description, nodes, duration_s: duration.as_secs_f64(), class })
    };
    let listed: Vec<Listed> = built_in::all().map(read).collect::<Result<_, Failure>>()?;
    if args.json {
        return output::json(&listed);
    }
    let terminal = Terminal::now();
    output::line(&match terminal.height {
        Some(_) => terminal.reflow(&by_topic(listed), 0),
        None => as_table(listed),
    })
}

/// For programs: a header, one line for each scenario, and a hint.
fn as_table(mut listed: Vec<Listed>) -> String {
    listed.sort_by_key(|it| FIRST.iter().position(|name| *name == it.name).unwrap_or(FIRST.len()));
    let row = |it: &Listed| {
        let description = it.description.replace('\n', " ");
        vec![it.name.to_owned(), it.nodes.to_string(), span(it.duration_s), description]
    };
    let header = ["name", "nodes", "duration", "description"].map(str::to_owned).to_vec();
    let table = table::aligned(header, listed.iter().map(row));
    format!("{table}\n`headcount sim new NAME` prints a scenario")
}

/// For a terminal: the first scenarios with their descriptions, and the names of the others.
fn by_topic(mut rest: Vec<Listed>) -> String {
    let entry = |Listed { name, description, nodes, duration_s, .. }: Listed| {
        let description = description.replace('\n', " ");
        let duration = span(duration_s);
        format!("  {name} ({nodes} nodes, {duration})\n      {description}")
    };
    let mut lines = vec!["Start with these:".to_owned()];
    for name in FIRST {
        lines.extend(rest.extract_if(.., |it| it.name == name).map(entry));
    }
    for (topic, prefixes) in TOPICS.into_iter().chain([("Other scenarios", "")]) {
        let belongs = |it: &mut Listed| prefixes.split(' ').any(|start| it.name.starts_with(start));
        let names: Vec<String> = rest.extract_if(.., belongs).map(|it| it.label()).collect();
        if !names.is_empty() {
            lines.push(format!("\n{topic}:\n  {}", names.join(", ")));
        }
    }
    lines.push("\n* takes long, or needs much memory".to_owned());
    lines.push("\nThe scenarios to start with are at the top. `headcount sim run NAME` runs one, and `headcount sim new NAME` prints \
                it with its description.".to_owned());
    lines.join("\n")
}

impl Listed {
    fn label(&self) -> String {
        format!("{}{}", self.name, if self.class == Class::Quick { "" } else { "*" })
    }
}
