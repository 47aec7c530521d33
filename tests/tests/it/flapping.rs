//! What operators see of an agent that fails again and again.

use std::process::Command;

use headcount_tests::{Agent, eventually, program};

fn run(agent: &Agent, arguments: &[&str]) -> String {
    let output = Command::new(program()).args(arguments).args(["--agent", &agent.api()]).output();
    String::from_utf8(output.expect("the program runs").stdout).expect("text")
}

fn reports(agent: &Agent, kind: &str) -> bool {
    let view = agent.get("/v1/view");
    let problems = view["problems"].as_array().expect("a list");
    problems.iter().any(|it| it["kind"] == kind && it["about"] == "c")
}

#[test]
fn a_member_that_fails_repeatedly_is_shown_as_damped_until_undrain() {
    let flags = ["--detection-time", "2s"];
    let a = Agent::start_with("a", &[], &flags);
    let [b, c] = ["b", "c"].map(|name| Agent::start_with(name, &[&a.gossip], &flags));
    eventually("all have joined", || [&a, &b, &c].iter().all(|it| it.members().len() == 3));
    let shown = |field: &str| a.get("/v1/members/c")[field].clone();
    for _ in 0..4 {
        Agent::await_probes(std::slice::from_ref(&c), 5);
        c.signal("STOP");
        eventually("c has failed", || shown("status") == "failed");
        c.signal("CONT");
        eventually("c is back", || shown("status") == "alive");
    }
    eventually("c is damped", || reports(&a, "damped") && reports(&c, "damped"));
    c.send("PUT", "/v1/serving", r#"{"serving": "serving"}"#);
    assert_eq!(c.get("/v1/serving")["serving"], "starting");
    for arguments in [&["members"][..], &["members", "--wide"]] {
        let table = run(&a, arguments);
        assert!(table.contains("damped after repeated failures"), "{table}");
    }

    assert_eq!(run(&c, &["undrain"]), "this member gets work again\n");
    eventually("c serves", || shown("serving") == "serving");
    eventually("c is reported", || reports(&a, "flapping") && reports(&c, "flapping"));
}
