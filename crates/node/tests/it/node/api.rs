//! The conveniences of the public interface.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use futures_core::Stream;
use headcount::{Event, Events, Member, Members, Node, NodeError};

use super::harness::{cluster, start, wait_until, with_timeout};

#[test]
fn handles_can_be_shared_between_threads() {
    fn shared<T: Send + Sync + 'static>() {}
    shared::<Node>();
    shared::<Events>();
    shared::<Event>();
    shared::<Member>();
    shared::<Members>();
    shared::<NodeError>();
    shared::<headcount::Builder>();
}

pub(crate) async fn events_are_a_stream() {
    let node = start("a", &[]).await;
    let mut events = node.events();
    let mut context = Context::from_waker(Waker::noop());
    let first = Pin::new(&mut events).poll_next(&mut context);
    assert!(matches!(first, Poll::Ready(Some(Event::Snapshot(_)))), "{first:?}");
    assert!(Pin::new(&mut events).poll_next(&mut context).is_pending());
    node.set_tag("role", "api").await.expect("set");
    let next = with_timeout(events.next()).await;
    assert!(matches!(next, Some(Event::Updated(_))), "{next:?}");
    node.shutdown().await;
    while with_timeout(events.next()).await.is_some() {}
}

pub(crate) async fn a_watch_shows_the_present_members_and_closes_with_the_node() {
    let node = start("a", &[]).await;
    let mut members = node.watch();
    assert_eq!(members.borrow().live_len(), 1);
    let other = start("b", &[&node]).await;
    with_timeout(members.wait_for(|members| members.live_len() == 2)).await.expect("it joins");
    let others: Vec<String> =
        members.borrow().others().map(|member| member.name().to_string()).collect();
    assert_eq!(others, ["b"]);
    assert!(node.members().others().all(|member| member.name() == "b"));
    other.shutdown().await;
    node.shutdown().await;
    while with_timeout(members.changed()).await.is_ok() {}
}

pub(crate) async fn a_caller_can_wait_for_a_member_count() {
    let node = start("a", &[]).await;
    let seeds = [&node];
    let both = async { tokio::join!(node.wait_for(2), start("b", &seeds)) };
    let (members, _b) = with_timeout(both).await;
    assert_eq!(members.expect("running").live_len(), 2);
    let stopped = node.clone();
    let (result, ()) =
        with_timeout(async { tokio::join!(stopped.wait_for(9), node.shutdown()) }).await;
    assert!(matches!(result, Err(NodeError::Stopped)), "{result:?}");
}

pub(crate) async fn tags_are_set_and_removed_one_by_one() {
    let nodes = cluster(&["a", "b"]).await;
    nodes[0].set_tags([("role", "api"), ("build", "7")]).await.expect("set");
    nodes[0].set_tag("build", "8").await.expect("set");
    nodes[0].remove_tag("role").await.expect("removed");
    nodes[0].remove_tag("unknown").await.expect("nothing to do");
    let tags = || nodes[1].member("a").map(|a| a.tags().clone()).unwrap_or_default();
    wait_until(|| tags().into_iter().eq([("build".to_owned(), "8".to_owned())])).await;
    let own = nodes[0].own().expect("a member");
    let age = nodes[0].elapsed(own.since());
    assert!(!age.is_zero() && age <= nodes[0].now().since(own.since()), "{age:?}");
}
