//! Real agents that stop together, and start again.

use headcount_tests::{Agent, eventually, in_namespace};
use serde_json::json;

use crate::upgrade::run;

#[test]
fn a_seed_with_a_session_expects_its_peers_after_a_full_stop() {
    in_namespace("a_seed_with_a_session_expects_its_peers_after_a_full_stop", |namespace| {
        let folder = tempfile::tempdir().unwrap();
        let start = |host: u8| {
            let (name, bind) = (format!("n{host}"), format!("127.0.0.{host}:7946"));
            let state = folder.path().join(&name);
            let flags = ["--bind", &bind, "--state", state.to_str().unwrap()];
            Agent::start_with(&name, &["127.0.0.11"], &flags)
        };
        let mut agents = [11, 12, 13].map(start);
        agents[0].put_session("billing", &json!({ "ttl": "60s" }));
        assert!(agents.iter().all(|it| run(it, "wait --members 4 --caught-up").status.success()));
        // The session leaves first, and waits for acks. The peers of its agent leave meanwhile.
        namespace.filter(&["udp dport != 7946 drop".to_owned()]);
        agents[0].signal("TERM");
        eventually("the seed stops", || agents[0].log().contains("SIGTERM"));
        agents[1..].iter().for_each(|agent| agent.signal("TERM"));
        agents.iter_mut().for_each(|agent| assert!(agent.wait().success()));

        namespace.partition(&["127.0.0.11"], &["127.0.0.12", "127.0.0.13"]);
        let seed = start(11);
        eventually("the seed is ready", || seed.request("GET", "/readyz", "").0 == 200);
        assert_eq!(seed.get("/v1/health")["problems"][0]["kind"], "old_peers_silent");
    });
}
