//! Checks the metric rules of a scenario: bounds of measurements.

use crate::checkers::wording::three_digits;
use crate::checkers::{Finding, Metrics};
use crate::scenario::{MetricRule, Scenario};

/// One check per rule. A missing metric fails.
pub(crate) fn check_rules(scenario: &Scenario, metrics: &Metrics) -> Vec<Finding> {
    let check = |rule: &MetricRule| {
        let metric = scenario.extra_fault_metric(&rule.name);
        check_rule(rule, metric.as_ref().unwrap_or(&rule.name), metrics)
    };
    scenario.expect.metrics.iter().map(check).collect()
}

fn check_rule(rule: &MetricRule, metric: &str, metrics: &Metrics) -> Finding {
    let check = format!("metric_{}", rule.name);
    let Some(value) = metrics.get(metric) else {
        let known: Vec<&str> = metrics.keys().map(String::as_str).collect();
        let detail = format!("this run has no such metric; it has {}", known.join(", "));
        return Finding::new(&check, false, detail);
    };
    let least = rule.at_least.unwrap_or(f64::NEG_INFINITY);
    let most = rule.at_most.unwrap_or(f64::INFINITY);
    let bounds = match (rule.at_least, rule.at_most) {
        (Some(least), Some(most)) => format!("{least} to {most}"),
        (Some(least), None) => format!("at least {least}"),
        (None, Some(most)) => format!("at most {most}"),
        (None, None) => "anything".to_owned(),
    };
    let is_unmeasured = *value == 0.0 && ["fault_traffic", "fault_probes"].contains(&&*rule.name);
    let pass = (least..=most).contains(value);
    // Rounding must not move the value to the other side of a bound.
    let rounded = three_digits(*value);
    let shown = if (least..=most).contains(&rounded) == pass { rounded } else { *value };
    Finding::new(&check, pass, format!("{shown}, expected {bounds}"))
        .skipped_if(is_unmeasured, "no traffic during faults could be compared with idle traffic")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(name: &str, at_least: Option<f64>, at_most: Option<f64>) -> bool {
        let metrics = Metrics::from([("probes".to_owned(), 7.0)]);
        let rule = MetricRule { name: name.to_owned(), at_least, at_most };
        check_rule(&rule, name, &metrics).pass
    }

    #[test]
    fn a_metric_within_its_bounds_passes() {
        assert!(passes("probes", Some(7.0), Some(7.0)));
        assert!(passes("probes", Some(1.0), None));
        assert!(passes("probes", None, Some(8.0)));
    }

    #[test]
    fn a_value_is_rounded_unless_that_contradicts_the_result() {
        let metrics = Metrics::from([("took_s".to_owned(), 5.2309)]);
        for (most, detail) in
            [(5.0, "5.23, expected at most 5"), (5.23, "5.2309, expected at most 5.23")]
        {
            let rule =
                MetricRule { name: "took_s".to_owned(), at_least: None, at_most: Some(most) };
            assert_eq!(check_rule(&rule, "took_s", &metrics).detail.unnamed(), detail);
        }
    }

    #[test]
    fn a_metric_out_of_bounds_or_unknown_fails() {
        assert!(!passes("probes", Some(8.0), None));
        assert!(!passes("probes", None, Some(6.0)));
        assert!(!passes("probers", None, Some(8.0)));
    }
}
