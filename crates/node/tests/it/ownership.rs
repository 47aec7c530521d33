//! The assignment of keys to members, and its changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headcount::ownership::{Assignment, Change, Changes};
use headcount::testing::Cluster;
use headcount::{Member, Serving};
use tokio::time::timeout;

/// Nodes `n0`, `n1` and so on, one for each letter, which is its zone.
async fn in_zones(zones: &str) -> Cluster {
    let mut cluster = Cluster::new(1);
    for (number, zone) in zones.chars().enumerate() {
        cluster.add(&format!("n{number}"), |builder| builder.zone(zone.to_string())).await;
    }
    cluster.agreement().await;
    cluster
}

fn keys() -> impl Iterator<Item = String> {
    (0..300).map(|number| format!("key-{number}"))
}

fn names<'a>(members: impl IntoIterator<Item = &'a Member>) -> Vec<String> {
    members.into_iter().map(|member| member.name().to_string()).collect()
}

/// The next change within a minute.
async fn next(changes: &mut Changes) -> Option<Change> {
    timeout(Duration::from_secs(60), changes.next()).await.ok().flatten()
}

#[tokio::test(start_paused = true)]
async fn a_broken_link_changes_no_owner_and_shows_the_owner_as_unreachable() {
    let cluster = in_zones("aabbc").await;
    let placement = |name: &str| -> Vec<Vec<String>> {
        let assignment = cluster.node(name).assignment(|_| true);
        keys().map(|key| names(assignment.replicas(key, 3))).collect()
    };
    let before = placement("n0");
    cluster.cut(["n0"], ["n1"]);
    cluster.until(|| cluster.node("n0").members().serving().count() == 4).await;

    for node in cluster.nodes() {
        assert_eq!(placement(node.name()), before, "at {}", node.name());
    }
    let assignment = cluster.node("n0").assignment(|_| true);
    let owners = keys().filter_map(|key| assignment.owner(key));
    let unreachable: BTreeSet<_> =
        names(owners.filter(|owner| owner.is_unreachable())).into_iter().collect();
    assert_eq!(unreachable, BTreeSet::from(["n1".to_owned()]));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_returns_owns_its_keys_during_its_recovery() {
    let cluster = in_zones("abc").await;
    let n0 = cluster.node("n0");
    cluster.cut(["n0", "n1"], ["n2"]);
    cluster.until(|| n0.assignment(|_| true).members().len() == 2).await;
    cluster.heal();
    cluster.until(|| n0.members().get("n2").is_some_and(Member::is_recovering)).await;
    assert_eq!(names(n0.assignment(|_| true).members()), ["n0", "n1", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn replicas_are_spread_over_the_zones_and_survive_the_loss_of_any_member() {
    let members = in_zones("aaaabbc").await.node("n0").members();
    let all = Assignment::of(&members);
    for (count, expected) in [(2, &[1, 1][..]), (3, &[1, 1, 1]), (5, &[2, 2, 1]), (9, &[4, 2, 1])] {
        for key in keys() {
            let replicas = all.replicas(&key, count);
            assert_eq!(replicas.first().copied(), all.owner(&key));
            let mut by_zone = BTreeMap::new();
            replicas.iter().for_each(|replica| *by_zone.entry(replica.zone()).or_insert(0) += 1);
            assert_eq!(by_zone.into_values().collect::<Vec<_>>(), expected, "{key}");
            for lost in &members {
                let rest = Assignment::of(members.iter().filter(|member| *member != lost));
                let after = rest.replicas(&key, count);
                assert!(replicas.iter().all(|replica| *replica == lost || after.contains(replica)));
            }
        }
    }
    assert!(Assignment::default().owner("a").is_none() && all.replicas("a", 0).is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_watch_reports_every_change_of_the_assignment_and_nothing_else() {
    let mut cluster = in_zones("abcc").await;
    let n0 = cluster.node("n0").clone();
    let mut changes = n0.watch_assignment(|member| member.name() != "n3");
    let first = next(&mut changes).await.expect("the first change");
    assert_eq!((first.old.members().len(), first.new.members().len()), (0, 3));

    cluster.node("n1").set_tag("color", "red").await.expect("it fits");
    cluster.kill("n3").await;
    assert!(next(&mut changes).await.is_none());

    cluster.node("n1").set_serving(Serving::Draining).await.expect("it runs");
    let drained = next(&mut changes).await.expect("a change");
    assert_eq!(names(drained.old.members()), ["n0", "n1", "n2"]);
    assert_eq!(names(drained.new.members()), ["n0", "n2"]);
    for key in keys() {
        let has_moved = drained.old.owner(&key).is_some_and(|owner| owner.name() == "n1");
        assert_eq!(drained.new_replicas(&key, 1).len(), usize::from(has_moved), "{key}");
    }

    // The reader misses the failure, and must still learn that n2 has lost its data.
    cluster.kill("n2").await;
    let n2 = cluster.add("n2", |builder| builder.zone("c")).await;
    let life = n2.own().map(|own| own.life());
    cluster.until(|| n0.members().get("n2").map(Member::life) == life).await;
    let restarted = next(&mut changes).await.expect("a change");
    assert_eq!(names(restarted.new_replicas("key", 2)), ["n2"]);

    n0.shutdown().await;
    assert!(changes.next().await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_learns_of_every_replica_that_has_missed_writes() {
    for absence in ["failure", "drain", "displacement"] {
        let mut cluster = in_zones("aaa").await;
        let (n0, n2) = (cluster.node("n0").clone(), cluster.node("n2").clone());
        let mut changes = n0.watch_assignment(|_| true);
        next(&mut changes).await.expect("the first change");
        let has = |count| n0.assignment(|_| true).members().len() == count;
        match absence {
            "failure" => cluster.freeze("n2").await,
            "drain" => n2.set_serving(Serving::Draining).await.expect("it runs"),
            _ => _ = cluster.add("n3", |builder| builder.zone("a")).await,
        }
        cluster.until(|| !has(3)).await;
        let meanwhile = n0.assignment(|_| true);
        match absence {
            "failure" => cluster.thaw("n2"),
            "drain" => n2.set_serving(Serving::Serving).await.expect("it runs"),
            _ => cluster.kill("n3").await,
        }
        cluster.until(|| has(3)).await;

        let change = next(&mut changes).await.expect(absence);
        for key in keys() {
            let mut missed = names(change.new.replicas(&key, 2));
            missed.retain(|name| !names(meanwhile.replicas(&key, 2)).contains(name));
            assert_eq!(names(change.new_replicas(&key, 2)), missed, "{absence}: {key}");
        }
        assert!(next(&mut changes).await.is_none(), "{absence}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reader_that_has_lost_events_treats_every_replica_as_new() {
    let node = Cluster::new(1).add("n0", |builder| builder.event_buffer(16)).await;
    let mut changes = node.watch_assignment(|_| true);
    next(&mut changes).await.expect("the first change");
    for number in 0..20 {
        node.set_tag("number", number.to_string()).await.expect("it fits");
    }
    assert_eq!(names(next(&mut changes).await.expect("a change").new_replicas("key", 1)), ["n0"]);
}

#[tokio::test(start_paused = true)]
async fn the_id_of_an_assignment_depends_on_its_names_and_zones() {
    let (cluster, moved) = (in_zones("abc").await, in_zones("abb").await);
    let id = |cluster: &Cluster, name| cluster.node(name).assignment(|_| true).id();
    assert_eq!(
        [id(&cluster, "n0"), id(&cluster, "n1")],
        [6_438_421_038_460_545_506; 2],
        "it is the same in all versions"
    );
    assert_ne!(id(&moved, "n0"), id(&cluster, "n0"));
    assert_ne!(cluster.node("n0").assignment(|it| it.zone() != "c").id(), id(&cluster, "n0"));
}
