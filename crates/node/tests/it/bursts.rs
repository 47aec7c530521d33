//! What the readers of members get when changes follow each other closely.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use headcount::ownership::Assignment;
use headcount::testing::Cluster;
use headcount::{Event, Members, Serving};
use tokio::time::{Instant, timeout};

const QUIET: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn each_event_arrives_at_once_and_the_members_show_its_effect() {
    let cluster = Cluster::start(3).await;
    let (node, start) = (cluster.node("n0"), Instant::now());
    let mut events = node.events();
    events.try_next().expect("the snapshot");
    for number in 0..10 {
        node.set_tag("number", number.to_string()).await.unwrap();
        let updated = std::iter::from_fn(|| events.try_next()).find_map(|event| match event {
            Event::Updated(member) => Some(member),
            _ => None,
        });
        assert_eq!(updated.as_ref(), node.members().get("n0"));
    }
    assert_eq!(start.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_watch_gets_the_first_change_of_a_burst_and_then_all_others_together() {
    let cluster = Cluster::start(3).await;
    let (node, mut watch) = (cluster.node("n0"), cluster.node("n0").watch());
    let write = async {
        for number in 0..10 {
            node.set_tag("number", number.to_string()).await.unwrap();
        }
    };
    let mut seen = Vec::new();
    let read = async {
        while timeout(QUIET, watch.changed()).await.is_ok() {
            seen.push(watch.borrow_and_update().get("n0").unwrap().tags()["number"].clone());
        }
    };
    tokio::join!(write, read);
    assert_eq!(seen, ["0", "9"]);
}

#[tokio::test(start_paused = true)]
async fn a_burst_changes_the_assignment_once() {
    let cluster = Cluster::start(3).await;
    let (node, mut changes) = (cluster.node("n0"), cluster.node("n0").watch_assignment(|_| true));
    changes.next().await.expect("the present assignment");
    let write = async {
        for serving in [Serving::Draining, Serving::Serving].repeat(5) {
            node.set_serving(serving).await.unwrap();
        }
    };
    let mut sizes = Vec::new();
    let read = async {
        while let Ok(Some(change)) = timeout(QUIET, changes.next()).await {
            sizes.push(change.new.members().len());
        }
    };
    tokio::join!(write, read);
    assert_eq!(sizes, [3]);
}

#[tokio::test(start_paused = true)]
async fn a_tag_change_makes_an_assignment_look_at_no_other_member() {
    let cluster = Cluster::start(3).await;
    let (node, others) = (cluster.node("n0"), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&others);
    let mut changes = node.watch_assignment(move |member| {
        counted.fetch_add(usize::from(member.name().as_str() != "n0"), Ordering::Relaxed);
        true
    });
    changes.next().await.expect("the present assignment");
    others.store(0, Ordering::Relaxed);
    node.set_tag("number", "1").await.unwrap();
    assert!(timeout(QUIET, changes.next()).await.is_err());
    assert_eq!(others.load(Ordering::Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn snapshots_keep_their_iterator_type_and_auto_traits() {
    fn is_plain_data<T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe>() {}
    is_plain_data::<Members>();
    is_plain_data::<Assignment>();
    let members = Cluster::start(2).await.node("n0").members();
    let all: std::slice::Iter<'_, headcount::Member> = (&members).into_iter();
    assert!(all.map(|member| member.name().as_str()).eq(["n0", "n1"]));
}
