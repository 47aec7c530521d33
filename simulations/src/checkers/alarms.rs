//! Checks that a calm cluster raises no alarm: from its forming until the first fault, on a network
//! without loss.
//!
//! The cluster has formed once every node has listed all nodes as live.

use std::collections::BTreeSet;

use headcount_state::Time;
use headcount_swim::Event;

use crate::checkers::wording::{moment, rounded};
use crate::checkers::{Finding, Violations};
use crate::scenario::Scenario;

#[derive(Debug)]
pub(crate) struct Alarms {
    nodes: usize,
    is_lossy: bool,
    /// The first fault, or the end of the run.
    until: Time,
    /// The nodes that have listed all nodes as live.
    complete: BTreeSet<usize>,
    formed: Option<Time>,
    violations: Violations,
}

impl Alarms {
    pub(crate) fn new(scenario: &Scenario) -> Alarms {
        let hang_ups = scenario.wills.hang_ups.iter().map(|hang_up| hang_up.at);
        let first_fault = hang_ups.chain(scenario.first_fault()).min();
        Alarms {
            nodes: scenario.nodes,
            is_lossy: scenario.network.loss > 0.0,
            until: Time::ZERO + first_fault.unwrap_or(scenario.duration),
            complete: BTreeSet::new(),
            formed: (scenario.start.known || scenario.nodes == 1).then_some(Time::ZERO),
            violations: Violations::default(),
        }
    }

    /// `live` is the number of live members that `node` lists after the event.
    pub(crate) fn observe(&mut self, now: Time, node: usize, event: &Event, live: usize) {
        if now >= self.until || self.is_lossy {
            return;
        }
        if self.formed.is_none() {
            self.complete.extend((live >= self.nodes).then_some(node));
            self.formed = (self.complete.len() == self.nodes).then_some(now);
        } else if is_alarm(event) {
            self.violations.add(|| format!("at {}, n{node} reported: {event}", moment(now)));
        }
    }

    pub(crate) fn finish(&self) -> Finding {
        match self.formed.filter(|formed| *formed < self.until) {
            _ if self.is_lossy => Finding::skipped("no_alarms", "the network loses packets"),
            None => {
                Finding::skipped("no_alarms", "the cluster had not formed before the first fault")
            }
            Some(formed) => {
                let calm = rounded(self.until.since(formed));
                let fine = format!("no suspicion or other alarm in the {calm} without a fault");
                self.violations.check("no_alarms", "no alarm without a fault", &fine)
            }
        }
    }
}

fn is_alarm(event: &Event) -> bool {
    match event {
        Event::Isolated | Event::Suspected(_) | Event::Failed(_) | Event::Unreachable(_) => true,
        Event::HealthChanged { from, health } => health.level > *from,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use headcount_swim::{ClusterHealth, HealthLevel};

    use super::*;
    use crate::{Fault, Targets};

    /// Two nodes have formed a cluster after 2 s, and one crashes at 10 s.
    fn check(loss: f64, seconds: u64, event: &Event) -> Finding {
        let crash = Fault::crash(Duration::from_secs(10), Targets::nodes(&["n1"]));
        let mut scenario = Scenario::new("calm", 2, Duration::from_secs(60)).fault(crash);
        scenario.network.loss = loss;
        let mut alarms = Alarms::new(&scenario);
        for now in 0..60 {
            let event = if now == seconds { event } else { &Event::Reconnected };
            alarms.observe(
                Time::from_millis(now * 1_000),
                now as usize % 2,
                event,
                if now == 0 { 1 } else { 2 },
            );
        }
        alarms.finish()
    }

    #[test]
    fn only_an_alarm_between_the_forming_and_the_first_fault_fails() {
        let passes = [1, 3, 9, 10].map(|seconds| check(0.0, seconds, &Event::Isolated).pass);
        assert_eq!(passes, [true, false, false, true]);
        assert!(check(0.01, 3, &Event::Isolated).detail.unnamed().contains("loses packets"));
    }

    #[test]
    fn every_built_in_scenario_that_begins_calmly_has_the_check() {
        for (name, text) in crate::BUILT_IN_SCENARIOS {
            let scenario = Scenario::from_toml(text).unwrap();
            let alarms = Alarms::new(&scenario);
            let is_calm = !alarms.is_lossy && alarms.until > Time::ZERO;
            assert_eq!(scenario.expect.no_alarms, is_calm, "{name}");
        }
    }

    #[test]
    fn only_a_worse_health_level_is_an_alarm() {
        let health = ClusterHealth {
            level: HealthLevel::Degraded,
            present: 1,
            suspect: 0,
            missing: 0,
            cause: None,
        };
        let passes = [HealthLevel::Healthy, HealthLevel::Failed]
            .map(|from| check(0.0, 5, &Event::HealthChanged { from, health }).pass);
        assert_eq!(passes, [false, true]);
    }
}
