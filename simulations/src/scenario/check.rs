//! Checks values that the types alone do not restrict.

use std::net::SocketAddr;
use std::time::Duration;

use headcount_store::Limits;
use headcount_swim::{Detector, VOTERS_MAX};

use crate::checkers::completeness::MEMBERS_MAX;
use crate::network::PACKET_HEADER_BYTES;
use crate::scenario::fault::{Fault, RestartFault};
use crate::scenario::labels::{self, Label};
use crate::scenario::{Scenario, ScenarioError};
use crate::util::duration::show;

/// At most this many nodes start, and at most this many join by one fault.
const MOST_NODES: usize = 1_000_000;

/// A packet contains at least its headers.
const LEAST_MTU: usize = PACKET_HEADER_BYTES;
/// The length field of a packet has 16 bits.
const MOST_MTU: usize = 65_535;

/// Virtual time has steps of one microsecond.
pub(super) const SHORTEST: Duration = Duration::from_micros(1);
pub(super) const LONGEST: Duration = Duration::from_secs(24 * 60 * 60);

/// Longest processing time of a message.
const MOST_WORK: Duration = Duration::from_secs(10);
/// At most this many messages queue at a slow process.
const MOST_QUEUED: usize = 1_000_000;
/// Maximum number of keys per node.
const MOST_KEYS: usize = 1_000_000;
/// Smallest share of the processor.
const LEAST_CPU: f64 = 0.001;

/// The path of a value: keys and indices, outermost first.
pub(super) type FieldPath = Vec<PathStep>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PathStep {
    Key(&'static str),
    Item(usize),
}

/// An invalid value: its path, and what to change.
pub(super) struct Wrong {
    pub(super) path: FieldPath,
    pub(super) problem: String,
}

impl Scenario {
    /// Checks a scenario that was built in Rust. Scenarios from files are checked already.
    ///
    /// # Errors
    /// [`ScenarioError`] names the field and what to change.
    pub fn check(&self) -> Result<(), ScenarioError> {
        self.validate().map_err(|wrong| self.as_written(wrong)).map_err(|wrong| ScenarioError {
            file: self.file.clone(),
            line: None,
            field: show_path(&wrong.path),
            problem: wrong.problem,
        })
    }

    pub(super) fn validate(&self) -> Result<(), Wrong> {
        let root = |field| vec![PathStep::Key(field)];
        within(root("nodes"), self.nodes, 1, MOST_NODES)?;

        let start = |field| vec![PathStep::Key("start"), PathStep::Key(field)];
        within(start("seeds"), self.start.seeds, 1, self.nodes)?;
        if self.start.known && !self.start.interval.is_zero() {
            let problem = "excludes `known`, with which all start at once; leave one out";
            return Err(Wrong { path: start("interval"), problem: problem.to_owned() });
        }

        let network = |field| vec![PathStep::Key("network"), PathStep::Key(field)];
        within(network("loss"), self.network.loss, 0.0, 1.0)?;
        let latency = self.network.latency.check();
        latency.map_err(|problem| Wrong { path: network("latency"), problem })?;

        let engine = |field| vec![PathStep::Key("engine"), PathStep::Key(field)];
        if !self.engine.voters.is_empty() && self.engine.expected_size.is_some() {
            let problem = "excludes `voters`; a majority is of the one or the other; leave one out";
            return Err(Wrong { path: engine("expected_size"), problem: problem.to_owned() });
        }

        let mut voters = 0_usize;
        for label in &self.engine.voters {
            let problem = |problem| Wrong { path: engine("voters"), problem };
            self.validate_label(label).map_err(problem)?;
            // Counted here, because `config` builds every name of a range.
            if let Some(Label::Range(first, last)) = labels::parse(label) {
                voters = voters.saturating_add(last - first + 1);
            }
            if voters > VOTERS_MAX {
                return Err(problem(format!("has more than {VOTERS_MAX} voters; name fewer")));
            }
        }

        if let Err(error) = self.engine.config().check() {
            let field = error.field.trim_start_matches("limits.");
            let path = vec![PathStep::Key("engine"), PathStep::Key(field)];
            let problem = format!("{} is out of range; use {}", error.value, error.range);
            return Err(Wrong { path, problem });
        }

        for (i, fault) in self.faults.iter().enumerate() {
            self.validate_fault(i, fault)?;
        }
        self.validate_hang_ups()?;
        self.validate_expect()
    }

    fn validate_hang_ups(&self) -> Result<(), Wrong> {
        let list = [PathStep::Key("wills"), PathStep::Key("hang_ups")];
        for (i, hang_up) in self.wills.hang_ups.iter().enumerate() {
            let path = |field| [&list[..], &[PathStep::Item(i), PathStep::Key(field)]].concat();
            if !self.wills.enabled {
                let problem = "need fast crash detection; set `wills.enabled = true`".to_owned();
                return Err(Wrong { path: list.to_vec(), problem });
            }
            within_time(path("at"), hang_up.at, Duration::ZERO, self.duration)?;
            within_time(path("down"), hang_up.down, Duration::ZERO, LONGEST)?;
            for label in &hang_up.nodes {
                self.validate_label(label)
                    .map_err(|problem| Wrong { path: path("nodes"), problem })?;
            }
        }
        Ok(())
    }

    fn validate_fault(&self, i: usize, fault: &Fault) -> Result<(), Wrong> {
        let path = |field| vec![PathStep::Key("faults"), PathStep::Item(i), PathStep::Key(field)];
        let wrong = |field, problem| Wrong { path: path(field), problem };
        self.validate_times(fault.at(), fault.until(), &path)?;
        for (field, labels) in fault.labels() {
            for label in labels {
                self.validate_label(label).map_err(|problem| wrong(field, problem))?;
            }
        }
        if fault.affects_no_node() {
            let problem = "affects no node; name nodes, or set `random`".to_owned();
            return Err(wrong("nodes", problem));
        }
        match fault {
            Fault::Extra(fault) => self.validate_extra_fault(fault, &path),
            _ => validate_values(fault, &path),
        }
    }

    fn validate_times(
        &self,
        at: Duration,
        until: Option<Duration>,
        path: &impl Fn(&'static str) -> FieldPath,
    ) -> Result<(), Wrong> {
        let ends = [("at", Some(at)), ("until", until)];
        for (field, at) in ends.into_iter().filter_map(|(field, at)| Some((field, at?))) {
            if at > self.duration {
                let problem = format!(
                    "{} is after the end; make it at most the duration, {}",
                    show(at),
                    show(self.duration)
                );
                return Err(Wrong { path: path(field), problem });
            }
        }
        if until.is_some_and(|until| until <= at) {
            let problem = format!("must be later than `at`, {}", show(at));
            return Err(Wrong { path: path("until"), problem });
        }
        Ok(())
    }

    /// Whether the detector promises completeness for this cluster.
    pub(crate) fn promises_completeness(&self) -> bool {
        self.engine.config().detector == Detector::Observers && self.most_nodes() <= MEMBERS_MAX
    }

    /// The number of nodes if every possible join happens, without namesakes.
    pub(crate) fn most_nodes(&self) -> usize {
        let joining = self.faults.iter().map(|fault| match fault {
            Fault::Join { count, .. } => *count,
            Fault::Churn(churn) if churn.join > 0 => churn.most_steps(),
            _ => 0,
        });
        joining.fold(self.nodes, usize::saturating_add)
    }

    pub(super) fn validate_label(&self, label: &str) -> Result<(), String> {
        // Reads all faults, so it is called only for nodes that join later.
        let last = || self.most_nodes() - 1;
        match labels::parse(label) {
            None => Err(format!("`{label}` is not a node; write n3, n3-n7 or n3#2")),
            Some(Label::Range(_, node) | Label::Copy(node, _))
                if node >= self.nodes && node > last() =>
            {
                let size = self
                    .written_for()
                    .map(|nodes| format!(", and the scenario was written for {nodes} nodes"));
                Err(format!(
                    "there is no {label}; the nodes are n0 to n{}{}",
                    last(),
                    size.unwrap_or_default()
                ))
            }
            Some(_) => Ok(()),
        }
    }
}

/// Checks the fields of a fault that have ranges.
fn validate_values(fault: &Fault, path: &impl Fn(&'static str) -> FieldPath) -> Result<(), Wrong> {
    validate_process(fault, path)?;
    validate_link(fault, path)?;
    validate_operator(fault, path)
}

fn validate_process(fault: &Fault, path: &impl Fn(&'static str) -> FieldPath) -> Result<(), Wrong> {
    let wrong =
        |field, problem: &str| Err(Wrong { path: path(field), problem: problem.to_owned() });

    match fault {
        Fault::Namesake { nodes, .. } if nodes.is_empty() => {
            wrong("nodes", "affects no node; name nodes")
        }
        Fault::Restart(restart) => {
            let RestartFault { swap, new_address, interval, .. } = restart;
            if *swap && (*new_address || !interval.is_zero()) {
                return wrong(
                    "swap",
                    "needs addresses in use, and all nodes down; drop `new_address`, `interval`",
                );
            }
            if *swap && restart.nodes.is_empty() && restart.random < 2 {
                return wrong("swap", "needs two nodes or more; name them, or set `random`");
            }
            match restart.cluster.as_deref() {
                Some("") => wrong("cluster", "is empty; give it a name"),
                _ => Ok(()),
            }
        }
        Fault::Freeze(freeze) => check_repetition(("frozen", freeze.frozen), freeze.open, path),
        Fault::Join { count, .. } => within(path("count"), *count, 1, MOST_NODES),
        Fault::Slow(slow) => {
            within_time(path("per_message"), slow.per_message, SHORTEST, MOST_WORK)?;
            within_time(path("late_by"), slow.late_by, Duration::ZERO, LONGEST)?;
            within(path("cpu"), slow.cpu, LEAST_CPU, 1.0)?;
            within(path("buffer"), slow.buffer, 1, MOST_QUEUED)
        }
        Fault::Clock(clock) if clock.jump_us == 0 && clock.drift == 0.0 => {
            wrong("drift", "changes nothing; set `drift` or `jump`")
        }
        Fault::Clock(clock) => within(path("drift"), clock.drift, -0.5, 1.0),
        Fault::Churn(churn) => {
            within_time(path("interval"), churn.interval, Duration::from_millis(1), LONGEST)?;
            within(path("most_down"), churn.most_down, 1, MOST_NODES)?;
            match [churn.join, churn.leave, churn.crash, churn.restart] {
                [0, 0, 0, 0] => wrong("join", "never happens, like all other steps; set a weight"),
                _ => Ok(()),
            }
        }
        _ => Ok(()),
    }
}

fn validate_link(fault: &Fault, path: &impl Fn(&'static str) -> FieldPath) -> Result<(), Wrong> {
    let wrong =
        |field, problem: &str| Err(Wrong { path: path(field), problem: problem.to_owned() });

    match fault {
        Fault::Cut { from: None, to: None, .. } => {
            wrong("from", "cuts off all nodes; name senders or receivers")
        }
        Fault::Partition(partition) => {
            if partition.sides.is_empty() && partition.random == 0 {
                let problem = r#"has no side; set `random`, or name a side: nodes = ["n0-n1"]"#;
                return wrong("sides", problem);
            }
            check_repetition(("cut", partition.cut), partition.open, path)
        }
        Fault::Loss(fault) | Fault::Duplicate(fault) | Fault::Corrupt(fault) => {
            within(path("rate"), fault.rate, 0.0, 1.0)
        }
        Fault::Gilbert(fault) => {
            within(path("enter"), fault.enter, 0.0, 1.0)?;
            within(path("leave"), fault.leave, 0.0, 1.0)?;
            within(path("loss_good"), fault.loss_good, 0.0, 1.0)?;
            within(path("loss_bad"), fault.loss_bad, 0.0, 1.0)
        }
        Fault::Mtu(fault) => within(path("bytes"), fault.bytes, LEAST_MTU, MOST_MTU),
        Fault::Latency(fault) => {
            fault.latency.check().map_err(|problem| Wrong { path: path("latency"), problem })
        }
        Fault::Reorder(reorder) => {
            within(path("rate"), reorder.rate, 0.0, 1.0)?;
            within_time(path("by"), reorder.by, SHORTEST, LONGEST)
        }
        _ => Ok(()),
    }
}

fn validate_operator(
    fault: &Fault,
    path: &impl Fn(&'static str) -> FieldPath,
) -> Result<(), Wrong> {
    let wrong =
        |field, problem: &str| Err(Wrong { path: path(field), problem: problem.to_owned() });

    match fault {
        Fault::Update(update) => {
            if update.tags.is_empty() && update.serving.is_none() {
                return wrong("tags", "changes nothing; set `tags` or `serving`");
            }
            let Some(interval) = update.interval else { return Ok(()) };
            within_time(path("interval"), interval, Duration::from_millis(1), LONGEST)
        }
        Fault::Write(write) => {
            within(path("keys"), write.keys, 1, MOST_KEYS)?;
            within(path("batch"), write.batch, 1, write.keys)?;
            within(path("bytes"), write.bytes, 0, Limits::default().value_bytes)?;
            let Some(interval) = write.interval else { return Ok(()) };
            within_time(path("interval"), interval, Duration::from_millis(1), LONGEST)
        }
        Fault::Seeds(fault) => fault.seeds.iter().try_for_each(|seed| {
            if labels::parse(seed).is_some() || seed.parse::<SocketAddr>().is_ok() {
                return Ok(());
            }
            let problem = format!("`{seed}` is not a seed; write n3, n3-n7, n3#2 or 10.9.9.9:7946");
            Err(Wrong { path: path("seeds"), problem })
        }),
        _ => Ok(()),
    }
}

/// Checks repeated faults: the duration of each one, and the time between two.
fn check_repetition(
    (field, lasts): (&'static str, Option<Duration>),
    open: Duration,
    path: &impl Fn(&'static str) -> FieldPath,
) -> Result<(), Wrong> {
    if lasts.is_some_and(|lasts| lasts.is_zero()) {
        let problem = "is zero; leave it out for a single one".to_owned();
        return Err(Wrong { path: path(field), problem });
    }
    if lasts.is_some() == open.is_zero() {
        let problem = format!("goes with `{field}`; set both, or none for a single one");
        return Err(Wrong { path: path("open"), problem });
    }
    Ok(())
}

pub(super) fn within_time(
    path: FieldPath,
    value: Duration,
    least: Duration,
    most: Duration,
) -> Result<(), Wrong> {
    if value >= least && value <= most {
        return Ok(());
    }
    let (value, least, most) = (show(value), show(least), show(most));
    Err(Wrong { path, problem: format!("{value} is out of range; use {least} to {most}") })
}

pub(super) fn within<T>(path: FieldPath, value: T, least: T, most: T) -> Result<(), Wrong>
where
    T: PartialOrd + std::fmt::Display,
{
    // This form puts a NaN out of range.
    if value >= least && value <= most {
        return Ok(());
    }
    let problem = format!("{value} is out of range; use {least} to {most}");
    Err(Wrong { path, problem })
}

pub(super) fn show_path(path: &[PathStep]) -> String {
    path.iter().fold(String::new(), |text, step| match step {
        PathStep::Key(key) if text.is_empty() => (*key).to_owned(),
        PathStep::Key(key) => format!("{text}.{key}"),
        PathStep::Item(i) => format!("{text}[{i}]"),
    })
}
