//! `headcount sim list`: a few scenarios to begin with, and the others by topic.

use headcount_sim::{Class, Scenario};
use serde::Serialize;

use crate::failure::Failure;
use crate::output;
use crate::show::format::span;
use crate::show::terminal::Terminal;
use crate::sim::built_in;

/// The scenarios that come first. Each is quick, and shows another part of the protocol.
const FIRST: [&str; 12] = [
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
    ("Partitions", "cut heal reconnect zone"),
    ("Joins and seeds", "bootstrap discovery foreign ghost join load-balanced"),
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
    if args.json { output::json(&listed) } else { output::line(&text(listed, &Terminal::now())) }
}

/// A terminal gets only the names under each topic. Programs get one line for each scenario, so that they can search.
fn text(mut rest: Vec<Listed>, terminal: &Terminal) -> String {
    let is_piped = terminal.height.is_none();
    let width = rest.iter().map(|it| it.name.len()).max().unwrap_or(0);
    let entry = |Listed { name, description, nodes, duration_s, .. }: Listed| {
        let (description, duration) = (description.replace('\n', " "), span(duration_s));
        match is_piped {
            true => format!("{name:width$}  {nodes:5} nodes  {duration:11}  {description}"),
            false => format!("  {name} ({nodes} nodes, {duration})\n      {description}"),
        }
    };
    let mut lines = vec!["Start with these:".to_owned()];
    for name in FIRST {
        lines.extend(rest.extract_if(.., |it| it.name == name).map(entry));
    }
    for (topic, prefixes) in TOPICS.into_iter().chain([("Other scenarios", "")]) {
        let belongs = |it: &mut Listed| prefixes.split(' ').any(|start| it.name.starts_with(start));
        let group: Vec<Listed> = rest.extract_if(.., belongs).collect();
        if group.is_empty() {
            continue;
        }
        lines.push(format!("\n{topic}:"));
        if is_piped {
            lines.extend(group.into_iter().map(entry));
        } else {
            lines.push(format!(
                "  {}",
                group.iter().map(Listed::label).collect::<Vec<_>>().join(", ")
            ));
        }
    }
    if !is_piped {
        lines.push("\n* takes long, or needs much memory".to_owned());
    }
    lines.push("\nThe scenarios to start with are at the top. `headcount sim run NAME` runs one, and `headcount sim new NAME` prints \
                it with its description.".to_owned());
    terminal.reflow(&lines.join("\n"), 0)
}

impl Listed {
    fn label(&self) -> String {
        format!("{}{}", self.name, if self.class == Class::Quick { "" } else { "*" })
    }
}
