//! Tests of the `headcount-lab` program: output and exit codes.

#![cfg(feature = "system-tests")]

use std::fs;
use std::process::{Command, Output};

use headcount_sim::{Scenario, Simulation};
use serde_json::Value;

fn lab(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_headcount-lab")).args(args).output().expect("it runs")
}

/// The standard output of a successful run.
fn run(args: &[&str]) -> String {
    let ended = lab(args);
    assert!(ended.status.success(), "{args:?}: {}", String::from_utf8_lossy(&ended.stderr));
    String::from_utf8(ended.stdout).expect("text")
}

fn json(args: &[&str]) -> Value {
    serde_json::from_str(&run(&[args, &["--json"]].concat())).expect("JSON")
}

fn keys(value: &Value) -> Vec<&str> {
    value.as_object().expect("an object").keys().map(String::as_str).collect()
}

fn assert_refused(args: &[&str], hints: &[&str]) {
    let ended = lab(args);
    let problem = String::from_utf8_lossy(&ended.stderr);
    assert_eq!(ended.status.code(), Some(2), "{args:?}: {problem}");
    assert!(hints.iter().all(|hint| problem.contains(hint)), "{args:?}: {problem}");
}

#[test]
fn detectors_are_measured_side_by_side() {
    let only = ["detect", "--only", "kill-5", "--seeds", "1..2"];
    let rows = json(&only);
    let rows = rows.as_array().expect("a list");
    assert!(rows.len() >= 2, "{rows:?}");
    let fields = ["detector", "kind", "measures", "name", "nodes", "runs", "virtual_s", "wall_s"];
    assert!(rows.iter().all(|row| keys(row) == fields), "{rows:?}");
    assert_eq!(rows[0]["measures"]["fp_per_run"], 0.0);
    assert!(rows[0]["measures"]["full_median_s"].as_f64() > Some(1.0), "{rows:?}");
    let table = run(&[&only[..], &["--detector", "swim"]].concat());
    assert_eq!(table.lines().count(), 3, "{table}");

    // The scenario of a measurement can be run separately.
    let file = run(&[&only[..], &["--detector", "swim", "--scenario"]].concat());
    let scenario = Scenario::from_toml(&file).expect("a scenario");
    assert!(Simulation::new(&scenario, 10).expect("it can run").run().passed());
    assert_refused(&["detect", "--only", "kil"], &["kil", "crash-1-of-128"]);
    assert_refused(&["detect", "--detector", "phi"], &["phi", "lifeguard"]);
}

#[test]
fn a_recorded_history_is_compared_with_the_actual_events() {
    let week = ["week", "--members", "8", "--span", "6h", "--mean-uptime", "1h", "--seed", "3"];
    let result = json(&week);
    assert_eq!(
        (&result["wrong"], result["compared"].as_array().map(Vec::len)),
        (&0.into(), Some(8))
    );
    assert!(result["report"]["cluster"]["failures"].as_u64() > Some(3), "{result}");
    let text = run(&week);
    assert!(text.contains("8 of 8 recorded histories are correct"), "{text}");
    assert_refused(&["week", "--members", "1"], &["members", "3 to 10000"]);
}

#[test]
fn detector_curves_are_printed_and_plotted() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("quality.html");
    let file = file.to_str().expect("text");
    let args = ["quality", "--only", "calm", "--seeds", "1..2"];
    let result = json(&[&args[..], &["--html", file]].concat());
    let html = fs::read_to_string(file).expect("it is there");
    assert!(html.contains("<svg") && html.contains("aria-label=\"Trace calm, 1 runs. "));
    assert_eq!(keys(&result), ["beside", "traces"]);
    let traced = &result["traces"][0];
    assert_eq!(keys(traced), ["curves", "runs", "trace"]);
    let curve = &traced["curves"][0];
    assert_eq!(keys(curve), ["points", "policy", "reference", "swept"]);
    let fields = ["accuracy", "crash_s", "detection_s", "mistake_s", "mistakes", "mistakes_per_s"];
    assert_eq!(keys(&curve["points"][0]), [&fields[..], &["threshold", "worst_s"]].concat());
    assert!(run(&[&args[..], &["--within", "300ms"]].concat()).starts_with("| calm "));
    assert_refused(&["quality", "--only", "storm"], &["storm", "calm, bursts", "mixed"]);
    assert_refused(
        &[&args[..], &["--html", "/nowhere/page.html"]].concat(),
        &["name another file"],
    );
    assert_refused(&[&args[..], &["--within", "1"]].concat(), &["200ms or 5s"]);
}

/// The cells of a line of a table, which bars or two spaces separate.
fn cells(line: &str) -> impl Iterator<Item = &str> {
    line.split('|').flat_map(|cell| cell.split("  ")).map(str::trim).filter(|cell| !cell.is_empty())
}

/// These columns of the last row that a command prints.
fn figures<const N: usize>(args: &[&str], columns: [&str; N]) -> [String; N] {
    let table = run(args);
    let lines: Vec<&str> = table.trim().lines().collect();
    let [head, .., row] = lines[..] else { panic!("no row: {table}") };
    columns.map(|column| {
        let found = cells(head).zip(cells(row)).find(|(name, _)| *name == column);
        found.expect("the column is there").1.to_owned()
    })
}

#[test]
fn the_documented_idle_traffic_is_the_measured_one() {
    let page = include_str!("../../../docs/measurements/scale.md");
    for name in ["idle-3", "idle-100"] {
        let columns = ["bytes per node s", "max node bytes per s", "datagrams per node s"];
        let measured = figures(&["scale", "--only", name], columns).join(" | ");
        let row = format!("| `{name}` | {measured} |");
        assert!(page.contains(&row), "docs/measurements/scale.md should have {row}");
    }
}

#[cfg(feature = "system-tests")]
#[test]
fn the_documented_detection_times_are_the_measured_ones() {
    let page = include_str!("../../../docs/measurements/detection.md");
    for name in ["kill-128", "crash-1-of-128"] {
        let args = ["detect", "--only", name, "--detector", "observers"];
        let [median, p99] = figures(&args, ["full median s", "full p99 s"]);
        let row = format!("| `{name}` | {median} / {p99} |");
        assert!(page.contains(&row), "docs/measurements/detection.md should have {row}");
    }
}
