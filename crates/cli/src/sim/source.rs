//! Options that select a scenario, its settings and its seeds.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::thread;

use clap::builder::ArgPredicate;
use headcount::GossipMode;
use headcount::internal::text;
use headcount_sim::{Class, Scenario, ScenarioError, swarm};

use crate::failure::Failure;
use crate::input;
use crate::sim::{built_in, ignored, memory};

/// The note on a scenario that does not enable fast crash detection.
pub(super) const SLOW_CRASH_DETECTION: &str =
    "fast crash detection is off, unlike in real nodes; --set wills.enabled=true turns it on";

/// A scenario file with changed settings.
#[derive(clap::Args)]
pub struct Source {
    /// A scenario file, or the name of a built-in scenario (see `headcount sim list`). With --nodes
    /// alone: a cluster without faults
    #[arg(
        required = false,
        required_unless_present = "nodes",
        default_value_if("nodes", ArgPredicate::IsPresent, built_in::CLUSTER)
    )]
    pub scenario: PathBuf,

    #[command(flatten)]
    pub changes: Changes,
}

/// Settings that override those of the scenario file.
#[derive(clap::Args)]
pub struct Changes {
    /// Overrides a setting, such as engine.detector=swim, nodes=64 or 'faults[0].at=5s'; may be
    /// repeated
    #[arg(long = "set", value_name = "PATH=VALUE")]
    settings: Vec<String>,

    /// Number of nodes at the start; short for --set nodes=N
    #[arg(long, value_name = "N", value_parser = input::count)]
    nodes: Option<usize>,

    /// What the nodes gossip: changes or tables; short for --set engine.gossip=MODE
    #[arg(long, value_name = "MODE", value_parser = input::gossip)]
    gossip: Option<GossipMode>,

    /// Runs a scenario even if its estimated memory is more than this process can get
    #[arg(long)]
    no_memory_check: bool,
}

impl Source {
    /// Loads the scenario with the changed settings.
    pub fn load(&self) -> Result<Scenario, Failure> {
        let scenario = self.changes.load(&self.scenario)?;
        self.changes.check_memory(&scenario).map_err(unusable)?;
        ignored::warn(&scenario);
        Ok(scenario)
    }
}

impl Changes {
    /// Loads a scenario with the changed settings.
    pub fn load(&self, file: &Path) -> Result<Scenario, Failure> {
        let changed = with_settings("--set", &read(file)?, &self.all());
        changed.map_err(|failure| match failure {
            Failure::Input(mut text) => {
                if self.nodes.is_some() {
                    text = text.replacen("--set nodes=", "--nodes ", 1);
                }
                if self.gossip.is_some() {
                    text = text.replacen("--set engine.gossip=", "--gossip ", 1);
                }
                Failure::Input(text)
            }
            other => other,
        })
    }

    /// The flags that repeat them, each after a space.
    pub fn flags(&self) -> String {
        self.all().iter().map(|setting| format!(" --set '{setting}'")).collect()
    }

    /// Draws the scenario of a seed, with the changed settings.
    pub fn draw(&self, seed: u64) -> Result<Scenario, ScenarioError> {
        let scenario = swarm::draw(seed)?.with_settings(&self.all())?;
        self.check_memory(&scenario)?;
        Ok(scenario)
    }

    /// Refuses a scenario for which the memory cannot suffice.
    pub(super) fn check_memory(&self, scenario: &Scenario) -> Result<(), ScenarioError> {
        if self.no_memory_check {
            return Ok(());
        }
        let field = scenario.name.clone();
        memory::check(scenario).map_err(|problem| ScenarioError {
            file: None,
            line: None,
            field,
            problem,
        })
    }

    /// The settings, including those of `--nodes` and `--gossip`.
    fn all(&self) -> Vec<String> {
        let nodes = self.nodes.map(|nodes| format!("nodes={nodes}"));
        let gossip = self.gossip.map(|mode| format!("engine.gossip={}", mode.as_str()));
        nodes.into_iter().chain(gossip).chain(self.settings.iter().cloned()).collect()
    }
}

/// Loads a scenario without changes: a file, or else a built-in scenario of that name.
pub fn read(file: &Path) -> Result<Scenario, Failure> {
    let mut scenario = read_unescaped(file)?;
    // Many commands print these two fields, so they must not contain terminal escapes.
    scenario.name = text::escape_controls(&scenario.name);
    scenario.expected_to_fail = scenario.expected_to_fail.map(|reason| escape_lines(&reason));
    Ok(scenario)
}

fn escape_lines(text: &str) -> String {
    text.split('\n').map(text::escape_controls).collect::<Vec<_>>().join("\n")
}

fn read_unescaped(file: &Path) -> Result<Scenario, Failure> {
    let name = file.to_string_lossy();
    if !file.exists() || file.is_dir() {
        if let Some(text) = built_in::text(&name) {
            return Scenario::from_toml(text).map_err(unusable);
        }
        let error = Scenario::load(file).err().map(|error| error.to_string()).unwrap_or_default();
        let stem = file.file_stem().unwrap_or_default().to_string_lossy();
        return Err(Failure::Input(format!("{error}, or a name: {}", built_in::advice(&stem))));
    }
    // The simulator has limited the size.
    let decode = |bytes: Vec<u8>| text::decode_toml(&*bytes, bytes.len() as u64);
    Scenario::load_with(file, decode).map_err(unusable)
}

/// Applies settings. Errors name the `flag` that they come from.
pub fn with_settings(
    flag: &str,
    scenario: &Scenario,
    settings: &[String],
) -> Result<Scenario, Failure> {
    let given = settings.iter().map(|setting| format!("{flag} {setting}"));
    let blame =
        |error: ScenarioError| Failure::input(given.clone().collect::<Vec<_>>().join(" "), error);
    scenario.with_settings(settings).map_err(blame)
}

/// Converts the error of an invalid scenario.
pub fn unusable(error: ScenarioError) -> Failure {
    Failure::Input(escape_lines(&error.to_string()))
}

/// Parses a range of seeds without its end, such as `1..9`.
pub fn seeds(text: &str) -> Result<Range<u64>, String> {
    let fix = "write a range of seeds, for example 1..9 for the seeds 1 to 8";
    let (from, to) = text.split_once("..").ok_or_else(|| format!("is not a range; {fix}"))?;
    match (from.parse::<u64>(), to.parse::<u64>()) {
        (Ok(from), Ok(to)) if from >= to => Err(format!("is empty; {fix}")),
        (Ok(from), Ok(to)) if to - from > 1_000_000 => Err(format!("is too long; {fix}")),
        (Ok(from), Ok(to)) => Ok(from..to),
        _ => Err(format!("is not a range; {fix}")),
    }
}

/// The default seeds of a sweep. A regression scenario has its own seeds; otherwise the class
/// determines their number.
pub fn seeds_of(scenario: &Scenario) -> Vec<u64> {
    match (&scenario.regression, scenario.class) {
        (Some(regression), _) => regression.seeds.clone(),
        (None, Class::Quick) => (1..201).collect(),
        (None, Class::Long) => (1..11).collect(),
        (None, Class::Huge) => (1..3).collect(),
    }
}

/// Parses the number of parallel runs.
pub fn jobs(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(jobs @ 1..=1_024) => Ok(jobs),
        _ => Err("is not a number of parallel runs; use 1 to 1024".to_owned()),
    }
}

/// The default number of parallel runs: one per processor.
pub fn processors() -> usize {
    thread::available_parallelism().map_or(1, |n| n.get())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_range_of_seeds_leaves_its_end_out() {
        assert_eq!(seeds("1..4").map(Iterator::count), Ok(3));
        for bad in ["4", "4..4", "5..4", "a..b", "1..=3", "..3", "0..99999999"] {
            assert!(seeds(bad).is_err_and(|error| error.contains("1..9")), "{bad}");
        }
    }

    #[test]
    fn larger_scenarios_are_swept_with_fewer_seeds() {
        let swept = |class: Class| {
            let mut scenario = Scenario::new("any", 3, Duration::from_secs(1));
            scenario.class = class;
            seeds_of(&scenario).len()
        };
        assert_eq!([Class::Quick, Class::Long, Class::Huge].map(swept), [200, 10, 2]);
    }
}
