//! Real agents in a partial partition.

use std::collections::BTreeSet;

use headcount_tests::{Agent, eventually, in_namespace, program};

const HOSTS: [(&str, &str); 5] = [
    ("n1", "10.99.0.1"),
    ("n2", "10.99.0.2"),
    ("n3", "10.99.0.3"),
    ("n4", "10.99.0.4"),
    ("n5", "10.99.0.5"),
];

/// The names of the members that an agent lists as serving and reachable.
fn usable(agent: &Agent) -> BTreeSet<String> {
    let view = agent.get("/v1/members");
    let members = view.as_array().expect("a list").iter();
    let usable = members.filter(|it| it["status"] == "alive" && it["unreachable"] == false);
    usable.map(|it| it["name"].as_str().expect("a name").to_owned()).collect()
}

#[test]
fn two_pairs_that_reach_only_a_bridge_stay_members_and_give_each_other_no_work() {
    let test = "two_pairs_that_reach_only_a_bridge_stay_members_and_give_each_other_no_work";
    in_namespace(test, |net| {
        let hosts = net.hosts(HOSTS);
        let start = |place: usize| {
            let mut command = hosts[place].command(program());
            command.args(["agent", "--plain", "--seed", HOSTS[0].1, "--http", "off"]);
            command.args(["--period", "200ms", "--detection-time", "3s"]);
            let mut agent = Agent::spawn(HOSTS[place].0, command);
            agent.http = hosts[place].default_socket();
            agent
        };
        let agents = [0, 1, 2, 3, 4].map(start);
        let all_usable = || agents.iter().all(|agent| usable(agent).len() == HOSTS.len());
        eventually("all agents list all members", all_usable);
        Agent::await_probes(&agents, 20);

        let (left, right) = ("10.99.0.1, 10.99.0.2", "10.99.0.4, 10.99.0.5");
        for (place, others) in [(0, right), (1, right), (3, left), (4, left)] {
            hosts[place].shell(&format!(
                "nft 'add table ip cut; add chain ip cut input {{ type filter hook input priority 0; }}; \
                 add rule ip cut input ip saddr {{ {others} }} drop'"
            ));
        }
        let expected = ["n1 n2 n3", "n1 n2 n3", "n1 n2 n3 n4 n5", "n3 n4 n5", "n3 n4 n5"];
        let is_marked = || {
            agents.iter().zip(expected).all(|(it, names)| usable(it).iter().eq(names.split(' ')))
        };
        eventually("each pair shows the other pair as unreachable", is_marked);
        // The bridge sends about one probe per period, and links are measured again after 30
        // periods.
        let bridge = &agents[2..3];
        Agent::await_probes(bridge, 150);
        assert!(is_marked());
        for (_, event, member) in agents.iter().flat_map(Agent::events) {
            assert!(event != "failed" && event != "reachable", "{event}: {member}");
        }

        [0, 1, 3, 4].into_iter().for_each(|place| hosts[place].shell("nft delete table ip cut"));
        eventually("all members are reachable again", all_usable);
    });
}
