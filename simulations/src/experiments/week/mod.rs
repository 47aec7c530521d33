//! Simulates a long time in which members fail and return, and compares the history of one node
//! with the ground truth.

mod actual;
mod observer_history;
mod plan;

use std::time::Duration;

use headcount_analytics::{HistoryReport, Totals};
use headcount_state::Time;

use crate::ground_truth::Cause;
use crate::scenario::{EngineSettings, FrozenTimers, Scenario, ScenarioError, Start};
use crate::simulation::Simulation;
use plan::{Act, PlannedAction};

pub(crate) use observer_history::ObserverHistory;

/// The observing node. No fault affects it.
const OBSERVER: usize = 0;

/// Detection time of the members. It is long, and so is the period; thus a week takes only a minute
/// to simulate.
pub const DETECTION_TIME: Duration = Duration::from_secs(25);

/// Parameters of the simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Week {
    /// Number of members besides the observer, 3 to 10,000. If there are few, all may be down at
    /// once. Then the observer is isolated and records nothing.
    pub members: usize,
    /// Simulated time, an hour to a year.
    pub span: Duration,
    /// Mean uptime of a member between two failures: ten minutes to a year.
    pub mean_uptime: Duration,
    /// The seed of all random numbers.
    pub seed: u64,
}

impl Default for Week {
    fn default() -> Week {
        let hours = |hours: u64| Duration::from_secs(hours * 3_600);
        Week { members: 100, span: hours(7 * 24), mean_uptime: hours(24), seed: 1 }
    }
}

/// The result.
#[derive(Clone, Debug, PartialEq)]
pub struct WeekReport {
    /// The observer's history at the end.
    pub seen: HistoryReport,
    /// All members, in the order of their numbers.
    pub members: Vec<Compared>,
}

/// The recorded and the actual history of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compared {
    /// Name of the member.
    pub name: String,
    /// Totals in the observer's history.
    pub seen: Totals,
    /// Actual totals, without suspicions and flaps. Uptime counts while a process runs. An outage
    /// lasts from a crash or the start of a freeze to the next start.
    pub actual: Totals,
}

impl Compared {
    /// Whether the numbers of failures, recoveries and restarts are right, and uptime and downtime
    /// differ by at most the detection time per outage.
    pub fn is_right(&self) -> bool {
        let Totals { failures, recoveries, restarts, repairs, .. } = self.actual;
        let counts = (failures, recoveries, restarts, repairs);
        let seen = &self.seen;
        counts == (seen.failures, seen.recoveries, seen.restarts, seen.repairs)
            && self.off_ms() <= self.allowed_ms()
    }

    /// Error of the downtime or of the uptime, whichever is larger.
    pub fn off_ms(&self) -> u64 {
        let down = self.seen.down_ms.abs_diff(self.actual.down_ms);
        down.max(self.seen.up_ms.abs_diff(self.actual.up_ms))
    }

    /// Allowed error. A crash is only known after its detection, and a start after its
    /// dissemination.
    pub fn allowed_ms(&self) -> u64 {
        self.outages() * DETECTION_TIME.as_millis() as u64
    }

    /// Number of outages, but at least one. Each allows an error of one detection time.
    pub fn outages(&self) -> u64 {
        self.actual.failures.max(1)
    }
}

impl Week {
    /// Runs the simulation. Passes the finished share to `progress` from time to time.
    ///
    /// # Errors
    /// [`ScenarioError`] names the invalid parameter.
    pub fn run(&self, mut progress: impl FnMut(f64)) -> Result<WeekReport, ScenarioError> {
        self.check()?;

        let engine =
            EngineSettings { detection_time: Some(DETECTION_TIME), ..EngineSettings::default() };
        let scenario = Scenario { engine, ..Scenario::new("week", self.members + 1, self.span) }
            .start(Start { known: true, ..Start::default() });
        let mut simulation = Simulation::new(&scenario, self.seed)?;
        simulation.keep_events(0);
        simulation.run_until(Time::ZERO);
        let known = ObserverHistory::new(OBSERVER, simulation.world().ground_truth.processes());
        simulation.hooks_mut().observer_history = Some(Box::new(known));

        let end = Time::ZERO + self.span;
        for PlannedAction { at, node, act } in plan::steps(self) {
            simulation.run_until(at);
            perform(&mut simulation, node, act);
            progress(at.as_secs_f64() / end.as_secs_f64());
        }
        simulation.run_until(end);
        progress(1.0);

        let history = simulation.hooks_mut().observer_history.take().unwrap_or_default();
        let seen = history.report(end);
        let members = (1..=self.members).map(|node| {
            let name = format!("n{node}");
            let found = seen.members.iter().find(|member| member.name.as_str() == name);
            let totals = found.map(|member| member.totals).unwrap_or_default();
            Compared {
                name,
                seen: totals,
                actual: actual::totals(&simulation.world().ground_truth, node, end),
            }
        });
        Ok(WeekReport { members: members.collect(), seen })
    }

    fn check(&self) -> Result<(), ScenarioError> {
        let hour = Duration::from_secs(3_600);
        let year = hour * 24 * 365;
        let wrong = |field: &str, problem: &str| {
            Err(ScenarioError {
                file: None,
                line: None,
                field: field.to_owned(),
                problem: problem.to_owned(),
            })
        };
        if !(3..=10_000).contains(&self.members) {
            return wrong("members", "is out of range; use 3 to 10000");
        }
        if !(hour..=year).contains(&self.span) {
            return wrong("span", "is out of range; use 1h to 365d");
        }
        if !(hour / 6..=year).contains(&self.mean_uptime) {
            return wrong("mean_uptime", "is out of range; use 10min to 365d");
        }
        Ok(())
    }
}

fn perform(simulation: &mut Simulation, node: usize, act: Act) {
    let now = simulation.now();
    match act {
        Act::Crash { silent } => {
            simulation.kill(node, silent);
        }
        Act::Start => simulation.start(node),
        Act::Restart => simulation.restart(node),
        Act::Leave => simulation.leave(node),
        Act::Freeze => {
            simulation.ground_truth_mut().trouble_begins(now, Cause::Freeze, &[node]);
            simulation.freeze(node, FrozenTimers::Stopped, Duration::from_millis(1));
        }
        Act::Thaw => {
            simulation.ground_truth_mut().trouble_ends_of(now, Cause::Freeze, node);
            simulation.thaw(node);
        }
    }
}
