//! The rows of `headcount-lab detect`.

use headcount_sim::Scenario;
use headcount_sim::detection::{
    Conditions, DetectionMeasurement, DetectionRow, Sample, measurements, pool,
};
use headcount_swim::Detector;

fn row(name: &str, detector: Detector) -> DetectionRow {
    let measurement = DetectionMeasurement::named(name).expect("a valid experiment");
    let runs = measurement.runs(1, Conditions::default());
    let samples: Vec<Sample> =
        runs.iter().map(|run| run.play(detector).expect("a valid experiment")).collect();
    pool(measurement, detector, &samples)
}

fn for_each_detector(name: &str, check: impl Fn(&DetectionRow)) {
    Detector::ALL.into_iter().for_each(|detector| check(&row(name, detector)));
}

fn get(row: &DetectionRow, name: &str) -> f64 {
    row.measures.get(name).unwrap_or_else(|| panic!("{name} of {row:?}"))
}

#[test]
fn first_detection_precedes_full_dissemination_without_false_positives() {
    for name in ["crash-1-of-10", "kill-10"] {
        for_each_detector(name, |row| {
            assert_eq!(row.runs, 10, "{row:?}");
            assert_eq!(get(row, "fp_per_run"), 0.0, "{row:?}");
            let has_will = name == "kill-10" && row.detector == "observers";
            let expected = if has_will { 0.001..0.02 } else { 0.5..30.0 };
            assert!(expected.contains(&get(row, "first_median_s")), "{row:?}");
            assert!(get(row, "full_median_s") >= get(row, "first_median_s"), "{row:?}");
            assert!(get(row, "full_p99_s") >= get(row, "full_median_s"), "{row:?}");
            assert!((1.0..10.0).contains(&get(row, "messages_per_node_s")), "{row:?}");
            assert!(get(row, "bytes_per_node_s") > 60.0, "{row:?}");
        });
    }
}

#[test]
fn crashed_nodes_are_pinged_within_a_few_periods() {
    for_each_detector("first-probe-60", |row| {
        assert_eq!(get(row, "crashes"), 20.0, "{row:?}");
        let (mean, p99) = (get(row, "first_ping_mean_t"), get(row, "first_ping_p99_t"));
        assert!(mean > 0.2 && mean < 3.0 && p99 >= mean, "{row:?}");
    });
}

#[cfg(feature = "release-tests")]
#[test]
fn long_cuts_cause_failures_and_short_pauses_do_not() {
    for_each_detector("toggle-40s", |row| {
        assert!(get(row, "transitions") > 1.0, "{row:?}");
    });
    for_each_detector("pause-1s", |row| {
        assert_eq!((get(row, "tries"), get(row, "failed")), (40.0, 0.0), "{row:?}");
    });
}

#[test]
fn views_converge_on_both_sides_of_a_cut_and_after_it() {
    for_each_detector("cut-3-5", |row| {
        assert!(get(row, "settled_s") > 1.0, "{row:?}");
        assert!(get(row, "equal_views_s") > 0.0, "{row:?}");
        assert_eq!(get(row, "fp_per_run"), 0.0, "{row:?}");
    });
}

#[test]
fn a_deaf_node_causes_traffic() {
    for_each_detector("deaf-1-of-8", |row| assert!(get(row, "traffic_by_calm") > 0.5, "{row:?}"));
}

#[test]
fn freezes_are_measured_with_every_cycle() {
    for_each_detector("freeze-2-of-12", |row| assert_eq!(row.runs, 4, "{row:?}"));
}

#[test]
fn undetected_nodes_have_no_detection_time() {
    for_each_detector("gray-in-1-of-20", |row| {
        let (first, share) = (row.measures.get("first_median_s"), get(row, "out_30s_share"));
        assert!(first.is_some() || share == 0.0, "{row:?}");
        assert!((0.0..=1.0).contains(&get(row, "out_at_end_share")), "{row:?}");
    });
}

#[test]
fn the_same_seed_gives_the_same_measurements() {
    let measure = || row("first-probe-20-loss-5", Detector::Lifeguard);
    assert_eq!(measure(), measure());
}

#[test]
fn every_row_is_a_valid_scenario_file() {
    for measurement in measurements(true) {
        let run = measurement.runs(1, Conditions::default())[0];
        for detector in Detector::ALL {
            let scenario = run.scenario(detector);
            assert_eq!(scenario.check(), Ok(()), "{}", measurement.name());
            let text = scenario.to_toml().expect("a valid experiment");
            assert_eq!(Scenario::from_toml(&text), Ok(scenario), "{}", measurement.name());
        }
    }
}
