//! The scenarios that are part of the program, and `headcount sim new`, which prints one.

use headcount_sim::BUILT_IN_SCENARIOS;

use crate::failure::Failure;
use crate::output;

/// The scenario that `--nodes` runs if no other is named.
pub(super) const CLUSTER: &str = "cluster";

/// The scenario that `headcount sim new` prints.
const EXAMPLE: &str = "example";

/// The flags of `headcount sim new`.
#[derive(clap::Args)]
pub(crate) struct NewArgs {
    /// A built-in scenario to start from
    #[arg(default_value = EXAMPLE)]
    name: String,
}

/// The name and the text of each scenario.
pub(super) fn all() -> impl Iterator<Item = (&'static str, &'static str)> {
    let own = [
        (CLUSTER, include_str!("cluster.toml")),
        (EXAMPLE, include_str!("example.toml")),
        ("rolling-deploy", include_str!("rolling-deploy.toml")),
        ("zone-loss", include_str!("zone-loss.toml")),
        ("gc-pauses", include_str!("gc-pauses.toml")),
    ];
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

pub(super) fn new(args: &NewArgs) -> Result<(), Failure> {
    let name = &args.name;
    let unknown = || Failure::input(name, format!("is not a built-in scenario; {}", advice(name)));
    output::raw(text(name).ok_or_else(unknown)?)
}
