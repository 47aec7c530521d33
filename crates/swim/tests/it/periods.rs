//! The detectors `swim` and `lifeguard`: periods that adapt or stretch, and the detection time.

use std::time::Duration;

use crate::net::{Net, config};
use headcount_state::Status;
use headcount_swim::{Config, Detector, Event};

const SECOND: Duration = Duration::from_secs(1);
const DETECTORS: [Detector; 2] = [Detector::Swim, Detector::Lifeguard];

fn isolations(net: &Net, nodes: usize) -> usize {
    (0..nodes)
        .flat_map(|node| net.events_at(node))
        .filter(|event| **event == Event::Isolated)
        .count()
}

#[test]
fn a_grown_period_raises_no_alarm_and_a_real_isolation_is_reported_after_three_such_periods() {
    for detector in DETECTORS {
        for (growth, nodes) in (2..=10).flat_map(|growth| [2, 3, 5].map(|nodes| (growth, nodes))) {
            let (period_max, case) = (SECOND * growth, format!("{detector:?} {growth} {nodes}"));
            let mut net = Net::converged(nodes, &Config { detector, period_max, ..config() });
            for _ in 0..30 {
                net.run(period_max);
                let now = net.now;
                assert!(net.engine(0).agreement(now).is_complete(), "{case}");
            }
            assert_eq!(
                (isolations(&net, nodes), net.engine(0).current_period()),
                (0, period_max),
                "{case}"
            );
            net.passes = Box::new(|_, _| false);
            net.run(period_max * 3 + SECOND);
            assert_eq!(isolations(&net, nodes), nodes, "{case}");
        }
    }
}

#[test]
fn periods_that_an_outage_has_stretched_are_no_isolation_afterwards() {
    for outage_s in 2..12 {
        let mut net = Net::converged(5, &Config { detector: Detector::Lifeguard, ..config() });
        net.passes = Box::new(|_, _| false);
        net.run(SECOND * outage_s);
        net.passes = Box::new(|_, _| true);
        net.run(SECOND * 3);
        net.events.clear();
        net.run(SECOND * 60);
        assert_eq!(isolations(&net, 5), 0, "after {outage_s} s");
    }
}

#[test]
fn a_longer_detection_time_delays_the_verdict_by_its_excess() {
    for detector in DETECTORS {
        let verdict_after = |detection_s| {
            let mut net = Net::converged(
                3,
                &Config { detector, detection_time: SECOND * detection_s, ..config() },
            );
            let killed = net.now;
            drop(net.kill(2));
            assert!(net.run_until(killed + SECOND * 60, |net| net.count(0, Status::Failed) == 1));
            net.now.since(killed)
        };
        let delay = verdict_after(30) - verdict_after(5);
        assert!(delay.abs_diff(SECOND * 25) < SECOND, "{detector:?}: {delay:?}");
    }
}
