//! A graceful leave while the node answers calls or joins.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use headcount::keys::Key;
use headcount::testing::{Cluster, Network};
use headcount::{Builder, Call, Event, GossipMode, Node, Serving};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

fn encrypted(builder: Builder) -> Builder {
    builder.keys(Key::from_bytes([7; Key::BYTES]).to_text())
}

/// Serves `work`, which takes as many milliseconds as its request has bytes, and then writes to a
/// shared map.
fn serve_work(node: &Node) {
    let store = node.store().clone();
    node.try_serve("work", move |Call { body, .. }| {
        let store = store.clone();
        async move {
            sleep(Duration::from_millis(body.len() as u64)).await;
            let written = store.map("done", None).put("work", "");
            written.map(|()| body)
        }
    });
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_under_a_steady_load_loses_no_answer() {
    const SERVERS: [&str; 4] = ["a", "b", "c", "d"];
    let start = async |cluster: &mut Cluster, name| {
        let node = cluster.add(name, |it| encrypted(it).serving(Serving::Starting)).await;
        serve_work(&node);
        node.set_serving(Serving::Serving).await.expect("it runs");
    };
    let mut cluster = Cluster::new(0);
    let client = cluster.add("client", |it| encrypted(it).serving(Serving::Starting)).await;
    for name in SERVERS {
        start(&mut cluster, name).await;
    }
    cluster.delay(SECOND / 50, ["client"], SERVERS);
    cluster.delay(SECOND / 50, SERVERS, ["client"]);
    cluster.until(|| client.members().serving().count() == 4).await;

    let (mut calls, restarted) = (JoinSet::new(), Arc::new(AtomicUsize::new(0)));
    let load = async {
        while restarted.load(Ordering::Relaxed) < SERVERS.len() {
            for member in client.members().serving() {
                let (client, name) = (client.clone(), member.name().to_string());
                let body = vec![0; [0, 5, 400][calls.len() % 3]];
                calls.spawn(async move { client.try_call(&name, "work", body).await });
            }
            sleep(SECOND / 50).await;
        }
    };
    let restarts = async {
        for name in SERVERS {
            sleep(SECOND).await;
            let node = cluster.node(name).clone();
            node.set_serving(Serving::Draining).await.expect("it runs");
            assert!(node.leave(3 * SECOND).await.complete);
            node.shutdown().await;
            start(&mut cluster, name).await;
            cluster.until(|| client.members().serving().count() == 4).await;
            restarted.fetch_add(1, Ordering::Relaxed);
        }
    };
    tokio::join!(load, restarts);
    let results = calls.join_all().await;
    let errors: Vec<_> = results.iter().filter_map(|result| result.as_ref().err()).collect();
    assert!(results.len() > 500 && errors.is_empty(), "of {} calls: {errors:?}", results.len());
}

#[tokio::test(start_paused = true)]
async fn a_stuck_handler_and_endless_calls_do_not_hold_up_a_leave_without_a_deadline() {
    let cluster = Cluster::start(2).await;
    let (node, caller) = (cluster.node("n0"), cluster.node("n1").clone());
    node.serve("stuck", |_| std::future::pending());
    let mut calls = JoinSet::new();
    for caller in [node.clone(), caller] {
        calls.spawn(async move { while caller.call("n0", "stuck", "").await.is_err() {} });
    }
    sleep(SECOND).await;
    let start = Instant::now();
    assert!(node.leave(Duration::MAX).await.complete);
    assert_eq!(start.elapsed().as_secs(), 10, "one call timeout");
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_leaves_does_not_wait_for_itself() {
    let cluster = Cluster::start(2).await;
    let node = cluster.node("n0").clone();
    cluster.node("n0").serve("leave", move |_| {
        let node = node.clone();
        async move { node.leave(60 * SECOND).await.complete.to_string().into() }
    });
    let answer = cluster.node("n1").try_call_within("n0", "leave", "", SECOND).await;
    assert_eq!(answer.expect("it answers"), "true");
}

#[tokio::test(start_paused = true)]
async fn the_write_of_a_running_handler_is_delivered_or_fails() {
    for (handler_ms, is_delivered) in [(500, true), (2_000, false)] {
        let cluster = Cluster::start(2).await;
        let (node, peer) = (cluster.node("n0"), cluster.node("n1"));
        serve_work(node);
        let (answer, leave) = tokio::join!(peer.call("n0", "work", vec![0; handler_ms]), async {
            sleep(SECOND / 10).await;
            let leave = node.leave(3 * SECOND).await;
            node.shutdown().await;
            leave
        });
        assert!(leave.writes_delivered && leave.complete, "{leave:?}");
        assert_eq!(answer.is_ok(), is_delivered, "{answer:?}");
        assert_eq!(peer.store().map("done", None).get("work").is_some(), is_delivered);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_reports_undelivered_writes_on_a_slow_network_or_after_an_eviction() {
    for is_evicted in [false, true] {
        let cluster = Cluster::start(2).await;
        let (node, peer) = (cluster.node("n0"), cluster.node("n1"));
        cluster.delay(SECOND / 10, ["n0"], ["n1"]);
        if is_evicted {
            peer.evict("n0", 60 * SECOND, "").await.expect("it runs");
            cluster.until(|| !node.is_ready()).await;
        }
        for number in 0..200 {
            node.store()
                .map("map", None)
                .put(format!("k{number}"), vec![1; 20_000])
                .expect("it fits");
        }
        let leave = node.leave(3 * SECOND).await;
        assert!(!leave.writes_delivered && (leave.complete || is_evicted), "{leave:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_leaves_at_any_moment_of_its_join_is_not_missing() {
    let mut unanswered_joins = 0;
    for after_ms in (0..1_000).step_by(50) {
        let mut cluster = Cluster::new(0);
        let seed = cluster.add("seed", encrypted).await;
        let node = cluster.add("new", encrypted).await;
        cluster.delay(SECOND / 10, ["seed"], ["new"]);
        cluster.delay(SECOND / 10, ["new"], ["seed"]);
        sleep(Duration::from_millis(after_ms)).await;
        unanswered_joins += usize::from(seed.members().live_len() > node.members().live_len());
        node.leave(3 * SECOND).await;
        node.shutdown().await;
        sleep(30 * SECOND).await;
        assert_eq!((seed.members().live_len(), seed.health().missing), (1, 0), "{after_ms} ms");
    }
    assert!(unanswered_joins > 0);
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_seeds_are_down_leaves_at_once() {
    let transport = Network::new(0).bind(([127, 0, 0, 2], 7_946).into());
    let builder = Node::builder("c").seeds(["127.0.0.1:7946"]);
    let node = builder.start_on(transport).await.expect("it starts");
    sleep(SECOND).await;
    let began = Instant::now();
    node.leave(3 * SECOND).await;
    assert!(began.elapsed() < SECOND / 10, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_second_process_that_leaves_during_its_join_does_not_remove_the_owner_of_its_name() {
    for after_ms in (0..600).step_by(50) {
        let mut cluster = Cluster::start(3).await;
        sleep(5 * SECOND).await;
        let mut events = cluster.node("n0").events();
        let second = cluster.add("second", |it| it.name("n2")).await;
        cluster.delay(SECOND / 10, ["second"], ["n0", "n1", "n2"]);
        cluster.delay(SECOND / 10, ["n0", "n1"], ["second"]);
        sleep(Duration::from_millis(after_ms)).await;
        second.leave(3 * SECOND).await;
        second.shutdown().await;
        sleep(5 * SECOND).await;
        while let Some(event) = events.try_next() {
            assert!(
                !matches!(event, Event::Left(_) | Event::Restarted(_)),
                "{after_ms} ms: {event}"
            );
        }
    }
}

/// The seed answers only when the second process is already leaving, which then sends its leave in
/// ordinary pings.
#[tokio::test(start_paused = true)]
async fn a_second_process_that_leaves_while_its_seed_stalls_does_not_remove_the_owner_of_its_name()
{
    for gossip in [GossipMode::Changes, GossipMode::Tables] {
        for (stall_ms, thaw_ms) in
            [0, 300, 1_300, 2_200].into_iter().flat_map(|it| [(it, 0), (it, 50), (it, 450)])
        {
            let mut cluster = Cluster::new(1);
            for name in ["n0", "n1", "n2"] {
                cluster.add(name, |it| it.gossip(gossip)).await;
            }
            sleep(5 * SECOND).await;
            let mut events = cluster.node("n1").events();
            cluster.freeze("n0").await;
            let second = cluster.add("second", |it| it.name("n2").gossip(gossip)).await;
            cluster.cut(["second"], ["n1", "n2"]);
            sleep(Duration::from_millis(stall_ms)).await;
            let thaw = async {
                sleep(Duration::from_millis(thaw_ms)).await;
                cluster.thaw("n0");
            };
            tokio::join!(second.leave(3 * SECOND), thaw);
            second.shutdown().await;
            sleep(5 * SECOND).await;
            while let Some(event) = events.try_next() {
                assert!(
                    !matches!(event, Event::Left(_) | Event::Restarted(_)),
                    "{gossip:?}, {stall_ms} ms, {thaw_ms} ms: {event}"
                );
            }
        }
    }
}
