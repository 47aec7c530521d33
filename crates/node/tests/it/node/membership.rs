use headcount::{Event, Serving, Status};

use super::harness::{
    cluster, loopback_builder, start, started, wait_for_status, wait_until, with_timeout,
};

pub(crate) async fn three_nodes_see_each_other_and_agree() {
    let nodes = cluster(&["a", "b", "c"]).await;
    let view_id = || nodes.iter().map(|node| node.members().view_id()).collect::<Vec<_>>();
    wait_until(|| view_id().windows(2).all(|pair| pair[0] == pair[1])).await;
    for node in &nodes {
        let members = node.members();
        let names: Vec<&str> = members.iter().map(|member| member.name().as_str()).collect();
        assert_eq!(names, ["a", "b", "c"], "sorted by name, this node included");
        for other in &nodes {
            assert_eq!(members.get(other.name()).expect("shown").address(), other.address());
        }
        wait_until(|| node.members().agreement().is_complete()).await;
    }
}

pub(crate) async fn a_restarted_node_replaces_its_failed_member_at_a_new_address() {
    let nodes = cluster(&["a", "b", "c"]).await;
    let (watcher, killed) = (&nodes[0], &nodes[2]);
    let mut events = watcher.events();
    let before = killed.own().expect("a member");
    killed.shutdown().await;
    for node in &nodes[..2] {
        wait_for_status(node, "c", Status::Failed).await;
        wait_until(|| node.members().live_len() == 2).await;
    }

    // Occupies the old port, unless another test has taken it already.
    let _squatter =
        crate::transports::start(loopback_builder("squatter").bind(before.address())).await;
    let successor = start("c", &[watcher]).await;
    assert_ne!(successor.address(), before.address());
    for node in &nodes[..2] {
        wait_until(|| node.member("c").is_some_and(|c| c.address() == successor.address())).await;
        wait_for_status(node, "c", Status::Alive).await;
        assert_eq!(node.members().iter().filter(|m| m.name().as_str() == "c").count(), 1);
    }
    let restarted = with_timeout(async {
        loop {
            if let Some(Event::Restarted(member)) = events.next().await {
                return member;
            }
        }
    });
    assert_ne!(restarted.await.life().instance, before.life().instance);
}

pub(crate) async fn a_leaving_node_is_acknowledged_and_shown_as_left() {
    let nodes = cluster(&["a", "b", "c"]).await;
    let leave = with_timeout(nodes[2].leave(std::time::Duration::from_secs(20))).await;
    assert!(leave.complete);
    assert_eq!(leave.acknowledged, 2);
    assert!(!nodes[2].is_ready());
    nodes[2].shutdown().await;
    for node in &nodes[..2] {
        wait_for_status(node, "c", Status::Left).await;
    }
}

pub(crate) async fn the_only_member_leaves_without_waiting() {
    let node = start("a", &[]).await;
    let leave = with_timeout(node.leave(std::time::Duration::from_secs(60))).await;
    assert!(leave.complete);
    assert_eq!(leave.acknowledged, 0);
}

pub(crate) async fn tags_and_serving_state_spread_without_affecting_liveness() {
    let first = started(loopback_builder("a").tag("role", "api").zone("z1")).await;
    let second = start("b", &[&first]).await;
    wait_until(|| second.members().with_tag("role", "api").count() == 1).await;
    assert_eq!(second.member("a").expect("shown").zone(), "z1");

    first.set_tags([("role", "worker")]).await.expect("it fits");
    first.set_serving(Serving::Draining).await.expect("it runs");
    wait_until(|| second.members().with_tag("role", "worker").count() == 1).await;
    wait_until(|| second.members().serving().all(|member| member.name().as_str() == "b")).await;
    assert_eq!(second.members().live_len(), 2, "a draining member stays a member");

    first.set_serving(Serving::Serving).await.expect("it runs");
    wait_until(|| second.members().serving().count() == 2).await;
}

pub(crate) async fn oversized_tags_are_refused_and_change_nothing() {
    let node = started(loopback_builder("a").tag("role", "api")).await;
    let error = node.set_tags([("blob", "x".repeat(600))]).await.expect_err("too large");
    assert!(error.to_string().contains("256"), "{error}");
    assert_eq!(node.own().expect("a member").tags()["role"], "api");
    assert!(node.condition().is_healthy());
}
