use std::collections::BTreeSet;
use std::fs;

use headcount_tests::{Agent, get_as, request};

use crate::deploy::{check, deploy};

/// Reads OpenMetrics as strictly as its specification asks for. promtool knows only the older
/// format.
const OPENMETRICS_PARSER: &str = "\
import sys
from prometheus_client.openmetrics.parser import text_string_to_metric_families as parse
print(*(family.name for family in parse(sys.stdin.read())))";

#[cfg(feature = "system-tests")]
#[test]
fn prometheus_finds_no_fault_in_the_metrics() {
    let agent = Agent::join("a", &[]);
    let (_, text) = request(&agent.api(), "GET", "/metrics", "");
    if let Some(faults) = check("promtool", &["check", "metrics"], &text) {
        assert_eq!(faults, "");
    }
    let (_, text) = get_as("application/openmetrics-text", &agent.api(), "/metrics");
    if let Some(names) = check("python3", &["-c", OPENMETRICS_PARSER], &text) {
        assert!(names.split(' ').any(|name| name == "headcount_members"), "{names}");
    }
}

#[cfg(feature = "system-tests")]
#[test]
fn the_prometheus_configuration_and_rule_tests_pass_promtool() {
    for (command, file) in
        [("check config", "prometheus.yml"), ("test rules", "headcount.test.yml")]
    {
        let path = deploy("prometheus").join(file).display().to_string();
        let arguments: Vec<&str> = command.split(' ').chain([path.as_str()]).collect();
        check("promtool", &arguments, "");
    }
}

/// The dashboard shows the metrics of the process, which only Linux has.
#[cfg(target_os = "linux")]
#[test]
fn rules_and_dashboard_name_only_series_that_an_agent_has() {
    let agent = Agent::join("a", &[]);
    let (_, metrics) = request(&agent.api(), "GET", "/metrics", "");
    let series: BTreeSet<&str> =
        metrics.lines().filter_map(|line| line.split(['{', ' ']).next()).collect();
    for file in ["prometheus/headcount.rules.yml", "grafana/headcount.json"] {
        let text = fs::read_to_string(deploy(file)).expect("a file").replace("\\\"", "\"");
        // Recorded series have colons in their names.
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != ':');
        let named: BTreeSet<&str> = words
            .filter(|word| word.starts_with("headcount_") || word.starts_with("process_"))
            .collect();
        assert!(named.len() > 10, "{file}: {named:?}");
        let unknown: Vec<_> = named.difference(&series).collect();
        assert!(unknown.is_empty(), "{file}: {unknown:?} are not among {series:?}");

        // Prometheus adds other labels, such as the job.
        let own = |label: &str| metrics.contains(&format!("{{{label}="));
        let selected: Vec<_> =
            selected(&text).into_iter().filter(|(label, _)| own(label)).collect();
        assert!(selected.len() > 5, "{file}: {selected:?}");
        for (label, value) in selected {
            assert!(metrics.contains(&format!("{{{label}=\"{value}\"")), "{file}: {label} {value}");
        }
    }
}

#[test]
fn every_kind_of_problem_has_an_alert_or_is_listed_as_needing_none() {
    let rules = fs::read_to_string(deploy("prometheus/headcount.rules.yml")).expect("the rules");
    let queries = rules.lines().filter(|line| line.contains("headcount_problems{kind="));
    let alerted = queries.flat_map(selected).map(|(_, kind)| kind);

    let page = fs::read_to_string(deploy("../docs/reference.md")).expect("the page");
    let section = page.split("\n#").find(|it| it.starts_with("### Problems without an alert"));
    let cells = section.expect("the list").lines().filter_map(|row| row.split('|').nth(1));
    let exempt = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));

    let mut covered: Vec<&str> = alerted.chain(exempt).collect();
    let mut kinds = headcount::Problem::KINDS.to_vec();
    covered.sort_unstable();
    kinds.sort_unstable();
    assert_eq!(covered, kinds, "each kind belongs either in the rules or in docs/reference.md");
}

/// The labels and values that queries select, for example two in `{event=~"joined|left"}`.
fn selected(text: &str) -> Vec<(&str, &str)> {
    let parts: Vec<&str> = text.split('"').collect();
    let mut selected = Vec::new();
    for part in parts.windows(2) {
        let before = part[0].trim_end_matches(['=', '~', '!']);
        if before.len() < part[0].len() {
            let start = before.rfind(|c: char| !c.is_ascii_lowercase() && c != '_');
            let label = &before[start.map_or(0, |start| start + 1)..];
            selected.extend(part[1].split('|').map(|value| (label, value)));
        }
    }
    selected
}
