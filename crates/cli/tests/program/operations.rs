use headcount_tests::{Agent, assert_refused, eventually, headcount};

fn ok(arguments: &[&str], agent: &Agent) -> String {
    let ended = headcount(&[arguments, &["--agent", &agent.http]].concat());
    assert_eq!(ended.code, Some(0), "{arguments:?}: {}", ended.stderr);
    ended.stdout
}

fn status(agent: &Agent, name: &str) -> Option<String> {
    agent.members().into_iter().find(|(known, ..)| known == name).map(|(_, status, _)| status)
}

#[test]
fn an_operator_evicts_a_member_and_lets_it_return() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    eventually("two members", || [&a, &b].iter().all(|agent| agent.view()["live"] == 2));
    assert!(ok(&["bans"], &a).contains("nobody"));
    let refused = headcount(&["forget", "b", "--agent", &a.http]);
    assert_eq!(refused.code, Some(2));
    for advice in ["headcount evict", "--for 1s"] {
        assert!(refused.stderr.contains(advice), "{}", refused.stderr);
    }

    let refused = headcount(&["evict", "b", "--agent", &a.http]);
    assert_eq!(refused.code, Some(2));
    assert!(
        refused.stderr.contains("b is up") && refused.stderr.contains("--yes"),
        "{}",
        refused.stderr
    );
    assert_eq!(status(&a, "b").as_deref(), Some("alive"), "nothing happens without --yes");
    let said = ok(&["evict", "b", "--for", "2h", "--reason", "bad disk", "--yes"], &a);
    let unban = format!("`headcount unban --agent {} b`", a.http);
    assert!(said.contains("2h") && said.contains(&unban), "{said}");
    eventually("b is out", || status(&a, "b").as_deref() == Some("left"));
    eventually("b knows", || {
        headcount(&["health", "--agent", &b.http]).stdout.contains("NOT JOINED")
    });
    eventually("b has the ban", || ok(&["bans"], &b).contains("bad disk"));
    let bans = ok(&["bans"], &b);
    assert!(bans.contains("1h 59m"), "{bans}");
    ok(&["unban", "b"], &a);
    eventually("b is back", || status(&a, "b").as_deref() == Some("alive"));
    let again = headcount(&["unban", "b", "--agent", &a.http]);
    assert!(again.stderr.contains("no ban of b"), "{}", again.stderr);

    let hints = ["no member is called typo, and the name will be kept out for 1h", "--yes"];
    assert_refused(&["evict", "typo", "--agent", &a.http], &hints);
    assert!(!ok(&["bans"], &a).contains("typo"));
    ok(&["evict", "typo", "--yes"], &a);
    assert!(ok(&["bans"], &a).contains("typo"));
}

#[test]
fn a_member_drains_and_changes_its_tags() {
    let a = Agent::start("a", &["--tag", "role=db"]);
    let b = Agent::start("b", &["--seed", &a.gossip]);
    let member = || b.view()["members"].as_array().and_then(|all| all.first().cloned());
    let shows = |field: &str, value: &str| {
        member().is_some_and(|member| member["name"] == "a" && member[field] == value)
    };
    ok(&["drain"], &a);
    eventually("a drains", || shows("serving", "draining"));
    ok(&["undrain"], &a);
    eventually("a serves", || shows("serving", "serving"));
    assert_eq!(ok(&["tag", "set", "version=2", "rack=7"], &a), "rack=7\nrole=db\nversion=2\n");
    assert_eq!(ok(&["tag", "remove", "role", "rack"], &a), "version=2\n");
    eventually("new tags", || {
        member().is_some_and(|a| a["tags"] == serde_json::json!({ "version": "2" }))
    });
}

#[test]
fn join_says_that_the_attempt_with_a_silent_seed_goes_on() {
    // At the default period, an attempt lasts longer than the command waits.
    let agent = Agent::start_with("a", &[], &[]);
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let seed = silent.local_addr().unwrap().to_string();
    let ended = headcount(&["join", &seed, "127.0.0.1:1", "--agent", &agent.http]);
    assert_eq!(ended.code, Some(1), "{}", ended.stderr);
    let going_on = ended.stdout.lines().filter(|line| line.contains("the attempt goes on"));
    let seeds: Vec<&str> = going_on.filter_map(|line| line.split(": ").next()).collect();
    assert_eq!(seeds, [seed], "{}", ended.stdout);
}

#[test]
fn an_agent_joins_through_other_seeds() {
    let a = Agent::start("a", &[]);
    let b = Agent::start("b", &["--seed", "127.0.0.1:1"]);
    let refused = headcount(&["join", "127.0.0.1:1", "--agent", &b.http]);
    assert_eq!(refused.code, Some(1), "{}", refused.stderr);
    assert!(refused.stdout.contains("nothing listens there"), "{}", refused.stdout);
    let joined = ok(&["join", &a.gossip], &b);
    assert!(joined.ends_with("joined: 2 members up\n"), "{joined}");
}

#[test]
fn without_an_agent_only_a_command_that_can_read_from_a_node_offers_that() {
    let folder = tempfile::tempdir().expect("a folder");
    let socket = format!("unix:{}/socket", folder.path().display());
    for (command, is_offered) in [("members", true), ("drain", false)] {
        let error = headcount(&[command, "--agent", &socket]).stderr;
        assert!(error.contains("the agent is not running"), "{error}");
        assert_eq!(error.contains("pass --node its gossip address"), is_offered, "{error}");
    }
}
