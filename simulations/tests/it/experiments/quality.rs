//! Detection time against mistakes, on traces of heartbeats.

use headcount_sim::quality::{Curve, TraceKind, play, pool};

fn curves(kind: TraceKind) -> Vec<Curve> {
    pool(&[play(kind, 1)])
}

fn named<'a>(curves: &'a [Curve], name: &str) -> &'a Curve {
    curves.iter().find(|curve| curve.policy == name).expect("it is measured")
}

/// A detector that suspects at most T after each sent heartbeat also suspects in every silence
/// in which the bound at T does. If every heartbeat ends a suspicion, each of these is a
/// mistake.
#[test]
fn no_detector_makes_fewer_mistakes_than_the_bound_of_its_detection_time() {
    for kind in [TraceKind::Mixed, TraceKind::HeavyTail, TraceKind::Pauses] {
        let curves = curves(kind);
        let bound = named(&curves, "bound");
        let mut compared = 0;
        let ours = curves.iter().filter(|curve| !curve.reference);
        for point in ours.flat_map(|curve| &curve.points) {
            // The next larger time of the bound's grid gives a lower limit.
            let least = bound.points.iter().find(|least| least.threshold >= point.worst_s);
            if let Some(least) = least {
                compared += 1;
                assert!(least.mistakes <= point.mistakes, "{kind:?} {point:?} {least:?}");
            }
        }
        assert!(compared > 200, "{compared}");
    }
}

#[test]
fn tolerant_thresholds_are_slower_and_make_fewer_mistakes() {
    for curve in curves(TraceKind::Mixed) {
        for two in curve.points.windows(2) {
            assert!(two[0].detection_s <= two[1].detection_s, "{} {two:?}", curve.policy);
            // If heartbeats may not end a suspicion, long mistakes can split into several.
            let merges = curve.reference || curve.policy == "bound";
            assert!(merges || two[0].mistakes >= two[1].mistakes, "{} {two:?}", curve.policy);
            assert!(two[0].accuracy <= two[1].accuracy, "{} {two:?}", curve.policy);
        }
        let first = curve.points.first().expect("a point");
        assert!(first.mistakes > 0, "{}", curve.policy);
    }
}

#[test]
fn streaming_estimators_are_about_as_accurate_as_whole_windows() {
    for kind in [TraceKind::Drift, TraceKind::Mixed] {
        let curves = curves(kind);
        for (ours, whole) in [
            ("two-window", "two-window-window"),
            ("chen-1000", "chen-window-1000"),
            ("phi-1000", "phi-window-1000"),
        ] {
            let (ours, whole) = (named(&curves, ours), named(&curves, whole));
            assert!(
                ours.within(1.0).and(whole.within(1.0)).is_some(),
                "{kind:?}: nothing to compare"
            );
            for detection_s in [0.3, 0.5, 1.0] {
                let mistakes = |curve: &Curve| curve.within(detection_s).map(|p| p.mistakes);
                let (Some(ours), Some(whole)) = (mistakes(ours), mistakes(whole)) else {
                    continue;
                };
                let room = 20 + whole / 2;
                assert!(ours < whole + room, "{kind:?} {detection_s}: {ours} {whole}");
            }
        }
    }
}
