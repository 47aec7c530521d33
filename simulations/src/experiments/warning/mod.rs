//! Measures the early warning, with members that degrade until they crash, and in clusters without
//! any.
//!
//! ```text
//! Decline + seed ──> scenario ──> once a second, for every member: the worst level at any engine,
//!                                     │  by the engines' early warning and by plain thresholds
//!                                     v
//!                       alarm while it declines:             found, with a lead time
//!                       alarm at other times or for others:  false alarm
//! ```
//! Every run also has disturbances that are not a decline: pauses, a burst of loss, a route change.
//! The parameters were tuned with seeds below 1,000; `docs/measurements/health.md` uses others.
//!
//! One of 24 nodes degrades for two minutes and then dies. There are four kinds of degradation:
//!
//! - `slow-leak`: the node processes messages more and more slowly.
//! - `growing-pauses`: the node stalls for longer and longer.
//! - `dying-link`: the node loses more and more packets.
//! - `overload`: the node gets less and less CPU time.
//!
//! Each kind runs with 40 seeds. The rows `all` also include 40 runs without any degradation.

mod decline;

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::{MemberId, Time};
use headcount_swim::{DEGRADING, Engine};

use crate::experiments::common::{SECOND, engines};
use crate::record::EventKind;
use crate::scenario::ScenarioError;
use crate::simulation::Simulation;

pub use decline::Decline;
use decline::{DECLINE_FROM, NODES};

/// An alarm ends when its level has been below one half for this long.
const OVER_AFTER: Duration = Duration::from_secs(10);

/// Alarms about the declining member count as right until this long after its failure.
const GRACE: Duration = Duration::from_secs(5);

/// Loss counts only with at least this many pings.
const SAMPLES_MIN: u32 = 16;

/// A source of alarms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Method {
    /// The early warning of the engine, at 50 % or more.
    Warning,
    /// Fixed thresholds for loss and latency of a link.
    Threshold {
        /// Loss in percent of the latest pings.
        loss: u8,
        /// Latency in milliseconds.
        latency: u32,
    },
}

impl Method {
    /// All compared methods.
    pub const ALL: [Method; 4] = [
        Method::Warning,
        Method::Threshold { loss: 10, latency: 50 },
        Method::Threshold { loss: 20, latency: 100 },
        Method::Threshold { loss: 30, latency: 200 },
    ];

    /// Its name for tables.
    pub fn name(self) -> String {
        match self {
            Method::Warning => "early warning".to_owned(),
            Method::Threshold { loss, latency } => format!("loss {loss} % or {latency} ms"),
        }
    }

    /// Passes the level of each peer, as `engine` sees it, to `report`. A level of 1 or more is an
    /// alarm.
    fn levels(self, engine: &Engine, now: Time, report: &mut impl FnMut(MemberId, f32)) {
        match self {
            Method::Warning => {
                for record in engine.table().live() {
                    report(
                        record.id(),
                        f32::from(engine.warning(record.id(), now)) / f32::from(DEGRADING),
                    );
                }
            }
            Method::Threshold { loss, latency } => {
                for link in engine.links(now) {
                    let condition = link.condition;
                    let counts = condition.samples >= SAMPLES_MIN;
                    let lost = if counts { condition.loss } else { 0.0 };
                    let took = condition.latency.unwrap_or_default().as_secs_f32() * 1_000.0;
                    report(link.peer, (lost * 100.0 / f32::from(loss)).max(took / latency as f32));
                }
            }
        }
    }
}

/// The alarms of one method in one run.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct AlarmCounts {
    /// Alarms about the declining member, while it declines.
    pub right: usize,
    /// All other alarms.
    pub wrong: usize,
    /// Seconds from the first right alarm to the failure.
    pub lead_s: Option<f64>,
}

/// The result of one run.
#[derive(Clone, Debug, PartialEq)]
pub struct WarningTrial {
    /// The alarms of each of [`Method::ALL`].
    pub findings: Vec<AlarmCounts>,
    /// Observed time, summed over all members, in hours.
    pub member_hours: f64,
}

/// The state of the alarms of one method.
#[derive(Default)]
struct Alarms {
    /// Current alarms, and when each was last confirmed.
    raised: BTreeMap<MemberId, Time>,
    /// All alarms and when they were raised.
    log: Vec<(MemberId, Time)>,
}

impl Alarms {
    /// Updates the alarms with the current level of each member.
    fn update(&mut self, now: Time, levels: &BTreeMap<MemberId, f32>) {
        for (id, level) in levels {
            if *level >= 1.0 && !self.raised.contains_key(id) {
                self.log.push((*id, now));
                self.raised.insert(*id, now);
            } else if *level >= 0.5
                && let Some(last) = self.raised.get_mut(id)
            {
                *last = now;
            }
        }
        self.raised.retain(|_, last| *last + OVER_AFTER > now);
    }

    fn finding(&self, declining: MemberId, decline: (Time, Option<Time>)) -> AlarmCounts {
        let (begins, failed) = decline;
        let until = failed.map_or(Time::MAX, |failed| failed + GRACE);
        let is_right =
            |(id, at): &&(MemberId, Time)| *id == declining && *at >= begins && *at <= until;
        let right = self.log.iter().filter(is_right).count();
        let first = self.log.iter().find(is_right).map(|(_, at)| *at);
        let before = first.zip(failed).filter(|(first, failed)| first < failed);
        let lead_s = before.map(|(first, failed)| failed.since(first).as_secs_f64());
        AlarmCounts { right, wrong: self.log.len() - right, lead_s }
    }
}

/// Runs one simulation.
///
/// # Errors
/// [`ScenarioError`] if the settings are invalid.
pub fn play(decline: Decline, seed: u64) -> Result<WarningTrial, ScenarioError> {
    let (scenario, declining) = decline.scenario(seed);
    let mut simulation = Simulation::new(&scenario, seed)?;

    let ends = Time::ZERO + scenario.duration;
    let mut alarms: Vec<Alarms> = Method::ALL.iter().map(|_| Alarms::default()).collect();
    // Engines first have to learn about their links.
    simulation.run_until(Time::ZERO + decline::SETTLES);
    while simulation.now() < ends {
        simulation.run_for(SECOND);
        let now = simulation.now();
        for (method, alarms) in Method::ALL.iter().zip(&mut alarms) {
            let mut levels = BTreeMap::new();
            for engine in engines(&simulation) {
                method.levels(engine, now, &mut |id, level| {
                    let worst: &mut f32 = levels.entry(id).or_default();
                    *worst = worst.max(level);
                });
            }
            alarms.update(now, &levels);
        }
    }

    let declining = MemberId::of(&declining);
    let failed = |event: &&crate::ObservedEvent| {
        event.kind == EventKind::Failed && event.subject == Some(declining)
    };
    let failed = simulation.events().find(failed).map(|event| event.at);
    // In a calm cluster no alarm is right.
    let begins = if decline == Decline::None { Time::MAX } else { Time::ZERO + DECLINE_FROM };
    let findings =
        alarms.iter().map(|alarms| alarms.finding(declining, (begins, failed))).collect();
    let watched = scenario.duration - decline::SETTLES;
    Ok(WarningTrial { findings, member_hours: watched.as_secs_f64() / 3_600.0 * NODES as f64 })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(s: u64) -> Time {
        Time::from_micros(s * 1_000_000)
    }

    #[test]
    fn an_alarm_is_raised_once_until_it_ends() {
        let id = MemberId::of("x");
        let mut alarms = Alarms::default();
        for (s, level) in [(1, 1.0), (2, 0.6), (8, 0.4), (9, 1.2), (11, 0.4), (19, 0.4), (20, 1.0)]
        {
            alarms.update(at(s), &[(id, level)].into());
        }
        assert_eq!(alarms.log, [(id, at(1)), (id, at(20))]);
    }

    #[test]
    fn alarms_are_right_while_the_member_declines() {
        let (declining, well) = (MemberId::of("ill"), MemberId::of("well"));
        let log = vec![
            (declining, at(5)),
            (declining, at(12)),
            (well, at(13)),
            (declining, at(22)),
            (declining, at(30)),
        ];
        let alarms = Alarms { log, ..Alarms::default() };
        let finding = alarms.finding(declining, (at(10), Some(at(20))));
        assert_eq!(finding, AlarmCounts { right: 2, wrong: 3, lead_s: Some(8.0) });
        let late = alarms.finding(declining, (at(21), Some(at(20))));
        assert_eq!(late, AlarmCounts { right: 1, wrong: 4, lead_s: None });
    }
}
