use std::fs;
use std::path::Path;

use headcount_tests::{Finished, assert_refused, headcount, headcount_without_reader};
use serde_json::Value;
use tempfile::TempDir;

use crate::fields::keys;

const CALM: &str = "name = \"calm\"\nnodes = 5\nduration = \"5s\"\n";

/// Fails: no node can detect a crash within a millisecond.
const UNFAIR: &str = r#"
name = "unfair"
nodes = 12
duration = "6s"
[[faults]]
kind = "loss"
at = "1s"
rate = 0.5
until = "3s"
[[faults]]
kind = "crash"
at = "2s"
nodes = ["n2"]
[expect]
detect_within = "1ms"
"#;

/// Passes although it is expected to fail.
const MENDED: &str =
    "name = \"mended\"\nnodes = 3\nduration = \"3s\"\nexpected_to_fail = \"a bug\"\n";

/// A crash that is detected before the end.
const DEATH: &str = r#"
name = "death"
nodes = 6
duration = "60s"
[[faults]]
kind = "crash"
at = "10s"
nodes = ["n4"]
"#;

fn write_scenarios(scenarios: &[&str]) -> TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    for text in scenarios {
        let name = text.split('"').nth(1).expect("a name");
        fs::write(dir.path().join(format!("{name}.toml")), text).expect("written");
    }
    dir
}

fn path(dir: &TempDir, file: &str) -> String {
    dir.path().join(file).to_str().expect("text").to_owned()
}

fn run(args: &[&str], code: i32) -> Finished {
    let ended = headcount(args);
    assert_eq!(ended.code, Some(code), "{args:?}: {}{}", ended.stdout, ended.stderr);
    ended
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    let dir = write_scenarios(&[CALM]);
    let report = |seed: &str| {
        run(&["sim", "run", &path(&dir, "calm.toml"), "--seed", seed, "--json"], 0).json()
    };
    let (first, again, other) = (report("7"), report("7"), report("8"));
    let fields = ["checks", "fast_crash_detection", "metrics", "nodes", "scenario", "seed"];
    assert_eq!(
        keys(&first),
        [&fields[..], &["timeline", "trace_hash", "views", "virtual_s", "wall_s"]].concat()
    );
    assert_eq!(keys(&first["checks"][0]), ["detail", "name", "pass", "skipped"]);
    assert_eq!(first["trace_hash"], again["trace_hash"]);
    assert_ne!(first["trace_hash"], other["trace_hash"]);
    assert_eq!(first["virtual_s"], 5.0);
}

#[test]
fn a_setting_overrides_the_scenario_file() {
    let dir = write_scenarios(&[CALM]);
    let calm = path(&dir, "calm.toml");
    let set = ["--set", "nodes=3", "--set", "engine.detector=swim", "--set", "duration=2s"];
    let report = run(&[&["sim", "run", &calm, "--json"][..], &set].concat(), 0).json();
    assert_eq!((&report["nodes"], &report["virtual_s"]), (&Value::from(3), &Value::from(2.0)));
    for (setting, hints) in [
        ("nodes", &["is not a setting", "path=value"][..]),
        ("nodes=0", &["nodes", "1 to 1000000"]),
        ("engine.detector=phi", &["engine.detector", "`lifeguard`, `observers`"]),
        ("engine.detecter=swim", &["engine.detecter", "unknown field"]),
    ] {
        let given = format!("--set {setting}");
        assert_refused(
            &["sim", "run", &calm, "--set", setting],
            &[&[given.as_str(), &calm], hints].concat(),
        );
        assert_refused(&["sim", "sweep", &calm, "--set", setting], &[&given]);
    }
}

#[test]
fn a_failed_check_is_reported_with_the_command_that_repeats_it() {
    let dir = write_scenarios(&[UNFAIR]);
    let unfair = path(&dir, "unfair.toml");
    let ended = run(&["sim", "run", &unfair, "--seed", "3", "--set", "nodes=7"], 1);
    let replay = format!("headcount sim run {unfair} --seed 3 --set 'nodes=7'");
    assert!(ended.stdout.contains("FAIL") && ended.stdout.contains(&replay), "{}", ended.stdout);
}

#[test]
fn a_sweep_counts_the_runs_and_lists_unexpected_outcomes() {
    let dir = write_scenarios(&[CALM, UNFAIR, MENDED]);
    let all = dir.path().to_str().expect("text");
    let sweep = ["sim", "sweep", all, "--seeds", "3..5", "--jobs", "2"];
    let text = run(&sweep, 1).stdout;
    let row = |name: &str| {
        let line = text.lines().find(|line| line.split_whitespace().next() == Some(name));
        line.expect(name).split_whitespace().map(str::to_owned).collect::<Vec<_>>()
    };
    // Seeds 3 to 4; runs, passed, with skips, as expected, failed, unexpected passes, broken.
    assert_eq!(row("calm")[1..11], ["3", "to", "4", "2", "2", "0", "0", "0", "0", "0"]);
    assert_eq!(row("unfair")[4..11], ["2", "0", "0", "0", "2", "0", "0"]);
    assert_eq!(row("mended")[4..11], ["2", "0", "0", "0", "0", "2", "0"]);
    for (file, seed, why) in [("unfair", 4, "detection"), ("mended", 3, "passed unexpectedly")] {
        let line = format!("{file} seed {seed}: {why}\n");
        let replay =
            format!("headcount sim run {} --seed {seed}\n", path(&dir, &format!("{file}.toml")));
        assert!(text.contains(&line) && text.contains(&replay), "{text}");
    }
    let json = run(&[&sweep[..], &["--json"]].concat(), 1).json();
    let counts = ["broken", "failed", "failed_as_expected", "failures", "partly_skipped", "passed"];
    let more = ["passed_unexpectedly", "runs", "scenarios", "virtual_s", "wall_s"];
    assert_eq!(keys(&json), [&counts[..], &more].concat());
    assert_eq!((&json["runs"], &json["failed"]), (&Value::from(6), &Value::from(2)));
    let failure = &json["failures"][0];
    assert_eq!(keys(failure), ["checks", "outcome", "replay", "scenario", "seed"]);
    assert_eq!(failure["scenario"], "mended");
    let calm = &json["scenarios"][0];
    assert_eq!((&calm["class"], &calm["first_seed"]), (&"quick".into(), &Value::from(3)));
    assert_eq!((&calm["scenario"], &calm["last_seed"]), (&"calm".into(), &Value::from(4)));
}

#[test]
fn a_regression_is_swept_with_the_seeds_that_found_it() {
    let regression = |seeds: &str| {
        let found = "found = \"a bug\"\nmended = \"Mend it\"\n";
        format!("{CALM}[regression]\nseeds = {seeds}\n{found}")
    };
    let dir = write_scenarios(&[&regression("[17, 4, 204]")]);
    let calm = path(&dir, "calm.toml");
    let json = run(&["sim", "sweep", &calm, "--json"], 0).json();
    let row = &json["scenarios"][0];
    assert_eq!((&json["runs"], &row["seeds"]), (&3.into(), &vec![17, 4, 204].into()));
    assert_eq!((&row["first_seed"], &row["last_seed"]), (&4.into(), &204.into()));
    let text = run(&["sim", "sweep", &calm], 0).stdout;
    assert!(
        text.lines().any(|line| line.contains("17, 4, 204") && line.contains("calm")),
        "{text}"
    );
    let json = run(&["sim", "sweep", &calm, "--seeds", "1..3", "--json"], 0).json();
    assert_eq!((&json["runs"], json["scenarios"][0].get("seeds")), (&2.into(), None));
    let dir = write_scenarios(&[&regression("[7]")]);
    let text = run(&["sim", "sweep", &path(&dir, "calm.toml")], 0).stdout;
    assert!(text.lines().any(|line| line.starts_with("calm") && line.contains(" 7 ")), "{text}");
}

#[test]
fn trace_hashes_are_recorded_once_and_then_compared() {
    let dir = write_scenarios(&[CALM]);
    let (calm, file) = (path(&dir, "calm.toml"), path(&dir, "hashes"));
    let sweep = ["sim", "sweep", &calm, "--hashes", &file];
    let recorded = run(&sweep, 0).stdout;
    assert!(recorded.contains("3 trace hashes recorded"), "{recorded}");
    let same = run(&[&sweep[..], &["--json"]].concat(), 0).json();
    assert_eq!((&same["runs"], &same["hashes"]["compared"]), (&3.into(), &3.into()));
    let changed = run(&[&sweep[..], &["--set", "nodes=6"]].concat(), 1).stdout;
    assert!(changed.contains("0 of 3 trace hashes equal"), "{changed}");
}

#[test]
fn the_class_determines_the_default_number_of_seeds() {
    let huge = "name = \"huge\"\nnodes = 2\nduration = \"1s\"\nclass = \"huge\"\n";
    let dir = write_scenarios(&[huge]);
    let json = run(&["sim", "sweep", &path(&dir, "huge.toml"), "--json"], 0).json();
    assert_eq!(json["runs"], 2);
    let dir = dir.path().to_str().expect("text");
    assert_refused(&["sim", "sweep", dir], &[dir, "no scenario of class quick", "--class all"]);
}

#[test]
fn a_replay_is_filtered_by_node_and_member() {
    let dir = write_scenarios(&[DEATH]);
    let death = path(&dir, "death.toml");
    let as_n1 = run(&["sim", "replay", &death, "--node", "n1", "--to", "30s"], 0).stdout;
    for part in ["n1     -> ", "ping n", "n1     <- ", "!! joined n0", "!! failed n4", "tells n4"] {
        assert!(as_n1.contains(part), "{part:?} is not in\n{as_n1}");
    }
    let about = ["sim", "replay", &death, "--member", "n4", "--from", "5s", "--json"];
    let json = run(&about, 0).json();
    assert_eq!(keys(&json), ["entries", "member", "scenario", "seed"]);
    let entries = json["entries"].as_array().expect("a list");
    assert!(entries.iter().all(|entry| entry["at_s"].as_f64() >= Some(5.0)));
    let claims = || entries.iter().filter_map(|e| e["message"]["claims"].as_array()).flatten();
    assert!(claims().count() > 0 && claims().all(|claim| claim["member"] == "n4"));
    assert!(entries.iter().any(|e| e["what"] == "stopped" && e["how"] == "crashed"));
    assert_refused(&["sim", "replay", &death, "--node", "four"], &["--node", "`four`", "write n3"]);
    assert_refused(
        &["sim", "replay", &death, "--to", "1s", "--member", "n9"],
        &["--member n9", "n0 to n5"],
    );
    assert_refused(&["sim", "replay", &death, "--from", "90s"], &["--from 90", "after the end"]);
}

#[test]
fn a_replay_describes_each_kind_of_message() {
    // n1 misses 30 joins, so its table differs from the others by more than one sketch can hold.
    let behind = "{kind='partition',at='1s',until='4s',nodes=['n1']},{kind='add',at='2s',count=30}";
    for (faults, setting, node, messages) in [
        (
            "{kind='corrupt',at='1s',rate=1,nodes=['n1']}",
            "duration=4s",
            "n1",
            &[" unreadable (wrong checksum; the frame was damaged in transit), "][..],
        ),
        (
            "{kind='namesake',at='1s',nodes=['n1']}",
            "duration=2s",
            "n1#2",
            &[" refuse (", ": the live member at 10.0.0.2:7946 has the name n1), "],
        ),
        (
            "{kind='write',at='1s',nodes=['n1']}",
            "duration=2s",
            "n1",
            &[" store (", " bytes about keys), "],
        ),
        (
            "{kind='power-off',at='1s',nodes=['n2']}",
            "engine.detector=lifeguard",
            "n1",
            &[" nack #"],
        ),
        (
            behind,
            "engine.exchange=sketch",
            "n1",
            &[
                " sketch (16 symbols from 0 on, 35 live), ",
                " more (",
                " symbols from 16 on), ",
                " more (too many differences), ",
                " wants (0 members), ",
            ],
        ),
    ] {
        let faults = format!("--set=faults=[{faults}]");
        let replay = ["sim", "replay", "cluster", "--set=duration=8s", &faults, "--set", setting];
        let text = run(&[&replay[..], &["--node", node]].concat(), 0).stdout;
        for message in messages {
            assert!(text.contains(message), "{message:?} is not in\n{text}");
        }
    }
}

#[test]
fn a_file_in_an_unknown_encoding_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = path(&dir, "encoded.toml");
    // Latin-1, and UTF-16 without a byte order mark.
    for bytes in [&b"name='caf\xe9'\n"[..], b"n\0a\0m\0e\0"] {
        fs::write(&file, bytes).expect("written");
        let problem = headcount::internal::text::decode(bytes, 99).expect_err("another encoding");
        let error = format!("{file}: cannot be read: {problem}\n");
        assert_refused(&["sim", "run", &file], &[&error]);
    }
}

#[test]
fn a_failing_scenario_shrinks_to_its_essential_fault() {
    let dir = write_scenarios(&[UNFAIR, CALM]);
    let (unfair, small) = (path(&dir, "unfair.toml"), path(&dir, "small.toml"));
    let shrunk = run(&["sim", "shrink", &unfair, "--seed", "3", "--out", &small, "--json"], 0);
    let json = shrunk.json();
    let fields = ["check", "faults", "nodes", "replay", "runs", "seed", "toml", "virtual_s"];
    assert_eq!(keys(&json), fields);
    assert_eq!((&json["check"], &json["faults"]), (&"detection".into(), &Value::from(1)));
    assert!(json["nodes"].as_u64() < Some(5) && json["virtual_s"].as_f64() < Some(6.0), "{json}");
    assert!(shrunk.stderr.contains("without faults[0]"), "{}", shrunk.stderr);
    let replay = json["replay"].as_str().expect("a line");
    let args: Vec<&str> = replay.split(' ').skip(1).collect();
    assert_eq!(&args[..3], ["sim", "run", &small]);
    assert!(run(&args, 1).stdout.contains("FAIL detection"));
    let text = run(&["sim", "shrink", &unfair, "--seed", "3"], 0).stdout;
    assert!(text.starts_with("# detection fails: headcount sim run"), "{text}");
    let calm = path(&dir, "calm.toml");
    assert_refused(&["sim", "shrink", &calm], &["no check fails", "--seed"]);
    assert_refused(
        &["sim", "shrink", &unfair, "--check", "calm_rate"],
        &["--check calm_rate", "detection"],
    );
}

#[test]
fn two_configurations_are_compared_on_the_same_seeds() {
    let dir = write_scenarios(&[DEATH]);
    let death = path(&dir, "death.toml");
    let compare = ["sim", "compare", &death, "--b", "nodes=12", "--seeds", "1..4"];
    let json = run(&[&compare[..], &["--json"]].concat(), 0).json();
    assert_eq!(keys(&json), ["a", "b", "broken", "first_seed", "last_seed", "metrics"]);
    assert_eq!(keys(&json["a"]), ["passed", "replay", "runs", "scenario", "skipped_checks"]);
    assert_eq!((&json["a"]["passed"], &json["b"]["runs"]), (&Value::from(3), &Value::from(3)));
    let probes = &json["metrics"]["probes"];
    assert_eq!(keys(&probes["a"]), ["mean", "median", "p99", "runs"]);
    let ratio = probes["ratio"].as_f64().expect("a number");
    assert!((1.8..3.2).contains(&ratio), "{ratio}");
    let means = ["a", "b"].map(|side| probes[side]["mean"].as_f64().expect("a number"));
    assert!((ratio - means[1] / means[0]).abs() < 1e-9);
    let text = run(&compare, 0).stdout;
    assert!(text.contains("A: 3 of 3 passed") && text.contains("--set 'nodes=12'"), "{text}");
    assert!(text.contains("first_failed_s") && text.contains("B/A"), "{text}");
    assert_refused(&["sim", "compare", &death], &[&death, "itself", "--b"]);
    assert_refused(&["sim", "compare", &death, "--b", "nodes=0"], &["--b nodes=0", "1 to 1000000"]);
}

#[test]
fn a_closed_standard_output_does_not_hide_a_failed_check() {
    let dir = write_scenarios(&[CALM, UNFAIR]);
    let (good, bad) = (path(&dir, "calm.toml"), path(&dir, "unfair.toml"));
    let all = dir.path().to_str().expect("text");
    for (args, code) in [
        (&["sim", "run", &good][..], 0),
        (&["sim", "run", &bad], 1),
        (&["sim", "run", &bad, "--json"], 1),
        (&["sim", "sweep", &good, "--seeds", "3..5"], 0),
        (&["sim", "sweep", all, "--seeds", "3..5"], 1),
        (&["sim", "replay", &bad, "--node", "n1"], 0),
    ] {
        let ended = headcount_without_reader(args);
        assert_eq!(ended.code, Some(code), "{args:?}: {}", ended.stderr);
    }
}

#[test]
fn an_unwritable_file_is_refused() {
    let dir = write_scenarios(&[UNFAIR]);
    let unfair = path(&dir, "unfair.toml");
    let nowhere = Path::new(&path(&dir, "missing")).join("out").display().to_string();
    let out = format!("--out {nowhere}");
    let shrink = ["sim", "shrink", &unfair, "--runs", "1", "--out", &nowhere];
    assert_refused(&shrink, &[&out, "name another"]);
    assert_refused(
        &["sim", "plot", &unfair, "--seeds", "1..2", "--out", &nowhere],
        &[&out, "name another"],
    );
}

#[cfg(feature = "system-tests")]
#[test]
fn a_swarm_lists_the_seeds_that_fail_and_writes_them_as_smaller_scenarios() {
    let dir = tempfile::tempdir().expect("a directory");
    let out = dir.path().to_str().expect("text");
    let passes = run(&["sim", "swarm", "--seeds", "1..4", "--json"], 0);
    let passes: Value = serde_json::from_str(&passes.stdout).expect("JSON");
    assert_eq!((&passes["runs"], &passes["failed"]), (&3.into(), &0.into()));

    assert!(passes["met"].as_object().is_some_and(|kinds| !kinds.is_empty()), "{passes}");

    // No node sends that little.
    let thrifty = ["sim", "swarm", "--seeds", "1..2", "--set", "expect.max_bytes_per_node_s=1"];
    let failed = run(&[&thrifty[..], &["--json", "--runs", "9", "--out", out]].concat(), 1);
    let failed: Value = serde_json::from_str(&failed.stdout).expect("JSON");
    assert_eq!(failed["checks"]["peak_rate"], 1);
    let replay = failed["failures"][0]["replay"].as_str().expect("a command");
    let replay: Vec<&str> = replay.split(' ').skip(1).collect();
    assert!(run(&replay, 1).stdout.contains("peak_rate"));
}

#[test]
fn a_check_that_excuses_every_node_gets_a_warning_and_is_never_shown_as_passed() {
    let dir = tempfile::tempdir().expect("a directory");
    let page = dir.path().join("page.html").display().to_string();
    let sim = |args: &[&str]| {
        let loss = "--set=faults=[{kind='loss',at='5s',rate=1,nodes=['n0-n2']}]";
        let ended = run(&[&["sim"], args, &["cluster", "--nodes=3", loss]].concat(), 0);
        let warning =
            "warning: cluster: convergence is skipped in 1 run: faults left nothing to check";
        assert!(ended.stderr.contains(warning), "{}", ended.stderr);
        ended
    };
    let check = &sim(&["run", "--json"]).json()["checks"][0];
    assert!(check["pass"] == true && check["skipped"] == true, "{check}");
    let sweep = sim(&["sweep", "--seeds=1..2", "--json"]).json();
    assert!(sweep["passed"] == 1 && sweep["partly_skipped"] == 1, "{sweep}");
    assert!(sim(&["sweep", "--seeds=1..2"]).stdout.contains("cluster skipped convergence (1)"));
    sim(&["plot", "--seed=1", "--out", &page]);
    let html = std::fs::read_to_string(page).expect("a page");
    assert!(html.contains("convergence is skipped") && !html.contains("passed all checks"));
}
