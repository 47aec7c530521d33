//! Fixed against adaptive periods.

use headcount_sim::adaptive::{AdaptiveTrial, LinkQuality, Period, play};
use headcount_swim::Detector;

fn outcome(links: LinkQuality, period: Period) -> AdaptiveTrial {
    play(links, period, Detector::Swim, 1).expect("a valid experiment")
}

#[test]
fn adaptive_periods_save_traffic_on_calm_links_and_suspicions_on_bad_ones() {
    let [fixed, adaptive] = Period::ALL.map(|period| outcome(LinkQuality::Calm, period));
    assert_eq!((fixed.suspicions, adaptive.suspicions), (0, 0));
    assert!(adaptive.bytes_per_node_s < 0.85 * fixed.bytes_per_node_s, "{adaptive:?}");
    assert!(adaptive.detected_s.is_some());
    let [fixed, adaptive] = Period::ALL.map(|period| outcome(LinkQuality::Lossy, period));
    assert!(adaptive.suspicions * 2 < fixed.suspicions, "{fixed:?} {adaptive:?}");
    let slow = outcome(LinkQuality::Slow, Period::Adaptive);
    assert_eq!(slow.suspicions, 0, "acks arrive after their period");
}
