//! Problems begin and end with their causes.

use std::fs;
use std::time::Duration;

use headcount::config::Detector;
use headcount::discovery::SeedFile;
use headcount::testing::{Cluster, Network};
use headcount::{Builder, Node, Problem, Serving, keys};
use tokio::time::sleep;

/// The kinds of a node's problems, after every part of it has looked.
async fn kinds(node: &Node) -> Vec<String> {
    sleep(Duration::from_secs(25)).await;
    let mut kinds: Vec<String> = node.problems().into_iter().map(|problem| problem.kind).collect();
    kinds.sort();
    kinds
}

const NONE: [&str; 0] = [];

#[tokio::test(start_paused = true)]
async fn unusable_key_seed_and_state_files_are_reported_until_they_are_fixed() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name| folder.path().join(name);
    let key = keys::generate().unwrap().to_text();
    fs::write(path("keys"), &key).unwrap();
    let mut cluster = Cluster::new(0);
    let node = cluster.add("a", |builder| {
        let builder = builder.key_file(path("keys")).state_file(path("lib/state"));
        builder.discover(SeedFile(path("seeds")))
    });
    let node = node.await;
    fs::write(path("keys"), &key[..20]).unwrap();
    assert_eq!(kinds(&node).await, ["key_file", "seed_source", "state_file"]);
    fs::write(path("keys"), &key).unwrap();
    fs::write(path("seeds"), "").unwrap();
    fs::create_dir(path("lib")).unwrap();
    cluster.add("b", |builder| builder.keys(&key)).await;
    assert_eq!(kinds(&node).await, NONE);
}

#[tokio::test(start_paused = true)]
async fn voters_that_match_no_member_are_named_with_the_likely_one() {
    let (mut cluster, voters) = (Cluster::new(0), ["db-1", "db-2", "db-3"]);
    for name in ["DB-1", "db-2.example.org", "db-30"] {
        cluster.add(name, |builder| builder.voters(voters)).await;
    }
    let node = cluster.node("DB-1").clone();
    assert_eq!(node.problems(), [], "voters get the time to start");
    assert_eq!(
        kinds(&node).await,
        ["no_quorum", "unknown_voter", "unknown_voter", "unknown_voter"]
    );
    for (problem, hint) in node.problems().iter().zip(["DB-1", "db-2.example.org", "start it"]) {
        assert!(problem.text.contains(hint), "{problem}");
    }
    for name in voters {
        cluster.add(name, |builder| builder.voters(voters)).await;
    }
    assert_eq!(kinds(&node).await, NONE);
    cluster.kill("db-3").await;
    sleep(Duration::from_secs(600)).await;
    assert_eq!(kinds(&node).await, ["missing"], "its name is right");
}

#[tokio::test(start_paused = true)]
async fn full_maps_are_a_problem_until_entries_are_deleted() {
    let cluster = Cluster::start(1).await;
    let node = cluster.node("n0");
    let (map, value) = (node.store().map("m", None), bytes::Bytes::from(vec![0; 64 << 10]));
    let entries =
        (0..).take_while(|key: &u32| map.put(key.to_string(), value.clone()).is_ok()).count();
    assert_eq!(kinds(node).await, ["maps_full"]);
    (0..entries / 10).for_each(|key| map.delete(key.to_string()).unwrap());
    assert_eq!(kinds(node).await, NONE);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_returns_alone_says_so_until_a_peer_is_back() {
    let (folder, mut cluster) = (tempfile::tempdir().unwrap(), Cluster::start(1).await);
    let state = folder.path().join("state");
    cluster.add("a", |builder| builder.state_file(&state)).await;
    cluster.agreement().await;
    cluster.kill("a").await;
    cluster.kill("n0").await;
    let node = cluster.add("a", |builder| builder.state_file(&state)).await;
    assert_eq!(kinds(&node).await, ["missing", "old_peers_silent"]);
    cluster.add("n0", |builder| builder).await;
    assert_eq!(kinds(&node).await, NONE);
}

#[tokio::test(start_paused = true)]
async fn a_local_address_is_a_problem_at_a_node_that_listens_to_other_hosts() {
    for address in ["127.0.0.1", "fe80::1"] {
        let transport = Network::new(0).bind("0.0.0.0:7".parse().unwrap());
        let builder = Node::builder("c").name("a").plain().advertise(address);
        assert_eq!(kinds(&builder.start_on(transport).await.unwrap()).await, ["local_address"]);
    }
}

#[test]
fn every_kind_is_documented() {
    let page = include_str!("../../../../docs/operations.md");
    for kind in Problem::KINDS {
        assert!(page.contains(&format!("`{kind}`")), "{kind}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_only_some_members_reach_says_so_itself() {
    let cluster = Cluster::start(4).await;
    cluster.cut(["n0"], ["n3"]);
    sleep(Duration::from_secs(30)).await;
    let own = || cluster.node("n0").problems().into_iter().find(|it| it.about.is_none());
    let problem = own().expect("a problem of its own");
    assert_eq!(problem.kind, "partially_reachable");
    for part in ["127.0.0.1:7946", "n3", "--advertise"] {
        assert!(problem.text.contains(part), "{problem}");
    }
    cluster.heal();
    assert_eq!(kinds(cluster.node("n0")).await, NONE);
}

#[tokio::test(start_paused = true)]
async fn a_missing_ttl_beyond_49_days_is_reported() {
    for (days, expected) in [(49, &NONE[..]), (50, &["setting_ignored"])] {
        let mut cluster = Cluster::new(0);
        let node = cluster.add("a", |it| it.missing_ttl(Duration::from_secs(days * 86_400))).await;
        assert_eq!(kinds(&node).await, expected);
    }
}

const FIVE: [&str; 5] = ["n0", "n1", "n2", "n3", "n4"];
const SECOND: Duration = Duration::from_secs(1);

/// Fails if a node reports a problem of the whole cluster, or a lossy link, during this time.
async fn assert_no_alarm(cluster: &Cluster, time: Duration) {
    for _ in 0..time.as_secs() {
        for node in cluster.nodes() {
            let is_alarm = |it: &&Problem| {
                ["cut_off", "lossy_link", "none_serving"].contains(&it.kind.as_str())
            };
            assert_eq!(node.problems().iter().find(is_alarm), None, "at {}", node.name());
        }
        sleep(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_a_rolling_restart_and_an_hour_of_slight_loss_raise_no_alarm() {
    for detector in [Detector::Observers, Detector::Swim, Detector::Lifeguard] {
        let mut cluster = Cluster::new(0);
        for name in FIVE {
            cluster.add(name, |it| it.detector(detector).serving(Serving::Starting)).await;
            assert_no_alarm(&cluster, 2 * SECOND).await;
        }
        for (name, is_graceful) in FIVE.into_iter().zip([true, false].into_iter().cycle()) {
            if is_graceful {
                cluster.node(name).set_serving(Serving::Draining).await.unwrap();
                cluster.node(name).leave(SECOND).await;
            }
            cluster.kill(name).await;
            assert_no_alarm(&cluster, 8 * SECOND).await;
            cluster.add(name, |it| it.detector(detector)).await;
            assert_no_alarm(&cluster, 5 * SECOND).await;
        }
        cluster.lose(0.02, FIVE, FIVE);
        assert_no_alarm(&cluster, headcount_tiers::runs(300, 3_600) as u32 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_lossy_link_is_reported_at_both_ends_until_it_has_healed() {
    let cluster = Cluster::start(5).await;
    let lossy = |name| {
        let problems = cluster.node(name).problems().into_iter();
        Vec::from_iter(problems.filter(|it| it.kind == "lossy_link").filter_map(|it| it.about))
    };
    cluster.lose(0.4, ["n0"], ["n4"]);
    cluster.until(|| lossy("n0") == ["n4"] && lossy("n4") == ["n0"]).await;
    assert_eq!(lossy("n1"), NONE);
    cluster.heal();
    // Each node pings each other node every four seconds.
    sleep(50 * SECOND).await;
    assert_eq!((lossy("n0"), lossy("n4")), Default::default());
}

#[tokio::test(start_paused = true)]
async fn a_partition_is_reported_after_earlier_crashes_and_no_silent_member_is_to_be_forgotten() {
    let mut cluster = Cluster::start(10).await;
    for name in ["n5", "n6", "n7", "n8", "n9"] {
        cluster.kill(name).await;
        sleep(30 * SECOND).await;
    }
    cluster.cut(["n0", "n1", "n2"], ["n3", "n4"]);
    sleep(20 * SECOND).await;
    let forgettable = |node: &Node| {
        let is_named = |it: &Problem| {
            it.text.contains(&format!("forget {}", it.about.as_deref().unwrap_or("?")))
        };
        let mut names =
            Vec::from_iter(node.problems().into_iter().filter(is_named).filter_map(|it| it.about));
        names.sort();
        names
    };
    for (name, lost) in [("n0", 2), ("n4", 3)] {
        let message = format!("{lost} members fell silent together: probably a network partition");
        assert_eq!(cluster.node(name).problems()[0].message, message);
        assert_eq!(forgettable(cluster.node(name)), ["n5", "n6", "n7", "n8", "n9"]);
    }
    // Otherwise the newcomer would connect the two sides.
    cluster.freeze("n3").await;
    cluster.freeze("n4").await;
    let newcomer = cluster.add("new", |it| it).await;
    cluster.until(|| newcomer.health().missing == 7).await;
    assert_eq!(forgettable(&newcomer), ["n5", "n6", "n7", "n8", "n9"]);
    cluster.heal();
    ["n3", "n4"].into_iter().for_each(|name| cluster.thaw(name));
    sleep(30 * SECOND).await;
    assert_no_alarm(&cluster, SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn a_partition_names_the_zone_that_is_gone() {
    let mut cluster = Cluster::new(0);
    for (name, zone) in FIVE.into_iter().zip(["west", "west", "west", "east", "east"]) {
        cluster.add(name, |it| it.zone(zone)).await;
    }
    cluster.agreement().await;
    cluster.cut(["n0", "n1", "n2"], ["n3", "n4"]);
    sleep(20 * SECOND).await;
    let problem = cluster.node("n0").problems().remove(0);
    assert!(problem.message.contains("together, and zone east is gone or cut off:"), "{problem}");
}

#[tokio::test(start_paused = true)]
async fn a_cluster_serves_unless_all_members_drain_or_do_not_serve() {
    use Serving::{Draining, NotServing, Starting};
    let (cluster, states) =
        (Cluster::start(2).await, [Serving::Serving, Starting, Draining, NotServing]);
    for pair in states.into_iter().flat_map(|one| states.map(|other| [one, other])) {
        for (node, state) in cluster.nodes().zip(pair) {
            node.set_serving(state).await.unwrap();
        }
        let is_idle = pair.iter().all(|state| [Draining, NotServing].contains(state));
        assert_eq!(
            kinds(cluster.node("n0")).await,
            Vec::from_iter(is_idle.then_some("none_serving")),
            "{pair:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_host_with_sessions_is_no_partition() {
    let mut cluster = Cluster::start(3).await;
    for name in ["s1", "s2"] {
        cluster.add(name, |it| it.tag("session", "n2")).await;
    }
    cluster.agreement().await;
    cluster.cut(["n0", "n1"], ["n2", "s1", "s2"]);
    assert_eq!(kinds(cluster.node("n0")).await, ["failed"; 3]);
    assert!(cluster.node("n0").problems().iter().all(|it| !it.text.contains("partition")));
}

#[tokio::test(start_paused = true)]
async fn only_a_given_parameter_that_the_cluster_overrides_is_a_problem_until_an_operator_sets_one()
{
    let mut cluster = Cluster::new(0);
    let first = cluster.add("a", |it| it.detection_time(10 * SECOND)).await;
    let mut join = async |name: &str, options: fn(Builder) -> Builder| {
        let node = cluster.add(name, options).await;
        node.ready().await.unwrap();
        node
    };
    let quiet = [
        join("default", |it| it).await,
        join("same", |it| it.detection_time(10 * SECOND)).await,
        join("config-default", |it| it.config(|it| it.detection_time = 5 * SECOND)).await,
    ];
    let ignored = [
        join("given", |it| it.detection_time(15 * SECOND)).await,
        join("given-default", |it| it.detection_time(5 * SECOND)).await,
        join("config", |it| it.config(|it| it.detector = Detector::Swim)).await,
    ];
    for node in &quiet {
        assert_eq!(kinds(node).await, NONE, "{}", node.name());
    }
    for node in &ignored {
        assert_eq!(kinds(node).await, ["setting_ignored"], "{}", node.name());
    }
    assert_eq!(
        ignored[0].problems()[0].message,
        "this node was started with --detection-time 15s, but its cluster uses --detection-time 10s"
    );

    first.set_parameters(Detector::Observers, 12 * SECOND).await.unwrap();
    for node in cluster.nodes() {
        assert_eq!(kinds(node).await, NONE, "{}", node.name());
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_adopts_the_detection_time_and_says_which_of_its_settings_that_overrides() {
    let mut cluster = Cluster::new(0);
    cluster.add("a", |it| it.detection_time(20 * SECOND)).await;
    let node = cluster.add("b", |it| it.missing_ttl(10 * SECOND)).await;
    assert_eq!(kinds(&node).await, ["setting_ignored"]);
    assert_eq!(
        node.problems()[0].message,
        "--missing-ttl is raised to the cluster's detection time of 20s"
    );
    assert_eq!(node.parameters(), cluster.node("a").parameters());
    node.set_parameters(Detector::Observers, 5 * SECOND).await.unwrap();
    assert_eq!(kinds(&node).await, NONE);
}

#[tokio::test(start_paused = true)]
async fn an_evicted_node_reports_no_join() {
    let mut cluster = Cluster::new(1);
    let (first, second) = (cluster.add("a", |it| it).await, cluster.add("b", |it| it).await);
    cluster.agreement().await;
    first.evict("b", Duration::from_secs(600), "").await.unwrap();
    assert!(kinds(&second).await.contains(&"evicted".to_owned()));
    let mut events = second.events();
    sleep(Duration::from_secs(60)).await;
    assert!(std::iter::from_fn(|| events.try_next()).all(|event| event.name() != "seed"));
}

#[tokio::test(start_paused = true)]
async fn the_report_of_a_bad_link_ends_with_the_process_that_made_it() {
    for ending in ["crash", "restart", "leave", "eviction"] {
        let mut cluster = Cluster::new(1);
        let witness = cluster.add("witness", |it| it).await;
        for name in ["reporter", "reported", "other"] {
            cluster.add(name, |it| it).await;
        }
        cluster.agreement().await;
        cluster.cut(["reporter"], ["reported"]);
        let is_partial =
            || !witness.members().get("reported").unwrap().unreachable_from().is_empty();
        cluster.until(is_partial).await;
        match ending {
            "leave" => _ = cluster.node("reporter").leave(Duration::from_secs(1)).await,
            "eviction" => witness.evict("reporter", Duration::from_secs(60), "").await.unwrap(),
            _ => cluster.kill("reporter").await,
        }
        if ending == "restart" {
            cluster.add("reporter", |it| it).await;
        }
        sleep(Duration::from_secs(10)).await;
        assert!(!is_partial(), "{ending}");
    }
}
