//! The table "What ends when" in the docs of `Node`, row by row. The tests of `headcount-arbiter`
//! check its leases.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use headcount::testing::{Network, freeze};
use headcount::{Node, Serving};
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Ending {
    Drain,
    Leave,
    Eviction,
    Verdict,
    Shutdown,
    Drop,
}

/// What becomes of the work that a member has begun.
#[derive(Debug, PartialEq)]
struct Outcome {
    /// Of a call from a peer, and of a call from the member itself.
    handlers_finish: bool,
    call_to_it_is_answered: bool,
    its_new_call_is_answered: bool,
    write_arrives: bool,
    events_end: bool,
}

#[tokio::test(start_paused = true)]
async fn each_way_to_stop_affects_calls_writes_and_events_as_documented() {
    for (ending, row) in [
        (Ending::Drain, [true, true, true, true, false]),
        (Ending::Leave, [true, true, true, true, false]),
        (Ending::Eviction, [true, true, false, false, false]),
        (Ending::Verdict, [true, false, true, true, false]),
        (Ending::Shutdown, [false, false, false, false, true]),
        (Ending::Drop, [false, false, false, false, true]),
    ] {
        let expected = Outcome {
            handlers_finish: row[0],
            call_to_it_is_answered: row[1],
            its_new_call_is_answered: row[2],
            write_arrives: row[3],
            events_end: row[4],
        };
        assert_eq!(observe(ending).await, expected, "{ending:?}");
    }
}

/// A `Cluster` would keep a handle of each node.
async fn start() -> [Node; 3] {
    let (network, mut nodes) = (Network::new(0), Vec::new());
    for (host, name) in (1..).zip(["member", "peer", "third"]) {
        let builder = Node::builder("endings").name(name).seeds(["127.0.0.1:7946"]);
        let node = builder.start_on(network.bind(([127, 0, 0, host], 7_946).into())).await;
        nodes.push(node.expect("it starts"));
    }
    sleep(20 * SECOND).await;
    nodes.try_into().expect("three nodes")
}

/// Serves `work`, which takes longer than failure detection. Returns how many handlers have
/// finished.
fn serve_work(node: &Node) -> Arc<AtomicUsize> {
    let finished = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&finished);
    node.serve("work", move |body| {
        let counted = Arc::clone(&counted);
        async move {
            sleep(9 * SECOND).await;
            counted.fetch_add(1, Ordering::Relaxed);
            body
        }
    });
    finished
}

async fn observe(ending: Ending) -> Outcome {
    let [member, peer, _third] = start().await;
    let (finished, mut events, weak) = (serve_work(&member), member.events(), member.downgrade());
    peer.serve("echo", async |body| body);
    let caller = peer.clone();
    let call = tokio::spawn(async move { caller.try_call("member", "work", "").await });
    member.try_call_within("member", "work", "", SECOND / 10).await.expect_err("it takes longer");

    let write = || member.store().map("map", None).put("key", "").expect("it fits");
    match ending {
        Ending::Drain => {
            write();
            member.set_serving(Serving::Draining).await.expect("it runs");
        }
        Ending::Leave => {
            write();
            assert!(member.leave(12 * SECOND).await.complete);
            assert_eq!(finished.load(Ordering::Relaxed), 2, "the leave waits for the handlers");
        }
        Ending::Eviction => {
            peer.evict("member", Duration::from_secs(3_600), "").await.expect("it runs");
            sleep(3 * SECOND).await;
            write();
        }
        Ending::Verdict => {
            let _frozen = freeze(&member).await;
            write();
            while peer.member("member").is_some_and(|it| it.is_live()) {
                sleep(SECOND / 100).await;
            }
            sleep(SECOND / 100).await;
            assert!(call.is_finished(), "the verdict ends the call");
            for service in ["work", "arbiter"] {
                let later = timeout(SECOND / 2, peer.call("member", service, "")).await;
                assert!(later.is_err(), "a later call keeps its deadline: {later:?}");
            }
        }
        Ending::Shutdown => {
            write();
            member.shutdown().await;
        }
        Ending::Drop => write(),
    }
    let _kept = (ending != Ending::Drop).then_some(member);

    sleep(9 * SECOND).await;
    let finished = finished.load(Ordering::Relaxed);
    assert_ne!(finished, 1, "local and remote calls differ");
    sleep(30 * SECOND).await;
    while events.try_next().is_some() {}
    Outcome {
        handlers_finish: finished >= 2,
        call_to_it_is_answered: call.await.expect("no panic").is_ok(),
        its_new_call_is_answered: match weak.upgrade() {
            Some(member) => member.call("peer", "echo", "").await.is_ok(),
            None => false,
        },
        write_arrives: peer.store().map("map", None).get("key").is_some(),
        events_end: matches!(timeout(Duration::ZERO, events.next()).await, Ok(None)),
    }
}
