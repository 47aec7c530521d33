//! `headcount sim list` and `headcount sim new`: the scenarios that are part of the program.

use headcount_sim::{BUILT_IN_SCENARIOS, Class, Scenario};
use serde::Serialize;

use crate::failure::Failure;
use crate::output;
use crate::show::format::span;
use crate::show::table;
use crate::show::terminal::{Terminal, cut};

/// The scenario that `--nodes` runs if no other is named.
pub(super) const CLUSTER: &str = "cluster";

/// The scenario that `headcount sim new` prints.
const EXAMPLE: &str = "example";

/// Lines of the list are cut to this width if they do not go to a terminal.
const PIPED_WIDTH: usize = 120;

/// The flags of `headcount sim list`.
#[derive(clap::Args)]
pub(crate) struct ListArgs {
    /// Prints one JSON document instead of text
    #[arg(long)]
    json: bool,
}

/// The flags of `headcount sim new`.
#[derive(clap::Args)]
pub(crate) struct NewArgs {
    /// A built-in scenario to start from
    #[arg(default_value = EXAMPLE)]
    name: String,
}

#[derive(Serialize)]
struct Listed {
    name: &'static str,
    description: String,
    nodes: usize,
    duration_s: f64,
    class: Class,
}

/// The name and the text of each scenario.
fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
    let own = [(CLUSTER, include_str!("cluster.toml")), (EXAMPLE, include_str!("example.toml"))];
    own.into_iter().chain(BUILT_IN_SCENARIOS.iter().copied())
}

/// The text of the scenario with this name.
pub(super) fn text(name: &str) -> Option<&'static str> {
    all().find(|(known, _)| *known == name).map(|(_, text)| text)
}

/// What to do about a name that no scenario has.
pub(super) fn advice(name: &str) -> String {
    let distances = all().map(|(known, _)| (strsim::damerau_levenshtein(known, name), known));
    let guess = match distances.min() {
        Some((distance, known)) if distance <= 2 => format!("did you mean {known}? "),
        _ => String::new(),
    };
    format!("{guess}`headcount sim list` names the built-in scenarios")
}

pub(super) fn list(args: &ListArgs) -> Result<(), Failure> {
    let read = |(name, text): (&'static str, &str)| {
        let Scenario { description, nodes, duration, class, .. } =
            Scenario::from_toml(text).map_err(|error| Failure::input(name, error))?;
        Ok(Listed { name, description, nodes, duration_s: duration.as_secs_f64(), class })
    };
    let listed: Vec<Listed> = all().map(read).collect::<Result<_, Failure>>()?;
    if args.json {
        return output::json(&listed);
    }
    let row = |it: &Listed| {
        let description = it.description.replace('\n', " ");
        vec![it.name.to_owned(), it.nodes.to_string(), span(it.duration_s), description]
    };
    let terminal = Terminal::now();
    let width = terminal.height.map_or(PIPED_WIDTH, |_| terminal.width);
    let header = ["name", "nodes", "duration", "description"].map(str::to_owned).to_vec();
    let whole = table::aligned(header, listed.iter().map(row));
    let lines: Vec<String> = whole.lines().map(|line| cut(line, width)).collect();
    let hint =
        terminal.wrap("`headcount sim new NAME` prints a scenario with its whole description", 2);
    output::line(&format!("{}\n{hint}", lines.join("\n")))
}

pub(super) fn new(args: &NewArgs) -> Result<(), Failure> {
    let name = &args.name;
    let unknown = || Failure::input(name, format!("is not a built-in scenario; {}", advice(name)));
    output::raw(text(name).ok_or_else(unknown)?)
}
