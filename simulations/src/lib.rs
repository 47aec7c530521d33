//! A deterministic simulator for Headcount clusters.
//!
//! This crate is meant for users who build scenarios in Rust. `headcount sim` runs scenario files
//! without any code.
//!
//! It runs thousands of real [`headcount_swim::Engine`]s in one thread, in virtual time, on the
//! real bytes that they send. A scenario makes the network lose, delay and cut messages, and makes
//! processes crash, freeze and restart. Checkers compare the events of all nodes with the ground
//! truth. The same scenario and seed give the same [`Report::trace_hash`].
//!
//! A scenario is a TOML file ([`Scenario`] describes every field) or built in Rust:
//!
//! ```
//! use std::time::Duration;
//!
//! use headcount_sim::{Expect, Fault, Scenario, Simulation, Targets};
//!
//! let secs = Duration::from_secs;
//! let scenario = Scenario::new("one-of-eight-crashes", 8, secs(60))
//!     .fault(Fault::crash(secs(20), Targets::nodes(&["n3"])))
//!     .expect(Expect { detect_within: Some(secs(20)), ..Expect::converge_within(secs(20)) });
//! let report = Simulation::new(&scenario, 1)?.run();
//! assert!(report.passed(), "{report}");
//!
//! // Or step by step:
//! let mut simulation = Simulation::new(&scenario, 1)?;
//! simulation.run_for(secs(10));
//! simulation.partition(&[&[0, 1, 2]]);
//! simulation.run_for(secs(5));
//! let members = simulation.engine(0).map(|engine| engine.members().count());
//! assert_eq!(members, Some(8));
//! # Ok::<(), headcount_sim::ScenarioError>(())
//! ```

mod built_in;
mod checkers;
#[cfg(feature = "lab")]
mod experiments;
mod ground_truth;
mod history;
mod network;
mod record;
mod report;
mod scenario;
mod simulation;
pub mod swarm;
mod util;

pub use built_in::BUILT_IN_SCENARIOS;
pub use checkers::Packets;
#[cfg(feature = "lab")]
pub use experiments::{adaptive, calibration, detection, quality, scale, warning, week};
#[cfg(feature = "planted-bugs")]
pub use headcount_swim::Rules;
#[doc(hidden)]
pub use history::timeline::TimelineLine;
pub use network::{Delivery, DropReason, Fate, Latency};
pub use record::{
    AttributeChange, CarriedClaim, Entry, EntryKind, EventKind, MembershipChange,
    MembershipChangeKind, Message, ObservedEvent, RunSummary, Second, Selection, Step, Timeline,
    Traffic,
};
pub use report::{Check, Met, Outcome, Report};
pub use scenario::shrink::{Attempt, Limits, Shrunk, shrink};
pub use scenario::{
    BlockFault, ChurnFault, Class, ClockFault, DelayFault, Direction, EngineSettings, EventRule,
    Expect, ExtraFault, ExtraFaultKind, Fault, FreezeFault, FrozenTimers, GilbertFault, HangUp,
    LatencyFault, MetricRule, MtuFault, NetworkSettings, PartitionFault, Protocol, RateFault,
    Regression, ReorderFault, RestartFault, Scenario, ScenarioError, SeedsFault, Shown, SlowFault,
    Start, StatusRule, StreamFault, StreamTrouble, Targets, UpdateFault, WillSettings, WriteFault,
};
pub use simulation::Simulation;

/// Runs a scenario twice with one seed. Adds a check to the report: whether both runs were equal.
///
/// # Errors
/// [`ScenarioError`] names the invalid field and what to change.
pub fn run_twice(scenario: &Scenario, seed: u64) -> Result<Report, ScenarioError> {
    let first = Simulation::new(scenario, seed)?.run();
    let second = Simulation::new(scenario, seed)?.run();
    let mut check = checkers::determinism::compare(&first, &second);
    if !check.pass {
        check.detail.push('\n');
        check.detail.push_str(&scenario.replay(seed));
    }
    let mut report = first;
    report.checks.push(check);
    Ok(report)
}
