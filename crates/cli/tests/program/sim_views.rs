//! `headcount sim` without a file: built-in scenarios, who sees whom, and the limits of a run.

use std::fs::{self, File};
use std::process::Command;

use headcount_tests::{Finished, assert_refused, headcount};
use serde_json::{Value, json};

use crate::screen::Terminal;

fn sim(args: &[&str]) -> Finished {
    let ended = headcount(&[&["sim"], args].concat());
    assert_eq!(ended.code, Some(0), "{args:?}: {}{}", ended.stdout, ended.stderr);
    ended
}

#[test]
fn a_number_of_nodes_is_enough_to_run_a_cluster() {
    let text = sim(&["run", "--nodes", "20"]).stdout;
    let end = "1 view among 20 nodes: converged\nseen by  n0-n19\nn0-n19   up\n\
               to watch this run in a browser: headcount sim plot cluster --seed 1 --set 'nodes=20'\n";
    assert!(text.contains(end) && !text.contains("fast crash detection is off"), "{text}");
    assert_refused(&["sim", "run", "--nodes", "0"], &["--nodes 0", "1 to 1000000"]);
    assert_refused(&["sim", "run"], &["SCENARIO"]);
}

#[test]
fn views_are_shown_at_each_requested_time_and_change_nothing() {
    let plain = sim(&["run", "partition-heal", "--json"]).json();
    let run = sim(&["run", "partition-heal", "--at", "30s", "--at", "0s", "--json"]).json();
    assert_eq!((&run["trace_hash"], &run["metrics"]), (&plain["trace_hash"], &plain["metrics"]));
    let views = run["views"].as_array().expect("a list");
    let summary = |it: &Value| json!([it["at_s"], it["converged"], it["groups"][0]["observers"]]);
    let expected = [
        json!([0.0, false, ["n0"]]),
        json!([30.0, false, ["n0", "n1", "n2"]]),
        json!([200.0, true, ["n0", "n1", "n2", "n3", "n4", "n5"]]),
    ];
    assert_eq!(views.iter().map(summary).collect::<Vec<_>>(), expected);
    assert_eq!(views[1]["members"][5]["status"], "failed");
    assert_eq!(views[1]["groups"][1]["differences"][5]["status"], "alive");
    assert_refused(
        &["sim", "run", "partition-heal", "--at", "201s"],
        &["--at 201s", "end at 200s"],
    );
}

#[test]
fn a_lasting_partition_is_called_one_after_its_records_have_expired() {
    let fault = r#"faults=[{kind="partition",at="5s",sides=[["n0-n1"]]}]"#;
    let settings =
        [fault, "engine.tombstone_ttl=60s", "duration=120s", "expect.converge_within=30s"];
    let text =
        sim(&[vec!["run", "--nodes", "5"], settings.map(|it| ["--set", it]).concat()].concat())
            .stdout;
    assert!(text.contains("convergence: within each side, "), "{text}");
    assert!(
        text.contains("\n5 nodes: partitioned into 2 views\n") && text.contains("unknown"),
        "{text}"
    );
}

#[test]
fn the_name_of_a_scenario_cannot_control_the_terminal() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("name.toml");
    for rest in ["", "\"\\u001b[2J\" = 1"] {
        fs::write(&file, format!("name = \"\\u001b[2J\"\nnodes = 1\nduration = \"1s\"\n{rest}"))
            .expect("written");
        let ended = headcount(&["sim", "run", file.to_str().expect("text")]);
        let shown = ended.stdout + &ended.stderr;
        assert!(shown.contains("[2J") && !shown.contains('\x1b'), "{shown:?}");
    }
}

#[test]
fn a_terminal_gets_a_few_metrics_and_a_pipe_all() {
    let shown = |more: &[&str]| {
        let args = [&["sim", "run", "--nodes", "3"], more].concat();
        Terminal::run(&args, 100, 40, ("NO_COLOR", "1")).finish().0
    };
    let brief = shown(&[]);
    assert!(brief.contains("converged_s") && !brief.contains("datagrams_sent"), "{brief}");
    assert!(brief.lines().count() <= 24, "{brief}");
    assert!(shown(&["--metrics"]).contains("datagrams_sent"));
    assert!(sim(&["run", "--nodes", "3"]).stdout.contains("datagrams_sent"));
}

#[test]
fn every_scenario_of_the_repository_is_built_in() {
    let listed = sim(&["list", "--json"]).json();
    let names: Vec<&Value> =
        listed.as_array().expect("a list").iter().map(|it| &it["name"]).collect();
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../simulations/scenarios");
    for entry in fs::read_dir(folder).expect("a folder") {
        let file = entry.expect("a file").file_name().into_string().expect("text");
        let name = file.strip_suffix(".toml");
        assert!(
            name.is_none_or(|name| names.contains(&&json!(name))),
            "add {file} to simulations/src/built_in.rs"
        );
    }
    let list = sim(&["list"]).stdout;
    for scenario in listed.as_array().expect("a list") {
        let [name, description] =
            ["name", "description"].map(|it| scenario[it].as_str().expect("text"));
        assert_eq!(list.matches(&format!("\n{name} ")).count(), 1, "{name}");
        assert!(list.contains(&description.replace('\n', " ")), "{name}");
    }
    assert!(list.starts_with("name ") && list.lines().count() == names.len() + 2, "{list}");
    for command in ["run", "new"] {
        assert_refused(&["sim", command, "partition-heel"], &["mean partition-heal?", "sim list"]);
    }
}

#[test]
fn a_new_scenario_passes_and_has_fast_crash_detection() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("new.toml");
    fs::write(&file, sim(&["new"]).stdout).expect("written");
    let run = sim(&["run", file.to_str().expect("text"), "--json"]).json();
    assert_eq!(run["fast_crash_detection"], true);
    assert!(run["metrics"]["first_failed_s"].as_f64().is_some_and(|it| it < 0.1), "{run}");
    assert!(sim(&["run", "partition-heal"]).stdout.contains("fast crash detection is off"));
}

#[test]
fn a_check_that_measured_nothing_is_skipped() {
    let settings = ["engine.voters=[\"n0-n2\"]", "network.loss=0.02", "expect.detect_within=1s"];
    let args = [vec!["run", "--nodes", "3"], settings.map(|it| ["--set", it]).concat()].concat();
    let text = sim(&args).stdout;
    let run = sim(&[&args[..], &["--json"]].concat()).json();
    let checks = run["checks"].as_array().expect("a list").iter();
    let skipped: Vec<&Value> =
        checks.filter(|it| it["skipped"] == true).map(|it| &it["name"]).collect();
    assert_eq!(skipped, ["detection", "quorum_on_one_side", "quorum_where_it_should_be"]);
    assert!(text.contains("\n  skipped quorum_where_it_should_be: "), "{text}");
}

#[test]
fn a_scenario_that_is_too_large_is_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("large.toml");
    File::create(&file).and_then(|file| file.set_len(100_000_000)).expect("written");
    assert_refused(&["sim", "run", file.to_str().expect("text")], &["100000000 bytes", "4 MiB"]);
}

/// Only Linux enforces `ulimit -v`.
#[test]
#[cfg(target_os = "linux")]
fn a_scenario_that_needs_too_much_memory_is_refused() {
    let join = r#"faults=[{kind="join",at="1s",count=20000}]"#;
    for args in [
        &["run", "--nodes", "1000000"][..],
        &["run", "cluster", "--set", join],
        &["sweep", "crash-10000"],
        &["compare", "cluster", "--b", "nodes=20000"],
        &["swarm", "--nodes", "20000"],
    ] {
        let limited =
            ["-c", "ulimit -v 1500000 && exec \"$0\" sim \"$@\"", env!("CARGO_BIN_EXE_headcount")];
        let ended = Command::new("sh").args(limited).args(args).output().expect("sh runs");
        let error = String::from_utf8_lossy(&ended.stderr);
        assert_eq!(ended.status.code(), Some(2), "{args:?}: {error}");
        assert!(error.contains("GiB of memory") && error.contains("1.4 GiB"), "{args:?}: {error}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_file_that_would_exhaust_the_memory_while_it_is_read_is_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("large.toml");
    for (line, hint) in [
        (format!("faults = [{}]", "{a.a.a.a=1},".repeat(333_000)), "too many tables"),
        (format!("engine.voters = [{}]", "'n0-n999999',".repeat(100)), "voters; name fewer"),
    ] {
        fs::write(&file, format!("name = 'a'\nnodes = 1000000\nduration = '1s'\n{line}"))
            .expect("written");
        let limited = [
            "-c",
            "ulimit -v 1000000 && exec \"$0\" sim run \"$1\"",
            env!("CARGO_BIN_EXE_headcount"),
        ];
        let ended = Command::new("sh").args(limited).arg(&file).output().expect("sh runs");
        let error = String::from_utf8_lossy(&ended.stderr);
        assert!(ended.status.code() == Some(2) && error.contains(hint), "{error}");
    }
}
