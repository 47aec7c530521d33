//! A balancer reads events only when a request polls it. Damping must not depend on when that is.

use std::assert_matches;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use headcount::testing::Cluster;
use headcount::{Builder, Event, Node, Serving, Status};
use headcount_tower::{ServingMembers, address_in_tag};
use tokio::time::{sleep, timeout};
use tower::discover::Change;

const SERVERS: [&str; 3] = ["a", "b", "c"];
const SECOND: Duration = Duration::from_secs(1);

/// Long enough for a penalty to decay to a sixteenth.
const CALM: Duration = Duration::from_secs(240);

/// Fewer events than three restarts cause.
const SMALL_BUFFER: usize = 4;

/// A balancer's list of members.
struct Client {
    changes: ServingMembers<SocketAddr>,
    used: BTreeSet<String>,
}

impl Client {
    async fn new(node: &Node) -> Client {
        let changes = ServingMembers::builder(node).endpoint(address_in_tag("http"));
        let mut client = Client { changes, used: BTreeSet::new() };
        assert_eq!(client.poll().await, SERVERS);
        client
    }

    /// The members that a request could go to now.
    async fn poll(&mut self) -> Vec<String> {
        self.poll_for(Duration::from_millis(1)).await
    }

    async fn poll_for(&mut self, duration: Duration) -> Vec<String> {
        let following = async {
            while let Some(change) = self.changes.next().await {
                match change {
                    Change::Insert(name, _) => self.used.insert(name.to_string()),
                    Change::Remove(name) => self.used.remove(name.as_str()),
                };
            }
        };
        timeout(duration, following).await.expect_err("the node runs");
        self.used.iter().cloned().collect()
    }
}

fn server(builder: Builder) -> Builder {
    builder.tag("http", ":8080")
}

/// Starts the servers, and the client's node with room for `event_buffer` events.
async fn start(event_buffer: usize) -> (Cluster, Node) {
    let mut cluster = Cluster::new(0);
    for name in SERVERS {
        cluster.add(name, server).await;
    }
    let node = cluster.add("client", |builder| builder.event_buffer(event_buffer)).await;
    sleep(SECOND * 5).await;
    (cluster, node)
}

async fn restart(cluster: &mut Cluster, name: &str) {
    cluster.node(name).leave(SECOND * 3).await;
    cluster.kill(name).await;
    cluster.add(name, server).await;
    sleep(SECOND * 2).await;
}

/// Drains a member and lets it serve again, `times` times, in 4 s each.
async fn flap(node: &Node, times: usize) {
    for _ in 0..times {
        for serving in [Serving::Draining, Serving::Serving] {
            node.set_serving(serving).await.expect("it runs");
            sleep(SECOND * 2).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn old_deploys_are_not_flaps() {
    let (mut cluster, node) = start(1_024).await;
    let mut client = Client::new(&node).await;
    for _ in 0..3 {
        for name in SERVERS {
            restart(&mut cluster, name).await;
        }
        sleep(CALM).await;
    }
    assert_eq!(client.poll().await, SERVERS);
}

#[tokio::test(start_paused = true)]
async fn old_drains_are_not_flaps() {
    let (cluster, node) = start(1_024).await;
    let mut client = Client::new(&node).await;
    for _ in 0..3 {
        flap(cluster.node("b"), 1).await;
        sleep(CALM).await;
    }
    assert_eq!(client.poll().await, SERVERS);
}

#[tokio::test(start_paused = true)]
async fn old_failures_are_not_flaps() {
    let (mut cluster, node) = start(1_024).await;
    let mut client = Client::new(&node).await;
    let has_failed = || node.member("b").is_some_and(|member| member.status() == Status::Failed);
    for _ in 0..3 {
        // A stall, because a proven crash never counts as a flap.
        cluster.freeze("b").await;
        cluster.until(has_failed).await;
        cluster.thaw("b");
        sleep(CALM).await;
    }
    assert_eq!(client.poll().await, SERVERS);
}

#[tokio::test(start_paused = true)]
async fn damping_that_ended_unseen_does_not_resume() {
    let (cluster, node) = start(1_024).await;
    let mut client = Client::new(&node).await;
    flap(cluster.node("b"), 3).await;
    sleep(CALM).await;
    flap(cluster.node("b"), 2).await;
    assert_eq!(client.poll().await, SERVERS, "two flaps have no effect");
}

#[tokio::test(start_paused = true)]
async fn recent_flaps_are_damped_from_when_they_happened() {
    let (cluster, node) = start(1_024).await;
    let mut client = Client::new(&node).await;
    sleep(CALM).await;
    // The last flap begins 4 s before the call returns, and keeps the member out for 91 s.
    flap(cluster.node("b"), 3).await;
    sleep(SECOND * 60).await;
    assert_eq!(client.poll().await, ["a", "c"]);
    assert_eq!(client.poll_for(SECOND * 25).await, ["a", "c"]);
    assert_eq!(client.poll_for(SECOND * 4).await, SERVERS);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_polls_every_10_s_damps_like_a_busy_one() {
    let (cluster, node) = start(1_024).await;
    let mut slow = Client::new(&node).await;
    let mut busy = Client::new(&node).await;
    let comparing = async {
        let mut polls_without_b = 0;
        for poll in 1..=30 {
            let expected = busy.poll_for(SECOND * 10).await;
            assert_eq!(slow.poll().await, expected, "poll {poll}");
            polls_without_b += u32::from(expected == ["a", "c"]);
        }
        polls_without_b
    };
    let ((), polls_without_b) = tokio::join!(flap(cluster.node("b"), 10), comparing);
    // The last flap is at 36 s. Its penalty of 8.2 takes 182 s to decay.
    assert_eq!(polls_without_b, 21);
}

#[tokio::test(start_paused = true)]
async fn a_restart_that_a_gap_reveals_is_not_a_recent_flap() {
    let (mut cluster, node) = start(SMALL_BUFFER).await;
    let mut client = Client::new(&node).await;
    let mut events = node.events();
    assert_matches!(events.try_next(), Some(Event::Snapshot(_)));
    for name in SERVERS {
        restart(&mut cluster, name).await;
    }
    sleep(CALM).await;
    assert_matches!(events.try_next(), Some(Event::Gap { .. }));
    assert_eq!(client.poll().await, SERVERS);

    let (_, used) = tokio::join!(flap(cluster.node("b"), 2), client.poll_for(SECOND * 10));
    assert_eq!(used, SERVERS, "two flaps have no effect");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_always_gets_gaps_still_damps_a_restart_loop() {
    let (mut cluster, node) = start(SMALL_BUFFER).await;
    let mut client = Client::new(&node).await;
    let mut events = node.events();
    assert_matches!(events.try_next(), Some(Event::Snapshot(_)));
    let mut counts = Vec::new();
    for _ in 0..3 {
        for _ in 0..3 {
            restart(&mut cluster, "b").await;
        }
        assert_matches!(events.try_next(), Some(Event::Gap { .. }));
        counts.push(client.poll().await.len());
    }
    assert_eq!(counts, [3, 3, 2]);
}
