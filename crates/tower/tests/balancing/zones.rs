use headcount::Serving;
use headcount_tower::{ServingMembers, address_in_tag};

use crate::harness::{available_changes, next, node, replica, start, wait_until};

#[tokio::test(start_paused = true)]
async fn the_preferred_zone_is_used_while_enough_of_its_members_serve() {
    let client = start(node("client").zone("east"), &[]).await;
    let members = ServingMembers::builder(&client).prefer_zone("east", 2);
    let mut members = members.endpoint(address_in_tag("http"));
    let _far = start(replica("far", 1).zone("west"), &[&client]).await;
    assert_eq!(next(&mut members).await, "+far 1");
    let _near = start(replica("near", 2).zone("east"), &[&client]).await;
    assert_eq!(next(&mut members).await, "+near 2", "one member of the zone is not enough");
    let other = start(replica("other", 3).zone("east"), &[&client]).await;
    assert_eq!(next(&mut members).await, "+other 3", "insertions come first");
    assert_eq!(next(&mut members).await, "-far", "then removals of members no longer needed");
    other.set_serving(Serving::Draining).await.expect("it runs");
    assert_eq!(next(&mut members).await, "-other");
    assert_eq!(next(&mut members).await, "+far 1");
    other.set_serving(Serving::Serving).await.expect("it runs");
    assert_eq!(next(&mut members).await, "+other 3", "a removal by preference is not damped");
    assert_eq!(next(&mut members).await, "-far");
}

#[tokio::test(start_paused = true)]
async fn only_zone_excludes_members_of_other_zones() {
    let client = start(node("client"), &[]).await;
    let mut members =
        ServingMembers::builder(&client).only_zone("east").endpoint(address_in_tag("http"));
    let _far = start(replica("far", 1).zone("west"), &[&client]).await;
    let _nowhere = start(replica("nowhere", 2), &[&client]).await;
    wait_until(|| client.members().live_len() == 3).await;
    assert!(available_changes(&mut members).await.is_empty());
    let _near = start(replica("near", 3).zone("east"), &[&client]).await;
    assert_eq!(next(&mut members).await, "+near 3");
}
