use std::assert_matches;
use std::time::Duration;

use headcount::testing::freeze;
use headcount::{Serving, Status};
use headcount_tower::{Rendezvous, ServingMembers, address_in_tag, at_port};
use tower::discover::Change;

use crate::harness::{available_changes, next, node, replica, start, wait_until, with_timeout};

#[tokio::test(start_paused = true)]
async fn members_are_inserted_while_they_serve() {
    let client = start(node("client"), &[]).await;
    let mut members = ServingMembers::builder(&client).endpoint(address_in_tag("http"));
    let a = start(replica("a", 1), &[&client]).await;
    assert_eq!(next(&mut members).await, "+a 1");
    let b = start(replica("b", 2).serving(Serving::Starting), &[&client]).await;
    wait_until(|| client.member("b").is_some()).await;
    b.set_serving(Serving::Serving).await.expect("it runs");
    assert_eq!(next(&mut members).await, "+b 2");
    a.set_serving(Serving::Draining).await.expect("it runs");
    assert_eq!(next(&mut members).await, "-a");
    b.leave(Duration::from_secs(5)).await;
    assert_eq!(next(&mut members).await, "-b");
}

#[tokio::test(start_paused = true)]
async fn only_members_with_all_tags_and_an_endpoint_are_used() {
    let client = start(node("client"), &[]).await;
    let members = ServingMembers::builder(&client).tag("role", "api").tag("version", "2");
    let mut members = members.endpoint(address_in_tag("http"));
    let tagged =
        |name, port, role, version| replica(name, port).tag("role", role).tag("version", version);
    let a = start(tagged("a", 1, "api", "1"), &[&client]).await;
    let _b = start(tagged("b", 2, "db", "2"), &[&client]).await;
    let _c = start(tagged("c", 3, "api", "2"), &[&client]).await;
    let _d = start(node("d").tag("role", "api").tag("version", "2"), &[&client]).await;
    let e = node("e").tag("role", "api").tag("version", "2").tag("http", "nowhere");
    let _e = start(e, &[&client]).await;
    wait_until(|| client.members().live_len() == 6).await;
    assert_eq!(available_changes(&mut members).await, ["+c 3"]);
    a.set_tags([("role", "api"), ("version", "2"), ("http", ":1")]).await.expect("they fit");
    assert_eq!(next(&mut members).await, "+a 1");
}

#[tokio::test(start_paused = true)]
async fn a_member_is_replaced_when_its_endpoint_changes_but_not_for_other_tags() {
    let client = start(node("client"), &[]).await;
    let mut members = ServingMembers::builder(&client).endpoint(address_in_tag("http"));
    let a = start(replica("a", 1), &[&client]).await;
    assert_eq!(next(&mut members).await, "+a 1");
    a.set_tags([("http", ":1"), ("build", "7")]).await.expect("they fit");
    wait_until(|| client.members().with_tag("build", "7").count() == 1).await;
    assert!(available_changes(&mut members).await.is_empty());
    a.set_tags([("http", ":2")]).await.expect("they fit");
    assert_eq!(next(&mut members).await, "-a");
    assert_eq!(next(&mut members).await, "+a 2");
}

#[tokio::test(start_paused = true)]
async fn a_suspect_member_stays_and_a_failed_one_is_removed_until_it_restarts() {
    let client = start(node("client"), &[]).await;
    let mut members = ServingMembers::builder(&client).endpoint(address_in_tag("http"));
    // Without another member, the client would consider itself isolated.
    let _other = start(node("other"), &[&client]).await;
    wait_until(|| client.members().live_len() == 2).await;
    let a = start(replica("a", 1), &[&client]).await;
    let change = with_timeout(members.next()).await;
    let Some(Change::Insert(_, inserted)) = change else { panic!("not inserted: {change:?}") };
    assert!(!inserted.is_suspect());
    // A frozen member is suspected before it fails. A closed port would show that the process is
    // gone.
    let frozen = freeze(&a).await;
    let change = {
        let next = with_timeout(members.next());
        tokio::pin!(next);
        let mut suspected = false;
        loop {
            tokio::select! {
                change = &mut next => break (change, suspected),
                () = tokio::time::sleep(Duration::from_millis(2)) => {
                    suspected |= inserted.is_suspect();
                }
            }
        }
    };
    assert_matches!(&change, (Some(Change::Remove(name)), true) if name.as_str() == "a");
    assert_eq!(client.member("a").map(|a| a.status()), Some(Status::Failed));
    drop((a, frozen));
    let _a = start(replica("a", 1), &[&client]).await;
    assert_eq!(next(&mut members).await, "+a 1");
}

#[tokio::test(start_paused = true)]
async fn an_isolated_node_removes_all_other_members() {
    let client = start(node("client"), &[]).await;
    let mut members = ServingMembers::builder(&client).endpoint(address_in_tag("http"));
    let a = start(replica("a", 1), &[&client]).await;
    assert_eq!(next(&mut members).await, "+a 1");
    // A closed port would show that the process is gone.
    let _frozen = freeze(&a).await;
    assert_eq!(next(&mut members).await, "-a");
    let seen = client.member("a").expect("shown");
    assert!(seen.is_live() && seen.is_unreachable(), "{seen}");
}

#[tokio::test(start_paused = true)]
async fn the_last_members_stay_when_the_node_stops() {
    let client = start(node("client"), &[]).await;
    let mut members = ServingMembers::builder(&client).endpoint(at_port(80));
    assert_eq!(next(&mut members).await, "+client 80");
    client.shutdown().await;
    drop(client);
    for _ in 0..3 {
        assert!(with_timeout(members.next()).await.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_rendezvous_mapping_follows_the_same_changes() {
    let client = start(node("client"), &[]).await;
    let mut members = ServingMembers::builder(&client).endpoint(address_in_tag("http"));
    let mut ring = Rendezvous::default();
    let a = start(replica("a", 1), &[&client]).await;
    ring.follow(with_timeout(members.next()).await.expect("the node runs"));
    let b = start(replica("b", 2), &[&client]).await;
    ring.follow(with_timeout(members.next()).await.expect("the node runs"));
    let owner = |ring: &Rendezvous<headcount_tower::Replica<_>>, key| {
        ring.pick(key).map(|replica| replica.member().name().to_string())
    };
    let all = Rendezvous::of(client.members().with_tag("http", ":1"));
    assert_eq!(all.pick("any").map(|member| member.name().as_str()), Some("a"));
    let keys: Vec<String> = (0..50).map(|key| key.to_string()).collect();
    let before: Vec<_> = keys.iter().map(|key| owner(&ring, key)).collect();
    assert!(before.contains(&Some("a".to_owned())) && before.contains(&Some("b".to_owned())));
    a.set_serving(Serving::NotServing).await.expect("it runs");
    ring.follow(with_timeout(members.next()).await.expect("the node runs"));
    assert!(keys.iter().all(|key| owner(&ring, key) == Some("b".to_owned())));
    drop(b);
}
