//! Combines the runs of one row and one detector.

use headcount_swim::Detector;
use serde::Serialize;

use super::sample::{Aggregate, KindMeasure};
use super::{DetectionMeasurement, Sample};
use crate::experiments::measures::{Measures, mean, reached};
use crate::util::sorted;

/// One row of a table, for one detector. Serialized, its fields are those of
/// `headcount-lab detect --json`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct DetectionRow {
    /// Its name: `crash-1-of-128`.
    pub name: String,
    /// Its incident: `crash`. Rows of one kind have the same measures.
    pub kind: &'static str,
    /// The detector.
    pub detector: &'static str,
    /// Number of nodes.
    pub nodes: usize,
    /// Number of runs.
    pub runs: usize,
    /// Virtual time of all runs, in seconds.
    pub virtual_s: f64,
    /// The measurements.
    pub measures: Measures,
}

/// Combines the results of all runs.
pub fn pool(
    measurement: DetectionMeasurement,
    detector: Detector,
    samples: &[Sample],
) -> DetectionRow {
    let DetectionMeasurement { kind, nodes } = measurement;
    let runs = samples.len();
    let sum = |of: fn(&Sample) -> f64| samples.iter().map(of).sum::<f64>();
    let a_run = |of: fn(&Sample) -> f64| (runs > 0).then(|| sum(of) / runs as f64);

    let mut measures = Measures::default();
    measures.add("fp_per_run", a_run(|sample| sample.false_positives as f64));
    measures.add("fp_at_healthy_per_run", a_run(|sample| sample.false_positives_at_healthy as f64));
    measures.add("healthy_failed_per_run", a_run(|sample| sample.healthy_failed as f64));

    if kind.has_victims() {
        let victims = samples.iter().map(|sample| sample.victims).sum();
        let first = sorted(samples.iter().flat_map(|sample| &sample.first_s).copied());
        let full = sorted(samples.iter().flat_map(|sample| &sample.full_s).copied());
        measures.add("first_median_s", reached(&first, 0.5, victims));
        measures.add("first_p99_s", reached(&first, 0.99, victims));
        measures.add("full_median_s", reached(&full, 0.5, victims));
        measures.add("full_p99_s", reached(&full, 0.99, victims));
    }

    for (number, KindMeasure { name, aggregate, .. }) in
        samples.iter().take(1).flat_map(|s| s.own.iter().enumerate())
    {
        let same = samples.iter().filter_map(|sample| sample.own.get(number));
        let values: Vec<Option<f64>> = same.flat_map(|own| own.values.iter().copied()).collect();
        measures.add(name, combine(*aggregate, &values));
    }

    let node_s = sum(|sample| sample.node_s);
    let a_node_s = |of: fn(&Sample) -> f64| (node_s > 0.0).then(|| sum(of) / node_s);
    measures.add("messages_per_node_s", a_node_s(|sample| sample.messages as f64));
    measures.add("bytes_per_node_s", a_node_s(|sample| sample.wire_bytes as f64));

    DetectionRow {
        name: measurement.name(),
        kind: kind.as_str(),
        detector: detector.as_str(),
        nodes,
        runs,
        virtual_s: sum(|sample| sample.virtual_s),
        measures,
    }
}

/// Aggregates values. Means, sums and maxima need all values.
fn combine(how: Aggregate, values: &[Option<f64>]) -> Option<f64> {
    let all = || values.iter().copied().collect::<Option<Vec<f64>>>();
    match how {
        Aggregate::Sum => Some(all()?.iter().sum()),
        Aggregate::Mean => mean(&all()?),
        Aggregate::Most => all()?.into_iter().reduce(f64::max),
        Aggregate::P99 => reached(&sorted(values.iter().flatten().copied()), 0.99, values.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::experiments::detection::Incident;

    #[test]
    fn quantiles_include_undetected_nodes() {
        let measurement = DetectionMeasurement { kind: Incident::Crash(2), nodes: 10 };
        let sample = |first: &[f64]| Sample {
            victims: 2,
            first_s: first.to_vec(),
            messages: 30,
            node_s: 10.0,
            false_positives: 3,
            ..Sample::default()
        };
        let row = pool(measurement, Detector::Swim, &[sample(&[3.0, 1.0]), sample(&[2.0])]);
        let get = |name: &str| row.measures.get(name);
        assert_eq!((get("first_median_s"), get("first_p99_s")), (Some(2.0), None));
        assert_eq!((get("fp_per_run"), get("messages_per_node_s")), (Some(3.0), Some(3.0)));
        assert_eq!(row.runs, 2);
    }

    #[test]
    fn aggregates_need_the_values_of_all_runs() {
        let (some, none) = ([Some(1.0), Some(4.0)], [Some(1.0), None]);
        assert_eq!(combine(Aggregate::Mean, &some), Some(2.5));
        assert_eq!(combine(Aggregate::Most, &some), Some(4.0));
        assert_eq!(combine(Aggregate::Sum, &some), Some(5.0));
        assert_eq!(combine(Aggregate::P99, &some), Some(4.0));
        for aggregate in [Aggregate::Sum, Aggregate::Mean, Aggregate::Most, Aggregate::P99] {
            assert_eq!(combine(aggregate, &none), None, "{aggregate:?}");
        }
    }
}
