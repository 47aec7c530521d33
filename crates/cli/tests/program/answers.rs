//! Requests and arguments that must not get a wrong or a partial answer.

use headcount_tests::{Agent, headcount};

#[test]
fn every_route_that_filters_refuses_an_unknown_parameter() {
    let a = Agent::start("a", &[]);
    let routes = "members view proven-dead events report state state-changes maps/m map-changes";
    for route in routes.split(' ') {
        let (status, body) = a.send("GET", &format!("/v1/{route}?tags=role=api"), "");
        assert!(status == 400 && body.contains("tags"), "{route}: {status} {body}");
    }
}

#[test]
fn a_negative_number_is_a_value() {
    let a = Agent::start("a", &["--zone", "-1"]);
    let run = |arguments: &[&str]| {
        let ended = headcount(&[arguments, &["--agent", &a.http]].concat());
        assert_eq!(ended.code, Some(0), "{arguments:?}: {}", ended.stderr);
        ended.stdout
    };
    run(&["state", "set", "-7", "-0.5", "--map", "-2"]);
    assert_eq!(run(&["state", "get", "-7", "--map", "-2"]), "-0.5");
    assert_eq!(a.get("/v1/members/a")["zone"], "-1");
}
