//! `headcount owner`.

use std::collections::BTreeSet;

use headcount::{Member, Serving};
use headcount_tests::{Agent, Finished, assert_refused, eventually, headcount};
use serde_json::{Value, json};

use crate::doubt::{joining, restarted_alone, sources};
use crate::inspect::{Embedded, closed_port};

fn owner(source: [&str; 2], args: &[&str]) -> Finished {
    headcount(&[&["owner"], &source[..], args].concat())
}

fn is_worker(member: &Member) -> bool {
    member.tags().get("role").is_some_and(|role| role == "worker")
}

fn name(member: &Member) -> &str {
    member.name().as_str()
}

#[test]
fn owners_and_replicas_of_1000_keys_equal_the_assignment_of_a_node() {
    let mut service = Embedded::start(&["web"], |node| node.tag("role", "web"));
    let workers =
        [("a", "x"), ("b", "x"), ("c", "y"), ("d", ""), ("drained", "y"), ("failed", "z")];
    for (name, zone) in workers {
        service.add(name, |node| node.zone(zone).tag("role", "worker"));
    }
    let node = &service.nodes[0];
    let address = node.address().to_string();
    let agent = Agent::join("agent", &[&address]);
    agent.put_session("session", &json!({"ttl": "10m", "tags": {"role": "worker"}}));
    eventually("all have joined", || node.members().live_len() == 9 && agent.members().len() == 9);
    service.runtime.block_on(service.nodes[5].set_serving(Serving::Draining)).expect("it runs");
    service.kill(6);

    let keys: Vec<String> = (0..1000).map(|number| format!("job-{number}")).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    let of_workers = ["a", "b", "c", "d", "session"];
    let of_all = ["a", "agent", "b", "c", "d", "session", "web"];
    eventually("the node and the agent know of the drain and the failure", || {
        let serving = agent.get("/v1/members?serving");
        let serving = serving.as_array().expect("a list").iter().map(|member| &member["name"]);
        serving.eq(of_all.iter()) && node.assignment(|_| true).members().map(name).eq(of_all)
    });

    for (flags, assignment, count, members) in [
        (
            &["--tag=role=worker", "--replicas=4"][..],
            node.assignment(is_worker),
            4,
            &of_workers[..],
        ),
        (&[], node.assignment(|_| true), 1, &of_all),
    ] {
        let placement = |key: &&str| {
            let replicas: Vec<&str> =
                assignment.replicas(key, count).into_iter().map(name).collect();
            json!({"key": key, "owner": assignment.owner(key).map(name), "replicas": replicas})
        };
        let expected: Vec<Value> = keys.iter().map(placement).collect();
        let owners: BTreeSet<&str> =
            keys.iter().filter_map(|key| assignment.owner(key)).map(name).collect();
        assert_eq!(Vec::from_iter(owners), members);

        for (source, asked) in [(["--agent", &agent.http], "agent"), (["--node", &address], "web")]
        {
            let ended = owner(source, &[flags, &["--json"], &keys].concat());
            assert_eq!(ended.json(), json!({"node": asked, "members": members, "keys": expected}));
            assert_eq!(ended.code, Some(0), "{}", ended.stderr);
        }
    }

    let text = owner(["--node", &address], &["job-7", "--tag=role=worker", "--replicas=2"]).stdout;
    let assignment = node.assignment(is_worker);
    let replicas: Vec<&str> = assignment.replicas("job-7", 2).into_iter().map(name).collect();
    for line in [
        &format!("job-7  {:5}  {}", replicas[0], replicas.join(", ")),
        "selected 5 members with role=worker, as web sees the cluster: a, b, c, d, session",
        "  down, so not selected: failed",
        "  draining, so not selected: drained",
        "the selection must equal the service's: other tags give other owners",
    ] {
        assert!(text.lines().any(|printed| printed == line), "{line}\n{text}");
    }
}

#[test]
fn a_node_in_doubt_gives_its_assignment_with_the_doubt_and_exit_code_1() {
    let (alone, _frozen, _folder) = restarted_alone();
    let (late, _seed) = joining("a", &[]);
    for (agent, reason) in [(&alone, "alone"), (&late, "joining")] {
        for source in sources(agent) {
            let document = owner(source, &["job", "--json"]);
            assert_eq!(document.json()["doubt"]["reason"], reason);
            assert_eq!(document.json()["keys"][0]["owner"], "a");

            let text = owner(source, &["job"]);
            let is_doubt = |line: &str| {
                line.starts_with(&reason.to_uppercase()) && line.ends_with("owns no key")
            };
            assert!(text.stdout.lines().any(is_doubt), "{}", text.stdout);
            assert_eq!((document.code, text.code), (Some(1), Some(1)));
        }
    }
}

#[test]
fn without_a_selected_member_no_key_has_an_owner() {
    let service = Embedded::start(&["a"], |node| node.tag("role", "worker"));
    let args = ["owner", "job", "--tag", "role", "--tag", "rack=3"];
    let document = service.run(&[&args[..], &["--json"]].concat());
    let keys = json!([{"key": "job", "owner": null, "replicas": []}]);
    assert_eq!(document.json(), json!({"node": "a", "members": [], "keys": keys}));

    let text = service.run(&args);
    let line = "no key has an owner: a sees no live, serving member with role and rack=3\n";
    assert!(text.stdout.contains(line), "{}", text.stdout);
    assert_eq!((document.code, text.code), (Some(1), Some(1)));
}

#[test]
fn any_text_is_a_key_and_gets_one_line_that_cannot_control_a_terminal() {
    let service = Embedded::start(&["a", "b", "c"], |node| node);
    let address = service.nodes[0].address().to_string();
    let assignment = service.nodes[0].assignment(|_| true);
    let long = "größe".repeat(40);
    let keys = ["-x", "", " job ", "a\nb", "\x1b[2J", "\u{202e}x", "\"job\"", &long];
    let shown = [
        "-x",
        r#""""#,
        r#"" job ""#,
        r#""a\nb""#,
        r#""\u{1b}[2J""#,
        r#""\u{202e}x""#,
        r#""\"job\"""#,
        &long,
    ];

    let text = owner(["--node", &address], &[&["--"], &keys[..]].concat()).stdout;
    let document = owner(["--node", &address], &[&["--json", "--"], &keys[..]].concat()).json();
    for (index, (key, shown)) in keys.into_iter().zip(shown).enumerate() {
        let owner = assignment.owner(key).map(name).expect("an owner");
        assert!(text.contains(&format!("\n{shown:200}  {owner}\n")), "{shown}\n{text}");
        assert_eq!(
            document["keys"][index],
            json!({"key": key, "owner": owner, "replicas": [owner]})
        );
    }
}

#[test]
fn bad_input_exits_with_2_and_a_silent_source_with_3() {
    let (_socket, closed) = closed_port();
    for (args, hint) in [
        (&[][..], "<KEY>"),
        (&["job", "--replicas", "0"], "write 1 or more"),
        (&["-x"], "-- -x"),
        (&["job", "--node", &closed], "exclude each other"),
    ] {
        assert_refused(&[&["owner", "--agent", &closed], args].concat(), &[hint]);
    }
    for flag in ["--agent", "--node"] {
        assert_eq!(owner([flag, &closed], &["job"]).code, Some(3), "{flag}");
    }
}
