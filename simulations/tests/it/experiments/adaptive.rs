//! Fixed against adaptive periods.

use headcount_sim::adaptive::{AdaptiveTrial, LinkQuality, Period, play};
use headcount_swim::Detector;

fn outcome(links: LinkQuality, period: Period, seed: u64) -> AdaptiveTrial {
    play(links, period, Detector::Swim, seed).expect("a valid experiment")
}

#[test]
fn adaptive_periods_save_traffic_on_calm_links_and_suspicions_on_bad_ones() {
    let [fixed, adaptive] = Period::ALL.map(|period| outcome(LinkQuality::Calm, period, 1));
    assert_eq!((fixed.suspicions, adaptive.suspicions), (0, 0));
    assert!(adaptive.bytes_per_node_s < 0.85 * fixed.bytes_per_node_s, "{adaptive:?}");
    assert!(adaptive.detected_s.is_some());
    // Jittery links save nine tenths. Lossy links save little over half, which only many seeds show
    // reliably.
    let lossy = headcount_tiers::thorough().then_some((LinkQuality::Lossy, 12));
    for (links, seeds) in [(LinkQuality::Jittery, 1)].into_iter().chain(lossy) {
        let [fixed, adaptive] = Period::ALL.map(|period| {
            (1..=seeds).map(|seed| outcome(links, period, seed).suspicions).sum::<usize>()
        });
        assert!(adaptive * 2 < fixed, "{links:?}: {adaptive} against {fixed}");
    }
    let slow = outcome(LinkQuality::Slow, Period::Adaptive, 1);
    assert_eq!(slow.suspicions, 0, "acks arrive after their period");
}
