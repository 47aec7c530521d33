//! The timeline of `headcount sim run`.

use std::collections::{BTreeMap, BTreeSet};

use headcount_tests::headcount;
use serde_json::Value;

use crate::screen::Terminal;

/// Small scenarios that have many kinds of faults between them.
const SCENARIOS: [&str; 20] = [
    "partition-heal",
    "rolling-deploy",
    "zone-loss",
    "gc-pauses",
    "example",
    "crash-1-of-8",
    "address-change",
    "blast-radius-mass-kill",
    "bridge",
    "clock-jump-restart",
    "crash-without-udp-3",
    "firewall-reload",
    "flap-damping-last",
    "heal-before-purge",
    "mass-restart-rolling",
    "port-mapping",
    "repeated-outages",
    "stalls-of-all-survivors",
    "will-used",
    "zombies-newcomer",
];

/// The events that a timeline sums up, besides `restarted`, which counts as `joined` here.
const EVENTS: [&str; 7] =
    ["suspected", "refuted", "unreachable", "failed", "recovered", "left", "joined"];

fn list(value: &Value) -> &[Value] {
    value.as_array().expect("a list")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("text")
}

fn micros(seconds: &Value) -> u64 {
    (seconds.as_f64().expect("seconds") * 1e6).round() as u64
}

/// Whether a node reports a new process as `joined` or as `restarted` depends on what it remembers.
fn event_of(report: &Value) -> &str {
    match text(&report["event"]) {
        "restarted" => "joined",
        event => event,
    }
}

/// The time and the member of each event that a timeline covers, by event.
fn reports_of(entries: &[Value]) -> BTreeMap<&str, Vec<(u64, &str)>> {
    let mut started: BTreeMap<&str, u64> = BTreeMap::new();
    let mut reports: BTreeMap<&str, Vec<(u64, &str)>> = BTreeMap::new();
    // The first failed generation of each member's present process.
    let mut failed: BTreeMap<&str, u64> = BTreeMap::new();
    let mut newest: BTreeMap<&str, u64> = BTreeMap::new();
    let mut newest_at_start: BTreeMap<&str, u64> = BTreeMap::new();
    for entry in entries {
        let at = micros(&entry["at_s"]);
        if entry["what"] == "started" {
            let node = text(&entry["node"]);
            started.insert(node, at);
            failed.remove(node);
            newest_at_start.insert(node, newest.get(node).copied().unwrap_or(0));
        } else if entry["what"] == "event" && EVENTS.contains(&event_of(entry)) {
            let member = text(&entry["about"]);
            let generation = entry["generation"].as_u64().expect("a generation");
            let highest = newest.entry(member).or_default();
            *highest = generation.max(*highest);
            if entry["event"] == "failed" && generation > newest_at_start[member] {
                failed.entry(member).or_insert(generation);
            }

            let has_returned = failed.get(member).is_some_and(|failed| *failed < generation);
            if entry["event"] == "restarted" && has_returned {
                reports.entry("recovered").or_default().push((at, member));
            } else if event_of(entry) != "joined" || started[text(&entry["node"])] < started[member]
            {
                reports.entry(event_of(entry)).or_default().push((at, member));
            }
        }
    }
    reports
}

fn assert_matches_replay(scenario: &str) -> BTreeSet<String> {
    let run = headcount(&["sim", "run", scenario, "--json"]).json();
    let replay = headcount(&["sim", "replay", scenario, "--json"]).json();
    let items = list(&run["timeline"]);
    let entries = list(&replay["entries"]);

    let moment = |step: &Value| (micros(&step["at_s"]), text(&step["kind"]).to_owned());
    let steps = |what: &str| -> Vec<(u64, String)> {
        entries.iter().filter(|entry| entry["what"] == what).map(moment).collect()
    };
    let faults = items[1..].iter().filter(|item| item["kind"] != "hang_up");
    let (ends, begins): (Vec<&Value>, Vec<&Value>) = faults.partition(|item| item["ends"] == true);
    assert_eq!(Vec::from_iter(begins.into_iter().map(moment)), steps("fault_begins"), "{scenario}");
    assert!(ends.into_iter().all(|end| steps("fault_ends").contains(&moment(end))), "{scenario}");

    let reports = reports_of(entries);
    for event in EVENTS {
        let expected = reports.get(event).map_or(&[][..], Vec::as_slice);
        let reactions = items.iter().flat_map(|item| list(&item["reactions"]));
        let reactions = Vec::from_iter(reactions.filter(|reaction| event_of(reaction) == event));
        let count = reactions.iter().filter_map(|reaction| reaction["reports"].as_u64()).sum();
        let first = reactions.iter().map(|reaction| micros(&reaction["first_at_s"])).min();
        let last = reactions.iter().map(|reaction| micros(&reaction["last_at_s"])).max();
        let members = reactions.iter().flat_map(|reaction| list(&reaction["members"])).map(text);
        assert_eq!(
            (count, first, last, BTreeSet::from_iter(members)),
            (
                expected.len() as u64,
                expected.first().map(|(at, _)| *at),
                expected.last().map(|(at, _)| *at),
                expected.iter().map(|(_, member)| *member).collect::<BTreeSet<&str>>(),
            ),
            "{event} in {scenario}"
        );
    }

    for item in items {
        let is_repeated = [" until ", "one every"].map(|word| text(&item["text"]).contains(word));
        for reaction in list(&item["reactions"]) {
            for (at, delay) in [("first_at_s", "min_delay_s"), ("last_at_s", "max_delay_s")] {
                let at = micros(&reaction[at]);
                let mut members = list(&reaction["members"]).iter().map(text);
                let reported = &reports[event_of(reaction)];
                assert!(members.any(|member| reported.contains(&(at, member))), "{reaction}");
                if !is_repeated.contains(&true) {
                    assert_eq!(micros(&item["at_s"]) + micros(&reaction[delay]), at, "{item}");
                }
            }
        }
    }
    reports.into_keys().map(str::to_owned).collect()
}

/// The lines between the header and the first empty line.
fn timeline(output: &str) -> Vec<&str> {
    output.lines().skip(1).map(str::trim).take_while(|line| !line.is_empty()).collect()
}

#[test]
fn counts_and_times_are_those_of_the_replay() {
    let compared = BTreeSet::from_iter(SCENARIOS.into_iter().flat_map(assert_matches_replay));
    assert_eq!(compared, BTreeSet::from(EVENTS.map(str::to_owned)));
}

#[test]
fn the_readme_shows_the_real_timeline() {
    let readme = include_str!("../../../../README.md");
    let (_, rest) = readme.split_once("\nheadcount sim run ").expect("a command");
    let (args, rest) = rest.split_once('\n').expect("a line");
    let (_, rest) = rest.split_once("```text\n").expect("a sample");
    let (sample, _) = rest.split_once("```").expect("its end");
    let printed = headcount(&Vec::from_iter(["sim", "run"].into_iter().chain(args.split(' '))));
    assert!(sample.lines().count() >= 5 && printed.stdout.contains(sample), "{}", printed.stdout);
}

#[test]
fn a_failure_of_a_running_member_says_why() {
    for (fault, why) in [
        ("kind='pause',until='25s',nodes=['n3']", "n3 declared failed (not dead, but paused): "),
        ("kind='cut',from=['n3']", "n3 declared failed (not dead, but behind a cut link): "),
        ("kind='partition',nodes=['n3']", "n3 declared failed (not dead, but behind the partition"),
        ("kind='power-off',nodes=['n3']", "n3 declared failed: 4 nodes knew after 4.62 s"),
    ] {
        let faults = format!("faults=[{{at='5s',{fault}}}]");
        let output = headcount(&["sim", "run", "cluster", "--set", &faults]).stdout;
        assert!(timeline(&output).iter().any(|line| line.starts_with(why)), "{output}");
    }
}

#[test]
fn repeated_faults_are_summed_up() {
    for (scenario, action) in [
        ("gc-pauses", "20 s  paused n3, n7 for 3 s, 5 times until 115 s"),
        ("rolling-deploy", "20 s  rolling deploy until 195 s: n0-n11 left in turn"),
        ("repeated-outages", ", 3 times until "),
    ] {
        let output = headcount(&["sim", "run", scenario]).stdout;
        let lines = timeline(&output);
        assert!(lines.len() <= 14 && lines.iter().any(|line| line.contains(action)), "{output}");
    }
}

#[test]
fn lines_beyond_25_are_counted_and_a_command_shows_their_events() {
    let leave = |node: u32| format!("{{kind='leave',at='{}s',nodes=['n{node}']}},", 5 + node);
    let faults = format!("faults=[{}]", String::from_iter((1..=10).map(leave)));
    let args = ["sim", "run", "cluster", "--set", "nodes=12", "--set", &faults];
    let output = headcount(&args).stdout;
    let lines = timeline(&output);
    assert_eq!(lines.len(), 25, "{output}");

    // The start has two lines, and each leave has three.
    let note = "9 lines left out; to see all events: headcount sim replay cluster --seed 1 --set";
    assert!(lines[23].starts_with(note) && lines[23].ends_with(" --from 13s"), "{output}");
    assert!(lines[24].starts_with("30 s  end: "), "{output}");

    let (shown, _) = Terminal::run(&args, 80, 24, ("NO_COLOR", "1")).finish();
    assert!(timeline(&shown).len() <= 25 && shown.contains("lines left out"), "{shown}");
}

#[test]
fn piped_metrics_come_last_under_a_heading() {
    let output = headcount(&["sim", "run", "cluster"]).stdout;
    let run = headcount(&["sim", "run", "cluster", "--json"]).json();
    let (_, metrics) = output.split_once("\nmetrics:\n").expect("a heading");
    let names = metrics.lines().filter_map(|line| line.split_whitespace().next());
    assert_eq!(Vec::from_iter(names), crate::fields::keys(&run["metrics"]));
}

#[test]
fn equal_faults_share_their_lines() {
    let pause = |at: u32| format!("{{kind='pause',at='{at}s',until='{}s',nodes=['n3']}},", at + 10);
    let faults = format!("faults=[{}]", String::from_iter([10, 40, 70].map(pause)));
    let output =
        headcount(&["sim", "run", "cluster", "--set", "duration=99s", "--set", &faults]).stdout;
    for start in [
        "10 s  paused n3 for 10 s, 3 times until 70 s",
        "n3 declared failed 3 times in all (not dead, but paused): ",
        "20 s  resumed n3, 3 times until 80 s",
        "n3 back: ",
    ] {
        let found = timeline(&output).iter().filter(|line| line.starts_with(start)).count();
        assert_eq!(found, 1, "{start} in {output}");
    }
}

/// The texts of the faults and their ends in a run of five nodes.
fn actions(fault: &str) -> Vec<String> {
    let faults = format!("--set=faults=[{{at='1s',{fault}}}]");
    let run = headcount(&["sim", "run", "cluster", "--set=duration=3s", &faults, "--json"]).json();
    list(&run["timeline"])[1..].iter().map(|item| text(&item["text"]).to_owned()).collect()
}

#[test]
fn a_fault_is_described_with_its_values() {
    for (fault, action) in [
        ("kind='loss',rate=0.1,direction='in'", "began to drop 10 % of the datagrams to all nodes"),
        ("kind='streams',how='cut',nodes=['n1']", "began to reset TCP connections to and from n1"),
        (
            "kind='streams',how='refuse',direction='out',nodes=['n1']",
            "began to refuse TCP connections from n1",
        ),
        ("kind='second_address',nodes=['n1']", "made n1 send from a second address"),
        ("kind='sidecar',nodes=['n1']", "put n1 behind sidecar proxies"),
        ("kind='port_mapping',random=2", "made 2 random nodes send from another port, as with NAT"),
        (
            "kind='reject_new_flows',protocol='tcp',nodes=['n1']",
            "made firewalls reject new TCP flows to n1",
        ),
        (
            "kind='link_loss',rate=0.1,from=['n1']",
            "began to drop 10 % of the datagrams from n1 to all nodes",
        ),
        (
            "kind='link_latency',latency.uniform={from='2ms',to='4ms'},to=['n1','n2']",
            "added 2 ms to 4 ms of latency from all nodes to n1 and n2",
        ),
        (
            "kind='latency',latency.log_normal={median='2ms',sigma=0.5},nodes=['n1']",
            "added about 2 ms of latency to and from n1",
        ),
        ("kind='seeds',seeds=['n2','n3'],nodes=['n1']", "gave n1 a new list of 2 seeds"),
        ("kind='slow',per_message='1ms',nodes=['n1']", "slowed n1 down to 1 ms per message"),
        (
            "kind='slow',per_message='1ms',cpu=0.5,late_by='5ms',nodes=['n1']",
            "slowed n1 down to 1 ms per message, with 50 % of a CPU, with timers late by up to 5 ms",
        ),
        (
            "kind='clock',jump='-2s',drift=-0.1,nodes=['n1']",
            "made the clock of n1 jump back by 2 s and run 10 % slow",
        ),
        (
            "kind='restart',swap=true,nodes=['n1-n2']",
            "killed and restarted n1, n2, at each other's addresses",
        ),
        (
            "kind='restart',new_address=true,cluster='other',nodes=['n1-n2']",
            "killed and restarted n1, n2, each at a new address, in another cluster",
        ),
    ] {
        assert_eq!(actions(fault), [action], "{fault}");
    }
}

#[test]
fn a_clock_drift_has_an_end_and_a_jump_has_none() {
    assert_eq!(
        actions("kind='clock',drift=0.1,until='2s',nodes=['n1']"),
        ["made the clock of n1 run 10 % fast", "ended the clock drift at n1"]
    );
    assert_eq!(
        actions("kind='clock',jump='2s',until='2s',nodes=['n1']"),
        ["made the clock of n1 jump ahead by 2 s"]
    );
}

#[test]
fn the_delays_of_a_repeated_fault_name_the_step_that_they_count_from() {
    let pauses = "{kind='pause',at='5s',until='28s',frozen='8s',open='4s',nodes=['n1']}";
    let partitions = "{kind='partition',at='5s',until='22s',cut='8s',open='4s',nodes=['n1']}";
    let kills = "{kind='kill',at='5s',nodes=['n1']},{kind='restart',at='10s',nodes=['n1']},\
                 {kind='kill',at='15s',nodes=['n1']},{kind='restart',at='20s',nodes=['n1']},\
                 {kind='kill',at='25s',nodes=['n1']}";
    for (faults, steps) in [
        (pauses, &[("n1 declared failed", "a pause began"), ("n1 back", "a pause ended")][..]),
        (partitions, &[("n1 declared failed", "a partition began"), ("n1 back", "a heal")]),
        (kills, &[("n1 declared failed", "each stop")]),
    ] {
        let output =
            headcount(&["sim", "run", "cluster", "--set", &format!("faults=[{faults}]")]).stdout;
        for (start, step) in steps {
            let line = timeline(&output).into_iter().find(|line| line.starts_with(start));
            let origin = line.and_then(|line| line.rsplit_once(" after "));
            assert_eq!(origin.map(|(_, origin)| origin), Some(*step), "{start} in {output}");
        }
    }
}

#[test]
fn a_false_failure_is_attributed_to_the_member_the_reporter_or_the_network() {
    let loss = "faults=[{kind='loss',at='5s',rate=1,nodes=['n1']}]";
    for (setting, detector, why) in [
        (loss, "observers", "behind a faulty link"),
        (loss, "swim", "the reporter was behind a faulty link"),
        ("faults=[{kind='loss',at='5s',rate=0.7}]", "swim", "on a faulty network"),
        ("faults=[{kind='reject',at='5s',nodes=['n1']}]", "observers", "behind a firewall"),
        ("faults=[{kind='slow',at='5s',per_message='9s',nodes=['n1']}]", "observers", "slow"),
        ("wills.hang_ups=[{at='5s',down='8s',nodes=['n1']}]", "observers", "behind closed ports"),
    ] {
        let detector = format!("--set=engine.detector={detector}");
        let output = headcount(&["sim", "run", "cluster", "--set", setting, &detector]).stdout;
        assert!(output.contains(&format!(" (not dead, but {why}): ")), "{why} in {output}");
    }
}
