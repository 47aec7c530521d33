//! Scenarios in which members degrade.

use std::time::Duration;

use crate::experiments::common::SECOND;
use crate::network::Latency;
use crate::scenario::{
    Direction, Fault, LatencyFault, RateFault, Scenario, SlowFault, Start, Targets,
};
use crate::util::random::Random;

pub(super) const NODES: usize = 24;

/// Start of the observation.
pub(super) const SETTLES: Duration = Duration::from_secs(60);

pub(super) const DECLINE_FROM: Duration = Duration::from_secs(150);
pub(super) const CRASH_AT: Duration = Duration::from_secs(270);

/// Number of steps in which the member degrades.
const STEPS: u32 = 24;

const LASTS: Duration = Duration::from_secs(300);

/// How a member degrades for two minutes, until it crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Decline {
    /// No member degrades.
    None,
    /// It gets slower: processing time per message grows exponentially from 0.1 to 250 ms.
    SlowLeak,
    /// It freezes every ten seconds, for 0.1 s at first and 2.7 s at last.
    GrowingPauses,
    /// Its link loses more and more datagrams, up to all.
    DyingLink,
    /// It gets less and less processor time.
    Overload,
}

impl Decline {
    /// All variants.
    pub const ALL: [Decline; 5] = [
        Decline::None,
        Decline::SlowLeak,
        Decline::GrowingPauses,
        Decline::DyingLink,
        Decline::Overload,
    ];

    /// Its name in lower case, with hyphens.
    pub const fn as_str(self) -> &'static str {
        match self {
            Decline::None => "calm",
            Decline::SlowLeak => "slow-leak",
            Decline::GrowingPauses => "growing-pauses",
            Decline::DyingLink => "dying-link",
            Decline::Overload => "overload",
        }
    }

    /// The scenario, and the label of the member that degrades.
    pub(super) fn scenario(self, seed: u64) -> (Scenario, String) {
        let mut rng = Random::new(seed, "decline");
        let median = [500, 2_000, 20_000][rng.below(3)];
        let latency = Latency::LogNormal {
            median: Duration::from_micros(median),
            sigma: [0.2, 0.4, 0.7][rng.below(3)],
        };
        let loss = [0.0, 0.005, 0.02][rng.below(3)];
        let mut order: Vec<usize> = (0..NODES).collect();
        rng.shuffle(&mut order);
        let label = |number: usize| format!("n{number}");
        let declining = label(order[0]);
        let name = format!("warning-{}", self.as_str());
        let mut faults = self.faults(&declining);
        faults.extend(disturbances(&mut rng, [order[1], order[2]].map(label)));
        let scenario = Scenario::new(&name, NODES, LASTS)
            .network(latency, loss)
            .start(Start { known: true, ..Start::default() });
        (faults.into_iter().fold(scenario, Scenario::fault), declining)
    }

    fn faults(self, label: &str) -> Vec<Fault> {
        let step = (CRASH_AT - DECLINE_FROM) / STEPS;
        let nodes = vec![label.to_owned()];

        let mut faults = Vec::new();
        for number in 0..STEPS {
            let (at, until) = (DECLINE_FROM + step * number, DECLINE_FROM + step * (number + 1));
            let share = f64::from(number + 1) / f64::from(STEPS);
            let slow = SlowFault { until: Some(until), ..SlowFault::new(at, &[label], SECOND) };
            match self {
                Decline::None => return Vec::new(),
                Decline::SlowLeak => {
                    let per_message = Duration::from_micros(whole(100.0 * 2_500_f64.powf(share)));
                    faults.push(Fault::Slow(SlowFault { per_message, ..slow }));
                }
                Decline::GrowingPauses if number % 2 == 0 => {
                    let pause = Duration::from_millis(whole(100.0 * 27_f64.powf(share)));
                    faults.push(freeze(at, pause, label));
                }
                Decline::GrowingPauses => {}
                Decline::DyingLink => {
                    let until = Some(until);
                    let nodes = nodes.clone();
                    let rate = share;
                    let loss = RateFault { at, until, nodes, rate, ..RateFault::default() };
                    faults.push(Fault::Loss(loss));
                }
                Decline::Overload => {
                    let cpu = whole(5_000.0 * 0.004_f64.powf(share)) as f64 / 10_000.0;
                    let per_message = Duration::from_micros(500);
                    faults.push(Fault::Slow(SlowFault { per_message, cpu, ..slow }));
                }
            }
        }

        faults.push(Fault::Crash { at: CRASH_AT, nodes, random: 0, silent: true });
        faults
    }
}

/// Rounds, so that the value is the same on every machine and in a file.
fn whole(value: f64) -> u64 {
    value.round() as u64
}

fn freeze(at: Duration, pause: Duration, node: &str) -> Fault {
    Fault::freeze(at, at + pause, Targets::nodes(&[node]))
}

/// Disturbances of any cluster: two nodes pause for a second, all links lose a little for a while,
/// and a route changes.
fn disturbances(rng: &mut Random, pausing: [String; 2]) -> Vec<Fault> {
    let mut some_time = |before: Duration| {
        let within = before - SETTLES - SECOND * 40;
        SETTLES + Duration::from_millis(whole(within.as_millis() as f64 * rng.unit()))
    };
    let mut faults: Vec<Fault> =
        pausing.iter().map(|node| freeze(some_time(LASTS), SECOND, node)).collect();
    let at = some_time(LASTS);
    let until = Some(at + SECOND * 15);
    faults.push(Fault::Loss(RateFault { at, until, rate: 0.15, ..RateFault::default() }));
    let at = some_time(LASTS);
    faults.push(Fault::Latency(LatencyFault {
        at,
        until: Some(at + SECOND * 30),
        latency: Latency::Constant(Duration::from_millis(20)),
        nodes: Vec::new(),
        random: 0,
        direction: Direction::Out,
    }));
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_decline_is_a_valid_scenario_that_ends_in_a_crash() {
        for decline in Decline::ALL {
            let (scenario, declining) = decline.scenario(7);
            assert_eq!(scenario.check(), Ok(()), "{}", decline.as_str());
            let dies = |fault: &Fault| matches!(fault, Fault::Crash { nodes, .. } if *nodes == [declining.clone()]);
            assert_eq!(scenario.faults.iter().any(dies), decline != Decline::None);
            let text = scenario.to_toml().unwrap();
            assert_eq!(Scenario::from_toml(&text), Ok(scenario));
        }
    }

    #[test]
    fn clusters_differ_by_seed() {
        assert_ne!(Decline::None.scenario(1), Decline::None.scenario(2));
    }
}
