//! What commands and the web UI say about a failed member whose place is taken.

use headcount_tests::{Agent, eventually, headcount};
use serde_json::{Value, json};

#[test]
fn a_replaced_member_is_listed_with_its_successor_in_a_healthy_cluster() {
    // Below the ephemeral ports, so that no other test gets the port between the two processes.
    const ADDRESS: &str = "127.0.0.1:27461";
    let a = Agent::start("a", &[]);
    let args = ["--bind", ADDRESS, "--seed", &a.gossip];
    let old = Agent::start("old", &args);
    eventually("old joins", || a.view()["live"] == 2);
    old.kill();
    let _new = Agent::start("new", &args);

    let get = |path| serde_json::from_str::<Value>(&a.request("GET", path, "").1).expect("JSON");
    eventually("old is replaced", || {
        let health = get("/v1/health");
        let mut problems = health["problems"].as_array().expect("a list").iter();
        problems.any(|it| it["kind"] == "failed" && it["replaced_by"] == json!({"old": "new"}))
            && health["level"] == "HEALTHY"
            && health["missing"] == 1
    });
    for (command, text) in [
        (&["health"][..], "HEALTHY  2 of 2 members are up; 1 failed member replaced"),
        (&["members"], "0 down  1 replaced"),
        (&["members"], "replaced by new"),
        (&["doctor"], "replaced by new"),
        (&["explain", "old"], "replaced by new"),
    ] {
        for source in [["--agent", &a.http], ["--node", &a.gossip]] {
            // On a busy machine, a member is suspected now and then.
            eventually(text, || headcount(&[command, &source].concat()).stdout.contains(text));
        }
    }
    assert!(a.request("GET", "/metrics", "").1.contains("\nheadcount_members_missing 1\n"));
    assert!(get("/page/view")["words"].to_string().contains("replaced by new"));
}
