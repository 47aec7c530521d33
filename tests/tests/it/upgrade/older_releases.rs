//! Upgrades, rollbacks and mixed clusters that need the releases before the newest.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use headcount_tests::{Agent, cluster_name, eventually, program, request};
use serde_json::{Value, json};

use super::{RELEASES, older, run, upgrade_and_roll_back, upgrade_and_roll_back_with_a_value};

#[test]
fn a_running_cluster_of_0_1_0_is_upgraded_and_rolled_back() {
    let Some(older) = older("0.1.0") else { return };
    upgrade_and_roll_back(&older, 27_950, |cluster| {
        eventually("a value is refused, and the older voters are named", || {
            let set = cluster.value(&["v"]);
            assert!(!set.status.success());
            let error = String::from_utf8_lossy(&set.stderr).replace("\n  ", " ");
            error.contains("n2: it runs an older release, n3: it runs an older release")
        });
    });
}

#[test]
fn a_running_cluster_of_0_1_1_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.1", 27_951);
}

#[test]
fn a_running_cluster_of_0_1_2_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.2", 27_952);
}

#[test]
fn commands_work_from_either_release_in_a_cluster_with_0_1_3() {
    let Some(older) = older("0.1.3") else { return };
    let start = |name: &str, program: &Path, seed: Option<&Agent>| {
        let mut command = Command::new(program);
        command.args(["agent", "--name", name, "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
        command.args(seed.into_iter().flat_map(|seed| ["--seed", &seed.gossip]));
        Agent::spawn(name, command)
    };
    let old = start("old", &older, None);
    let [new, other] = ["new", "other"].map(|name| start(name, program(), Some(&old)));
    let all_have = |path: &str, holds: &dyn Fn(Value) -> bool| {
        eventually(path, || [&old, &new, &other].iter().all(|agent| holds(agent.get(path))));
    };
    let succeed = |agent: &Agent, arguments: &str| {
        let ended = run(agent, arguments);
        assert!(ended.status.success(), "{ended:?}");
    };
    let has_ban = |bans: Value, name: &str| {
        bans.as_array().expect("a list").iter().any(|it| it["name"] == name)
    };
    for (first, second, seconds, dead) in [(&old, &new, 6.0, "d1"), (&new, &old, 4.0, "d2")] {
        let victim = start(dead, program(), Some(first));
        all_have("/v1/view", &|view| view["live"] == 4);
        succeed(first, "evict x --yes");
        all_have("/v1/bans", &|bans| has_ban(bans, "x"));
        succeed(second, &format!("set --detection-time {seconds}s"));
        all_have("/v1/parameters", &|parameters| parameters["detection_time_s"] == seconds);
        succeed(second, "unban x");
        all_have("/v1/bans", &|bans| !has_ban(bans, "x"));
        victim.kill();
        all_have("/v1/health", &|health| health["missing"] == 1);
        let forgot = run(first, &format!("forget {dead} --yes"));
        assert!(forgot.stdout.ends_with(b"after a minute\n"), "{forgot:?}");
        all_have("/v1/bans", &|bans| has_ban(bans, dead));
        all_have("/v1/health", &|health| health["missing"] == 0);
    }
}

#[test]
fn a_running_cluster_of_0_1_3_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.3", 27_953);
}

#[test]
fn a_running_cluster_of_0_1_4_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.4", 27_954);
}

#[test]
fn a_running_cluster_of_0_1_5_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.5", 27_955);
}

#[test]
fn a_running_cluster_of_0_1_6_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.6", 27_956);
}

#[test]
fn a_running_cluster_of_0_1_7_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.7", 27_957);
}

#[test]
fn a_running_cluster_of_0_1_8_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.8", 27_958);
}

#[test]
fn a_running_cluster_of_0_1_9_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.9", 27_959);
}

#[test]
fn a_running_cluster_of_0_1_10_is_upgraded_and_rolled_back() {
    upgrade_and_roll_back_with_a_value("0.1.10", 27_949);
}

/// Writes the state file of `a`, which bans a name and then stops together with its only peer.
#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn stop_together(state: &Path) {
    let time = Duration::from_secs(15);
    let mut cluster = headcount::testing::Cluster::new(1);
    let a = cluster.add("a", |builder| builder.state_file(state)).await;
    let b = cluster.add("b", |builder| builder).await;
    // The generations of this cluster lie in 2030, and older releases take a generation for the
    // time.
    let decade = Duration::from_secs(10 * 365 * 86_400);
    a.evict("stranger", decade, "").await.expect("a ban");
    tokio::time::sleep(time).await;
    tokio::join!(a.leave(time), b.leave(time));
    a.shutdown().await;
}

/// Releases before 0.1.10 ignore `left_together`, so they must not find the peer in another field.
#[test]
fn after_a_scale_down_every_release_reads_the_state_file_and_the_earlier_ones_expect_no_peer() {
    let first_to_expect = RELEASES.iter().position(|it| it.0 == "0.1.10").expect("a release");
    for (index, (release, _)) in RELEASES.into_iter().enumerate() {
        let Some(older) = older(release) else { continue };
        let folder = tempfile::tempdir().expect("a folder");
        let state = folder.path().join("state");
        stop_together(&state);
        assert!(std::fs::read_to_string(&state).unwrap().contains("left_together"));

        let mut command = Command::new(&older);
        command.args(["agent", "--name", "a", "--cluster", "testing", "--state"]).arg(&state);
        command.args(["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
        let agent = Agent::spawn("a", command);
        eventually("the ban is restored", || agent.get("/v1/bans")[0]["name"] == "stranger");
        if index >= first_to_expect {
            // The host of b refuses connections, so the agent reports b but has no doubt.
            eventually("it misses b", || agent.get("/v1/view").to_string().contains("old_peers"));
            continue;
        }

        eventually("it is ready", || request(&agent.http, "GET", "/readyz", "").0 == 200);
        let view = agent.get("/v1/view");
        assert!(
            view["doubt"].is_null() && !view.to_string().contains("old_peers"),
            "{older:?}: {view}"
        );
    }
}

/// Later releases report their health.
#[test]
fn a_node_of_a_release_is_inspected_and_never_called_healthy() {
    for older in ["0.1.0", "0.1.1"].into_iter().filter_map(older) {
        let key = Command::new(&older).arg("keygen").output().expect("the program runs").stdout;
        let key = String::from_utf8(key).expect("text");
        let start = |name: &str, seed: Option<&str>| {
            let mut command = Command::new(&older);
            command.args([
                "agent",
                "--name",
                name,
                "--bind",
                "127.0.0.1:0",
                "--http",
                "127.0.0.1:0",
            ]);
            command.args(seed.into_iter().flat_map(|seed| ["--seed", seed]));
            command.env("HEADCOUNT_KEYS", &key);
            Agent::spawn(name, command)
        };
        let first = start("n1", None);
        let second = start("n2", Some(&first.gossip));
        let run = |arguments: &str| {
            let mut command = Command::new(program());
            command.args(arguments.split(' ')).args(["--node", &first.gossip]);
            let ended = command.env("HEADCOUNT_KEYS", &key).output().expect("the program runs");
            (
                ended.status.code(),
                String::from_utf8([ended.stdout, ended.stderr].concat()).expect("text"),
            )
        };
        for (arguments, code, expected) in [
            ("wait --members 2 --converged --timeout 2m", 0, "2 live members, converged"),
            (
                "members",
                0,
                "2 up  0 suspect  0 down  convergence unknown\nn1 runs an older release",
            ),
            ("diff n1 n2", 0, "see the same members"),
            ("explain n2", 0, "n1 runs an older release"),
            ("health", 1, "UNKNOWN  2 of 2 members are up"),
            ("health --json", 1, "old_release"),
            ("doctor", 1, "n1 runs an older release"),
            ("report", 1, "does not send its history"),
        ] {
            let (ended, text) = run(arguments);
            assert!(
                ended == Some(code) && text.contains(expected),
                "{arguments}: {ended:?} {text}"
            );
        }
        second.kill();
        eventually("doctor names the dead member", || run("doctor").1.contains("n2 has been down"));
    }
}

#[test]
fn watch_follows_an_agent_that_cannot_omit_old_failures() {
    let Some(older) = older("0.1.3") else { return };
    let watched = run(&plain_agent(&older, &[]), "watch --once --serving");
    let document: Value = serde_json::from_slice(&watched.stdout).expect("JSON");
    assert_eq!(document["members"][0]["name"], "older");
}

#[test]
fn forgetting_all_members_waits_for_free_bans_in_a_cluster_with_0_1_3() {
    let Some(older) = older("0.1.3") else { return };
    let new = Agent::start_with("new", &[], &[]);
    let older = plain_agent(&older, &["--seed", &new.gossip]);
    let both_have = |field: &str, count: u64| {
        [&new, &older].iter().all(|it| it.get("/v1/health")[field] == count)
    };
    let victims = ["a", "b"].map(|name| Agent::start_with(name, &[&new.gossip], &[]));
    eventually("all have joined", || both_have("present", 4));
    drop(victims);
    eventually("two are missing", || both_have("missing", 2));
    for number in 0..63 {
        let ban = json!({ "name": format!("x{number}"), "for": "1h" }).to_string();
        assert_eq!(request(&new.http, "POST", "/v1/evict", &ban).0, 200);
    }

    let mut forget = Command::new(program());
    forget.args(["forget", "--all-down", "--yes", "--agent", &new.http]);
    let mut forget = forget.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it runs");
    let mut note = String::new();
    BufReader::new(forget.stderr.as_mut().expect("piped")).read_line(&mut note).expect("text");
    assert!(run(&new, "unban x0").status.success());
    let ended = forget.wait_with_output().expect("it ends");
    assert!(note.contains("forgot 1 member, 1 to go; waiting"), "{note}");
    assert!(ended.status.success() && ended.stdout.starts_with(b"forgot 2 members"), "{ended:?}");
    eventually("nobody is missing", || both_have("missing", 0));
}

/// An agent of an older release, without keys or files.
fn plain_agent(older: &Path, flags: &[&str]) -> Agent {
    let mut command = Command::new(older);
    command.args(["agent", "--name", "older", "--cluster", &cluster_name()]);
    command.args(["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]).args(flags);
    Agent::spawn("older", command)
}

#[test]
fn a_detection_time_that_an_older_member_ignores_is_reported() {
    let Some(older) = older("0.1.3") else { return };
    let start = |name: &str, program: &Path, seed: Option<&Agent>| {
        let mut command = Command::new(program);
        command.args([
            "agent",
            "--name",
            name,
            "--cluster",
            &cluster_name(),
            "--missing-ttl",
            if name == "short" { "10s" } else { "1h" },
        ]);
        command.args(["--bind", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
        command.args(seed.iter().flat_map(|seed| ["--seed", &seed.gossip]));
        Agent::spawn(name, command)
    };
    let first = start("a", program(), None);
    let [_long, short] = ["long", "short"].map(|name| start(name, &older, Some(&first)));
    eventually("all have joined", || first.members().len() == 3);
    assert_eq!(first.send("PUT", "/v1/parameters", r#"{"detection_time": "15s"}"#).0, 200);
    let problems = || first.get("/v1/health")["problems"].to_string();
    eventually("it is reported", || problems().contains("has no effect at short;"));
    short.signal("TERM");
    eventually("the problem ends", || !problems().contains("parameters_differ"));
}
