//! What `headcount doctor` and `headcount health` say of common mistakes.

use std::fs;

use headcount_tests::{Agent, cluster_name, eventually, headcount};

use crate::screen::Terminal;

const GREEN: &str = "\x1b[32m";

/// Waits until the agent reports this kind of problem. Returns its text.
pub(crate) fn problem(agent: &Agent, kind: &str) -> String {
    let mut found = None;
    eventually(kind, || {
        let ended = headcount(&["doctor", "--json", "--agent", &agent.http]);
        let problems = ended.json();
        let problems = problems.as_array().expect("a list").iter();
        found = problems
            .filter(|it| it["kind"] == kind)
            .find_map(|it| it["text"].as_str())
            .map(str::to_owned);
        assert!(ended.code == Some(1) || ended.stdout.trim() == "[]", "{}", ended.stdout);
        found.is_some()
    });
    found.expect("it was found")
}

/// Waits until `doctor`, the metrics and the log all tell of a problem with this text.
fn assert_reported_everywhere(agent: &Agent, kind: &str, text: &str) {
    eventually(text, || problem(agent, kind).contains(text));
    let metrics = agent.request("GET", "/metrics", "").1;
    assert!(metrics.contains(&format!("headcount_problems{{kind=\"{kind}\"}} 1")), "{metrics}");
    let parts = ["WARN", text, &format!("problem={kind}")];
    eventually(kind, || agent.log().lines().any(|line| parts.iter().all(|it| line.contains(it))));
}

/// Whether the agent has no problem, except that a busy host wakes it late.
fn is_well(agent: &Agent) -> bool {
    let problems = headcount(&["doctor", "--json", "--agent", &agent.http]).json();
    problems.as_array().expect("a list").iter().all(|problem| problem["kind"] == "late")
}

#[test]
fn a_refused_configuration_is_a_problem_until_a_good_one_is_read() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let agent = Agent::start("a", &["--config", file.path().to_str().expect("text")]);
    let reload = |text: &str| {
        fs::write(&file, text).expect("written");
        agent.signal("HUP");
    };
    reload("periods = 1");
    assert_reported_everywhere(&agent, "configuration", "`periods`");
    reload(&format!("tag.x = {:?}", "v".repeat(300)));
    assert_reported_everywhere(&agent, "configuration", "keeps its tag");
    reload("");
    let doctor = || headcount(&["doctor", "--agent", &agent.http]).stdout;
    eventually("it is solved", || !doctor().contains("SIGHUP"));
}

#[test]
fn lasting_warnings_are_problems() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = |name: &str| folder.path().join(name).display().to_string();
    let (keys, state, arbiter) = (path("keys"), path("absent/state"), path("arbiter"));
    fs::write(&keys, headcount(&["keygen"]).stdout).expect("written");
    let files = ["--key-file", &keys, "--state", &state, "--arbiter", &arbiter];
    let variables =
        [("HEADCOUNT_CLUSTER", "'shop'"), ("HEADCOUNT_ZONES", "a"), ("HEADCOUNT_VOTER", "a,b,c")];
    let agent = Agent::start_with_variables(&variables, "a", &files);
    fs::write(&keys, "no key").expect("written");
    let _without_key = Agent::start("d", &["--seed", &agent.gossip]);
    for (kind, text) in [
        ("quoted_name", "'shop'"),
        ("unknown_variables", "HEADCOUNT_ZONES"),
        ("state_file", &state),
        ("key_file", &keys),
        ("voters", "the first start needs all"),
        ("refused_peer", "ignores 127.0.0.1"),
    ] {
        assert_reported_everywhere(&agent, kind, text);
    }
}

#[test]
fn a_drain_says_that_a_restart_ends_it() {
    let agent = Agent::start("a", &[]);
    let said = headcount(&["drain", "--agent", &agent.http]).stdout;
    assert!(said.contains("restarts"), "{said}");
}

#[test]
fn a_node_outside_its_cluster_says_why() {
    let (seed, keys) = (Agent::start("a", &[]), tempfile::NamedTempFile::new().expect("a file"));
    fs::write(&keys, headcount(&["keygen"]).stdout).expect("written");
    let keys = keys.path().to_str().expect("UTF-8");
    let cluster = format!("the cluster {:?}", cluster_name());
    let cases = [
        (vec!["--cluster", "other", "--seed", &seed.gossip], "seed_foreign", cluster.as_str()),
        (vec!["--seed", &seed.http], "seed_foreign", "not its HTTP port"),
        (vec!["--key-file", keys, "--seed", &seed.http], "seed_foreign", "not its HTTP port"),
        (vec!["--seed", "127.0.0.1:1"], "seed_refused", "nothing listens there"),
    ];
    for (args, kind, text) in cases {
        let agent = Agent::start("b", &args);
        let said = problem(&agent, kind);
        assert!(said.contains(text), "{said}");
        assert_eq!(said.contains("run this node alone"), kind == "seed_refused", "{said}");
        let commands: [&[&str]; 7] = [
            &["members"],
            &["health"],
            &["explain", "b"],
            &["doctor"],
            &["view"],
            &["quorum"],
            &["events"],
        ];
        for command in commands {
            let args = [command, &["--agent", &agent.http]].concat();
            let ended = headcount(&args);
            let said = &ended.stdout;
            assert!(said.starts_with("NOT JOINED") && said.contains(text), "{command:?}: {said}");
            assert!(ended.code == Some(1) || command == ["events"], "{command:?}");
            let (shown, _) = Terminal::run(&args, 80, 24, ("LANG", "C")).finish();
            assert!(!shown.contains(GREEN), "{command:?}: {shown}");
        }
    }
    eventually("the seed is well", || is_well(&seed));
}

#[test]
fn a_new_agent_has_no_problems() {
    // An agent that woke up late says so for a while, so each attempt starts its own.
    eventually("it says so", || {
        let agent = Agent::start("a", &[]);
        let well = headcount(&["doctor", "--agent", &agent.http]);
        (well.code, well.stdout.trim()) == (Some(0), "no problems found")
    });
}

#[test]
fn a_newcomer_with_a_taken_name_waits_and_all_say_so() {
    let seed = Agent::start("a", &[]);
    let owner = Agent::start("b", &["--seed", &seed.gossip]);
    eventually("two members", || seed.view()["live"] == 2);
    eventually("the owner has joined", || owner.view()["joined"] == true);
    let newcomer = Agent::start("b", &["--seed", &seed.gossip]);
    let said = problem(&newcomer, "displaced");
    assert!(said.contains(&owner.gossip), "{said}");
    assert!(problem(&seed, "name_conflict").contains("if both run, stop that process"));
    assert_eq!(seed.members()[1].2, owner.gossip, "the owner keeps its name");

    owner.kill();
    eventually("the newcomer has the name", || {
        let (name, status, address) = seed.members().swap_remove(1);
        (name.as_str(), status.as_str(), &address) == ("b", "alive", &newcomer.gossip)
    });
}

#[test]
fn a_wrong_advertised_address_is_reported_at_the_node_and_at_others() {
    let seed = Agent::start("a", &[]);
    let other = Agent::start("b", &["--seed", &seed.gossip]);
    let wrong = Agent::start("c", &["--seed", &seed.gossip, "--advertise", "127.0.0.1:1"]);
    let said = problem(&wrong, "not_reached");
    assert!(said.contains("127.0.0.1:1,"), "{said}");
    for agent in [&seed, &other] {
        problem(agent, "failed_but_heard");
    }
    let health = headcount(&["health", "--agent", &wrong.http]).stdout;
    assert!(health.starts_with("NOT JOINED"), "{health}");
}

#[test]
fn a_failed_member_is_named_until_it_is_forgotten() {
    let agent = Agent::start("a", &["--tombstone-ttl", "1s"]);
    let other = Agent::start("b", &["--seed", &agent.gossip]);
    eventually("two members", || agent.view()["live"] == 2);
    other.kill();
    let said = problem(&agent, "missing");
    assert!(said.contains("headcount forget b"), "{said}");
    let forgotten = headcount(&["forget", "b", "--yes", "--agent", &agent.http]);
    assert_eq!(forgotten.code, Some(0), "{}", forgotten.stderr);
    eventually("all is well", || is_well(&agent));
}

#[test]
fn replaced_members_stop_counting_after_the_configured_time() {
    let agent = Agent::start("a", &["--missing-ttl", "3s"]);
    let other = Agent::start("b", &["--seed", &agent.gossip]);
    eventually("two members", || agent.view()["live"] == 2);
    other.kill();
    eventually("it is neither present nor missing", || {
        let health = headcount(&["health", "--json", "--agent", &agent.http]).json();
        health["present"] == 1 && health["missing"] == 0
    });
}

#[test]
fn a_node_that_hears_no_peer_reports_its_isolation() {
    let a = Agent::start("a", &[]);
    let others = ["b", "c"].map(|name| Agent::start(name, &["--seed", &a.gossip]));
    eventually("three members", || a.view()["live"] == 3);
    others.iter().for_each(|agent| agent.signal("STOP"));
    let members = || headcount(&["members", "--agent", &a.http]);
    eventually("a is isolated", || members().stdout.starts_with("ISOLATED  a has no contact"));
    assert!(!members().stdout.contains('●'), "nobody is up for sure");
    assert_eq!(members().code, Some(1));
    others.iter().for_each(|agent| agent.signal("CONT"));
    eventually("a is sure again", || members().code == Some(0));
}

#[test]
fn a_key_that_is_listed_and_revoked_is_reported_until_the_file_is_corrected() {
    let (key, file) =
        (headcount(&["keygen"]).stdout, tempfile::NamedTempFile::new().expect("a file"));
    let id = key.split_whitespace().last().expect("an id");
    fs::write(file.path(), format!("{key}\nrevoked {id}")).expect("it is written");
    let agent = Agent::start("a", &["--key-file", file.path().to_str().expect("UTF-8")]);
    let text = format!("the key {id} is revoked but still listed");
    assert_reported_everywhere(&agent, "revoked_key", &text);
    let warns = || headcount(&["keys", "--agent", &agent.http]).stderr.contains(&text);
    assert!(warns());
    fs::write(file.path(), &key).expect("it is written");
    eventually("the warning ends", || !warns());
}

#[test]
fn the_owner_of_a_name_sees_the_conflict_too() {
    let (joining, _seed) = crate::doubt::joining("a", &[]);
    for owner in [Agent::start("a", &[]), joining] {
        let _clone = Agent::start("a", &["--seed", &owner.gossip]);
        let doctor = || headcount(&["doctor", "--agent", &owner.http]).stdout;
        eventually("doctor names it", || doctor().contains("has this node's name"));
    }
}
