//! Every event has a JSON document with stable fields, and a sentence for people.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use headcount::testing::Cluster;
use headcount::{Event, Member, Members};
use headcount_health::{ClusterHealth, HealthLevel, QuorumCount, QuorumVerdict};
use headcount_state::Reason;
use headcount_swim::{Census, Detector, SeedError};
use serde_json::{Value, json};

const OTHER: &str = "10.0.0.9:7946";

/// Events about one member, each with its name and its fields other than `member`.
fn about_member(member: &Member) -> Vec<(Event, &'static str, Value)> {
    let other: SocketAddr = OTHER.parse().expect("an address");
    let member = || member.clone();
    vec![
        (Event::Joined(member()), "joined", json!({})),
        (Event::Updated(member()), "updated", json!({})),
        (Event::Suspected(member()), "suspected", json!({})),
        (Event::Refuted(member()), "refuted", json!({})),
        (Event::Failed(member()), "failed", json!({})),
        (Event::Recovered(member()), "recovered", json!({})),
        (Event::Restarted(member()), "restarted", json!({})),
        (Event::RecoveryEnded(member()), "recovery_ended", json!({})),
        (Event::Unreachable(member()), "unreachable", json!({})),
        (Event::Reachable(member()), "reachable", json!({})),
        (Event::ReachabilityChanged(member()), "reachability_changed", json!({})),
        (Event::Left(member()), "left", json!({})),
        (Event::Steady(member()), "steady", json!({})),
        (Event::DatagramsPass(member()), "datagrams_pass", json!({})),
        (Event::Displaced(member()), "displaced", json!({})),
        (Event::NameTaken { member: member(), from: other }, "name_taken", json!({"from": OTHER})),
        (
            Event::NameWanted { member: member(), by: other.ip() },
            "name_wanted",
            json!({"by": "10.0.0.9"}),
        ),
        (
            Event::StillHeard { member: member(), from: other.ip() },
            "still_heard",
            json!({"from": "10.0.0.9"}),
        ),
        (Event::Degrading { member: member(), warning: 60 }, "degrading", json!({"warning": 60})),
        (
            Event::DatagramsLost { member: member(), outgoing: true },
            "datagrams_lost",
            json!({"outgoing": true}),
        ),
        (
            Event::DatagramsLost { member: member(), outgoing: false },
            "datagrams_lost",
            json!({"outgoing": false}),
        ),
    ]
}

/// Events about the cluster, each with its name and its fields.
fn about_cluster(members: &Members, member: &Member) -> Vec<(Event, &'static str, Value)> {
    let name = member.name();
    let health = ClusterHealth {
        level: HealthLevel::Degraded,
        present: 4,
        missing: 1,
        ..Default::default()
    };
    let quorum = QuorumCount { heard: 1, of: 3, ..Default::default() };
    let census = Census { agree: 5, differ: 2, silent: 1, ..Default::default() };
    let parameters = Event::ParametersChanged {
        detector: Detector::Swim,
        detection_time: Duration::from_secs(5),
        period: Duration::from_millis(500),
        by: Some(name.clone()),
    };
    vec![
        (Event::Snapshot(members.clone()), "snapshot", json!({"members": [member]})),
        (
            Event::Gap { missed: 7, members: members.clone() },
            "gap",
            json!({"missed": 7, "members": [member]}),
        ),
        (Event::Forgotten(member.id()), "forgotten", json!({"id": member.id().to_string()})),
        (Event::Missing(name.clone()), "missing", json!({"name": name.as_str()})),
        (Event::Removed(name.clone()), "removed", json!({"name": name.as_str()})),
        (Event::CutOff { lost: 3, of: 8 }, "cut_off", json!({"lost": 3, "of": 8})),
        (Event::Healed { returned: 2, missing: 1 }, "healed", json!({"returned": 2, "missing": 1})),
        (
            Event::HealthChanged { from: HealthLevel::Healthy, health },
            "health_changed",
            json!({"from": "HEALTHY", "level": "DEGRADED", "present": 4, "missing": 1}),
        ),
        (Event::Agreed { heard: 4 }, "agreed", json!({"heard": 4})),
        (Event::Diverged { agree: 1, heard: 4 }, "diverged", json!({"agree": 1, "heard": 4})),
        (
            parameters,
            "parameters_changed",
            json!({"detector": "swim", "detection_time_s": 5.0, "period_s": 0.5, "by": name.as_str()}),
        ),
        (
            Event::QuorumChanged { verdict: QuorumVerdict::Minority, quorum },
            "quorum_changed",
            json!({"verdict": "minority", "heard": 1, "of": 3}),
        ),
        (Event::Census(census), "census", json!({"agree": 5, "differ": 2, "silent": 1})),
    ]
}

/// Events about this node, each with its name and its fields.
fn about_this_node() -> Vec<(Event, &'static str, Value)> {
    let address: SocketAddr = OTHER.parse().expect("an address");
    let time = Duration::from_millis(2_500);
    let refusal = SeedError::Refused.to_string();
    vec![
        (Event::Isolated, "isolated", json!({})),
        (Event::Reconnected, "reconnected", json!({})),
        (Event::Returned, "returned", json!({})),
        (Event::Evicted, "evicted", json!({})),
        (Event::WillUsed, "will_used", json!({})),
        (Event::doubt_changed(Some("alone")), "doubt_changed", json!({"doubt": "alone"})),
        (Event::doubt_changed(None), "doubt_changed", json!({"doubt": null})),
        (
            Event::ClockDiffers { by: time, behind: true },
            "clock_differs",
            json!({"by_s": 2.5, "behind": true}),
        ),
        (
            Event::LargeDatagramsLost { bytes: 1_200 },
            "large_datagrams_lost",
            json!({"bytes": 1_200}),
        ),
        (Event::NotReached { address }, "not_reached", json!({"address": OTHER})),
        (
            Event::BackingOff { reason: Reason::Link, wait: time },
            "backing_off",
            json!({"reason": "link", "wait_s": 2.5}),
        ),
        (Event::Seed { address, result: Ok(3) }, "seed", json!({"address": OTHER, "members": 3})),
        (
            Event::Seed { address, result: Err(SeedError::Refused) },
            "seed",
            json!({"address": OTHER, "error": refusal}),
        ),
        (Event::Departed { acknowledged: 2 }, "departed", json!({"acknowledged": 2})),
        (
            Event::NearlyFull { what: "members", len: 70, bound: 100 },
            "nearly_full",
            json!({"what": "members", "len": 70, "bound": 100}),
        ),
    ]
}

#[tokio::test(start_paused = true)]
async fn every_event_has_its_fields_in_json_and_a_sentence_of_its_own() {
    let cluster = Cluster::start(1).await;
    let members = cluster.nodes().next().unwrap().members();
    let member = members.iter().next().unwrap();

    let mut cases = about_member(member);
    for (event, _, fields) in &mut cases {
        fields["member"] = json!(member);
        assert!(event.to_string().contains(member.name().as_str()), "{event}");
    }
    cases.extend(about_cluster(&members, member));
    cases.extend(about_this_node());

    let mut sentences = BTreeSet::new();
    for (event, name, fields) in &mut cases {
        fields["event"] = json!(name);
        assert_eq!(json!(event), *fields);
        assert!(sentences.insert(event.to_string()), "two events say: {event}");
    }
    let tested: BTreeSet<&str> = cases.iter().map(|(_, name, _)| *name).collect();
    assert_eq!(tested, Event::NAMES.iter().copied().collect());
}
