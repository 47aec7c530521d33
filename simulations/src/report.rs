//! The report of a run.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::Serialize;

use crate::checkers::wording::plural;

/// How often faults affected a node in each state, by kind of fault and by state. A node may be in
/// several states at once. `simulation/cluster/faults/node_states.rs` defines the states.
pub type Met = BTreeMap<&'static str, BTreeMap<&'static str, u64>>;

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Check {
    /// Name of the check.
    pub name: String,
    /// Whether it passed. A skipped check does not fail a run. Its `pass` is true.
    pub pass: bool,
    /// Whether the run gave the check nothing to measure. `detail` then says why.
    pub skipped: bool,
    /// What was found. If it failed, the last line is the command that replays the run.
    pub detail: String,
}

impl Check {
    pub(crate) fn new(name: &str, pass: bool, detail: impl Into<String>) -> Check {
        Check { name: name.to_owned(), pass, skipped: false, detail: detail.into() }
    }

    /// The value of [`Check::skipped`].
    pub fn is_skipped(&self) -> bool {
        self.skipped
    }
}

/// The report of a run. Serialized, its fields are those of `headcount sim run --json`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Report {
    /// Name of the scenario.
    pub scenario: String,
    /// The seed.
    pub seed: u64,
    /// Number of nodes, with those that joined later.
    pub nodes: usize,
    /// Virtual time in seconds.
    pub virtual_s: f64,
    /// Real time in seconds. 0 until [`Report::took`] sets it, since simulations read no clock.
    pub wall_s: f64,
    /// XXH3 over every delivery and every event, in hexadecimal. Equal runs have equal hashes.
    pub trace_hash: String,
    /// Results of all checks.
    pub checks: Vec<Check>,
    /// Measurements by name. Names end in their unit. The metrics that this table omits count
    /// messages and events over all nodes, mostly like the counters of real nodes.
    ///
    /// | metric | meaning |
    /// |---|---|
    /// | `converged_s` | the time from the last change to the cluster until views are equal |
    /// | `first_failed_s`, `all_failed_s` | the time from a crash until the first and the last node declare it; the median over all `crashes`, and with `_max_s` the maximum; likewise `first_suspected_s` |
    /// | `false_failures`, `excused_failures` | reports that a running member has failed, without and with an excuse; `_at_healthy` counts the false reports by nodes without a fault |
    /// | `running_members_failed` | the number of members that those reports name |
    /// | `bytes_per_node_s`, `peak_bytes_per_node_s` | the mean traffic that a node sends; that of the busiest node in its busiest 10 s |
    /// | `calm_bytes_per_node_s`, `idle_*` | the mean in the last 10 s; the time and rates of `idle_within` |
    /// | `views_judged`, `views_excused` | the running members whose views are compared at the end, and the other running members |
    /// | `fault_traffic`, `fault_probes` | the rate of datagrams per process during faults of ten periods or more (if there is none, for ten periods after each fault), divided by the idle rate; the same without gossip |
    /// | `faults_fired`, `fault_N_*` | the faults that took effect; the nodes and messages that `faults[N]` affected |
    /// | `failures_proven`, `failures_checked` | failures found by fast crash detection; doubtful failures that were verified |
    /// | `peak_*` (others) | the most entries that a bounded table or queue of any node held |
    /// | `keys_*` | the delay and the cost of writes |
    pub metrics: BTreeMap<String, f64>,
    /// The states that nodes were in when faults affected them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub met: Met,
    /// Why the scenario is expected to fail, if it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_to_fail: Option<String>,
}

/// The result of a run, compared with what the scenario expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// All checks passed.
    Passed,
    /// A check failed.
    Failed,
    /// A check failed, as the scenario expects.
    FailedAsExpected,
    /// All checks passed, but the scenario expects a failure. Remove `expected_to_fail`.
    PassedUnexpectedly,
}

impl Outcome {
    /// Whether the result is the expected one.
    pub fn is_good(self) -> bool {
        matches!(self, Outcome::Passed | Outcome::FailedAsExpected)
    }
}

impl Report {
    /// Sets the real time of the run.
    pub fn took(self, wall: Duration) -> Report {
        Report { wall_s: wall.as_secs_f64(), ..self }
    }

    /// Whether all checks passed.
    pub fn passed(&self) -> bool {
        self.checks.iter().all(|check| check.pass)
    }

    /// The result, compared with what the scenario expects.
    pub fn outcome(&self) -> Outcome {
        match (self.passed(), &self.expected_to_fail) {
            (true, None) => Outcome::Passed,
            (false, None) => Outcome::Failed,
            (false, Some(_)) => Outcome::FailedAsExpected,
            (true, Some(_)) => Outcome::PassedUnexpectedly,
        }
    }

    /// Finds a check by name.
    pub fn check(&self, name: &str) -> Option<&Check> {
        self.checks.iter().find(|check| check.name == name)
    }
}

impl fmt::Display for Report {
    /// A header line, and one line or more per check.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { scenario, seed, nodes, virtual_s, trace_hash, .. } = self;
        let nodes = plural(*nodes as u64, "node");
        writeln!(f, "{scenario} seed {seed}: {nodes}, {virtual_s} s, trace {trace_hash}")?;

        let metric = |name: &str| self.metrics.get(name).copied().unwrap_or_default();
        let is_strict = self.checks.iter().any(|check| check.name == "no_running_member_fails");
        if metric("excused_failures") > 0.0 {
            let advice = if is_strict {
                ""
            } else {
                "; to fail the run even if a fault is the cause, set \
                 expect.no_running_member_fails = true"
            };
            let count = metric("running_members_failed");
            let members = if count > 1.0 { "members were" } else { "member was" };
            writeln!(f, "  note: {count} running {members} declared failed{advice}")?;
        }

        for check in &self.checks {
            let mark = match (check.pass, check.skipped) {
                (false, _) => "FAIL",
                (true, true) => "skipped",
                (true, false) => "ok  ",
            };
            writeln!(f, "  {mark} {}: {}", check.name, check.detail.replace('\n', "\n       "))?;
        }

        match (self.outcome(), &self.expected_to_fail) {
            (Outcome::FailedAsExpected, Some(reason)) => {
                writeln!(f, "  failed as expected: {reason}")
            }
            (Outcome::PassedUnexpectedly, Some(reason)) => {
                writeln!(f, "  passed, though expected to fail: {reason}")
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
pub(crate) fn fixture(trace_hash: &str) -> Report {
    Report {
        scenario: "s".to_owned(),
        seed: 1,
        nodes: 2,
        virtual_s: 3.0,
        wall_s: 0.0,
        trace_hash: trace_hash.to_owned(),
        checks: Vec::new(),
        metrics: BTreeMap::new(),
        met: Met::new(),
        expected_to_fail: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_was_expected_to_fail_must_fail() {
        let outcome = |pass, reason: Option<&str>| {
            let checks = vec![Check::new("a", true, ""), Check::new("b", pass, "")];
            let expected_to_fail = reason.map(str::to_owned);
            Report { checks, expected_to_fail, ..fixture("00") }.outcome()
        };
        assert_eq!(outcome(true, None), Outcome::Passed);
        assert_eq!(outcome(false, None), Outcome::Failed);
        assert_eq!(outcome(false, Some("why")), Outcome::FailedAsExpected);
        assert_eq!(outcome(true, Some("why")), Outcome::PassedUnexpectedly);
        assert!(!Outcome::PassedUnexpectedly.is_good());
    }
}
