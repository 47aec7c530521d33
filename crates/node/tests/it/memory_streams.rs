//! The streams of the test network behave like TCP.

use std::time::Duration;

use headcount::testing::{Cluster, Network};
use headcount::transport::Transport;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, sleep, timeout};

const ROUND_TRIP: Duration = Duration::from_millis(250);

#[tokio::test(start_paused = true)]
async fn the_window_of_a_delayed_stream_grows_to_4_mib() {
    let cluster = Cluster::start(2).await;
    cluster.node("n1").serve("fetch", async |_| vec![0; 12 << 20].into());
    cluster.delay(ROUND_TRIP / 2, ["n0", "n1"], ["n0", "n1"]);
    let mut round_trips = Vec::new();
    for _ in 0..2 {
        let start = Instant::now();
        cluster.node("n0").try_call("n1", "fetch", "").await.expect("it answers");
        round_trips.push(start.elapsed().as_millis() / ROUND_TRIP.as_millis());
    }
    // The first call connects, and takes six round trips to reach the full window. The length
    // precedes the 12 MiB.
    assert_eq!(round_trips, [1 + 6 + 3, 4]);
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_nobody_reads_takes_a_bounded_number_of_bytes() {
    let network = Network::new(0);
    let [near, far] = [1, 2].map(|host| network.bind(([127, 0, 0, host], 1).into()));
    let mut stream = near.connect(far.local()).await.expect("it listens");
    let written = timeout(Duration::from_secs(60), stream.write_all(&vec![0; 1 << 20])).await;
    written.expect_err("the window closes");
}

#[tokio::test(start_paused = true)]
async fn an_attempt_to_connect_is_repeated_a_second_after_it_met_a_cut() {
    let cluster = Cluster::start(2).await;
    cluster.node("n1").serve("echo", async |body| body);
    cluster.cut(["n0"], ["n1"]);
    let start = Instant::now();
    let (result, ()) = tokio::join!(cluster.node("n0").try_call("n1", "echo", ""), async {
        sleep(Duration::from_millis(200)).await;
        cluster.heal();
    });
    result.expect("the second attempt connects");
    assert_eq!(start.elapsed().as_secs(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_rejecting_link_refuses_connections_in_one_direction_until_it_heals() {
    let mut cluster = Cluster::new(1);
    let a = cluster.add("a", |builder| builder).await;
    let b = cluster.add("b", |_| headcount::Node::builder("testing").name("b")).await;
    let deadline = Duration::from_millis(500);
    cluster.reject(["a"], ["b"]);
    for (from, to, is_refused) in [(&a, &b, true), (&b, &a, false)] {
        let begun = Instant::now();
        assert_eq!(from.join([to.address()], deadline).await.members(), 0);
        assert_eq!(begun.elapsed() < deadline, is_refused);
    }

    cluster.heal();
    assert!(a.join([b.address()], deadline).await.members() > 0);
}
