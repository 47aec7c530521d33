//! Requests and arguments that must not get a wrong or a partial answer.

use headcount_tests::Agent;

#[test]
fn every_route_that_filters_refuses_an_unknown_parameter() {
    let a = Agent::start("a", &[]);
    let routes = "members view proven-dead events report state state-changes maps/m map-changes";
    for route in routes.split(' ') {
        let (status, body) = a.send("GET", &format!("/v1/{route}?tags=role=api"), "");
        assert!(status == 400 && body.contains("tags"), "{route}: {status} {body}");
    }
}
