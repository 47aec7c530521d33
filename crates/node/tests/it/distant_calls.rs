//! Calls between regions, where a new connection takes longer than many deadlines allow.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use headcount::keys::Key;
use headcount::testing::Cluster;
use headcount::{CallError, Node};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, sleep_until, timeout};

const SECOND: Duration = Duration::from_secs(1);
const ROUND_TRIP: Duration = Duration::from_millis(250);

/// The calls per second that one caller can make to one service: 128 in each round trip.
const CAPACITY: u32 = 512;

/// The first answer on a new connection takes three round trips. The member `server` serves `echo`.
async fn regions(callers: &[&str], round_trip: Duration) -> Cluster {
    let mut cluster = Cluster::new(0);
    for name in ["server"].iter().chain(callers) {
        cluster.add(name, |it| it.keys(Key::from_bytes([7; Key::BYTES]).to_text())).await;
    }
    cluster.node("server").serve("echo", async |body| body);
    cluster.agreement().await;
    cluster.delay(round_trip / 2, callers, ["server"]);
    cluster.delay(round_trip / 2, ["server"], callers);
    cluster
}

/// Starts calls at an even rate. Returns when the last one has started, with a task that yields the
/// errors.
async fn offer(
    caller: &Node,
    per_second: u32,
    seconds: u32,
    deadline: Duration,
) -> JoinHandle<Vec<CallError>> {
    let (start, mut calls) = (Instant::now(), JoinSet::new());
    for number in 0..per_second * seconds {
        sleep_until(start + SECOND * number / per_second).await;
        let caller = caller.clone();
        calls.spawn(async move { caller.try_call_within("server", "echo", "", deadline).await });
    }
    tokio::spawn(async { calls.join_all().await.into_iter().filter_map(Result::err).collect() })
}

/// Makes calls with the default limit, all at once. Returns how many succeed.
async fn burst(caller: &Node, count: usize) -> usize {
    let mut calls = JoinSet::new();
    for caller in std::iter::repeat_n(caller.clone(), count) {
        calls.spawn(async move { caller.try_call("server", "echo", "").await });
    }
    calls.join_all().await.iter().flatten().count()
}

#[tokio::test(start_paused = true)]
async fn overload_sheds_the_excess_and_ends_with_the_load() {
    for deadline in [SECOND, SECOND * 3 / 10] {
        let cluster = regions(&["caller"], ROUND_TRIP).await;
        let caller = cluster.node("caller");
        offer(caller, CAPACITY * 2, 2, deadline).await;
        let during = offer(caller, CAPACITY * 2, 3, deadline).await;
        offer(caller, 200, 1, deadline).await;
        let after = offer(caller, 200, 1, deadline).await;

        let shed = during.await.unwrap();
        let per_second = CAPACITY * 2 - shed.len() as u32 / 3;
        assert!(per_second >= CAPACITY * 8 / 10, "{per_second} per second within {deadline:?}");
        assert!(shed.iter().all(|error| matches!(error, CallError::Overloaded { .. })));
        assert!(caller.stats().calls.overloaded >= shed.len() as u64);
        assert!(caller.problems().iter().any(|problem| problem.kind == "overloaded"));
        assert_eq!(after.await.unwrap().len(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn calls_succeed_again_after_a_cut_during_an_overload() {
    let cluster = regions(&["caller"], ROUND_TRIP).await;
    let (caller, deadline) = (cluster.node("caller"), SECOND * 3 / 10);
    offer(caller, CAPACITY * 2, 2, deadline).await;
    cluster.cut(["caller"], ["server"]);
    offer(caller, CAPACITY * 2, 2, deadline).await;
    cluster.heal();
    cluster.delay(ROUND_TRIP / 2, ["caller", "server"], ["caller", "server"]);
    offer(caller, CAPACITY * 2, 4, deadline).await;
    let errors = offer(caller, CAPACITY * 2, 1, deadline).await.await.unwrap();
    let answered = CAPACITY * 2 - errors.len() as u32;
    assert!(answered >= CAPACITY * 8 / 10, "{answered} in a second");
}

/// At full capacity the member has no room for successors, so the connections retire after 30 s.
#[tokio::test(start_paused = true)]
async fn connections_that_retire_during_an_overload_are_opened_again() {
    let cluster = regions(&["caller"], ROUND_TRIP).await;
    let (caller, start) = (cluster.node("caller"), Instant::now());
    // Bursts keep all connections open with fewer calls than a steady load.
    while start.elapsed() < SECOND * 27 {
        assert_eq!(burst(caller, 128).await, 128);
        sleep(SECOND).await;
    }
    offer(caller, CAPACITY * 2, 2, SECOND).await;
    let errors = offer(caller, CAPACITY * 2, 5, SECOND).await.await.unwrap();
    let per_second = CAPACITY * 2 - errors.len() as u32 / 5;
    assert!(per_second >= CAPACITY * 8 / 10, "{per_second} per second");
}

#[tokio::test(start_paused = true)]
async fn a_member_that_refuses_the_excess_of_several_callers_keeps_its_throughput() {
    let cluster = regions(&["a", "b"], ROUND_TRIP / 5).await;
    cluster.node("server").serve("echo", async |body| {
        sleep(SECOND).await;
        body
    });
    // Two callers get 154 slots of the member for one service, so the capacity is 154 calls per
    // second.
    let load = async |name| {
        offer(cluster.node(name), 154, 4, SECOND * 2).await;
        let measured = offer(cluster.node(name), 154, 5, SECOND * 2).await;
        offer(cluster.node(name), 154, 1, SECOND * 2).await;
        154 - measured.await.unwrap().len() / 5
    };
    let (a, b) = tokio::join!(load("a"), load("b"));
    assert!(a + b >= 154 * 8 / 10, "{a} and {b} per second");
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_4000_calls_succeeds_with_the_default_limit() {
    let cluster = regions(&["caller"], ROUND_TRIP).await;
    assert_eq!(burst(cluster.node("caller"), 4_000).await, 4_000);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_finds_room_at_once_is_sent_however_slow_the_recent_answers_were() {
    let cluster = regions(&["caller"], ROUND_TRIP).await;
    cluster.node("server").serve("sleep", async |seconds| {
        sleep(SECOND * seconds.len() as u32).await;
        seconds
    });
    let caller = cluster.node("caller");
    let (running, quick) = tokio::join!(caller.try_call("server", "sleep", "123456"), async {
        caller.try_call("server", "sleep", "123").await.expect("it answers");
        caller.try_call_within("server", "sleep", "", SECOND).await
    });
    running.and(quick).expect("both are answered");
}

/// The deadlines end during the handshake, and while the answer is on its way. The calls outlast
/// three connections.
#[tokio::test(start_paused = true)]
async fn only_the_first_call_fails_if_the_deadline_is_above_one_round_trip() {
    for (round_trip_ms, deadline_ms, pause_ms) in
        [(250, 300, 500), (250, 600, 500), (250, 300, 5_000), (1_100, 2_300, 1_500)]
    {
        let [round_trip, deadline, pause] =
            [round_trip_ms, deadline_ms, pause_ms].map(Duration::from_millis);
        let cluster = regions(&["caller"], round_trip).await;
        let (start, mut failed_at) = (Instant::now(), Vec::new());
        while start.elapsed() < SECOND * 100 {
            let call = cluster.node("caller").try_call_within("server", "echo", "", deadline).await;
            failed_at.extend(call.err().map(|_| start.elapsed()));
            sleep(pause).await;
        }
        assert_eq!(failed_at, [deadline], "with pauses of {pause:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn many_busy_connections_are_replaced_without_a_failed_call() {
    let cluster = regions(&["caller"], ROUND_TRIP).await;
    offer(cluster.node("caller"), 100, 2, SECOND * 3 / 10).await;
    let errors = offer(cluster.node("caller"), 100, 35, SECOND * 3 / 10).await.await.unwrap();
    assert_eq!(errors.len(), 0, "{:?}", errors.first());
}

#[tokio::test(start_paused = true)]
async fn calls_at_random_times_rarely_lack_a_connection() {
    let cluster = regions(&["caller"], ROUND_TRIP).await;
    let (mut rng, mut calls) = (Xoshiro256PlusPlus::seed_from_u64(0), JoinSet::new());
    for caller in std::iter::repeat_n(cluster.node("caller").clone(), 500) {
        let delay = SECOND.mul_f64(rng.random_range(0.0..100.0));
        calls.spawn(async move {
            sleep(delay).await;
            caller.try_call_within("server", "echo", "", SECOND * 6 / 10).await
        });
    }
    let answered = calls.join_all().await.iter().flatten().count();
    assert!(answered >= 475, "{answered} of 500");
}

#[tokio::test(start_paused = true)]
async fn abandoned_calls_stay_within_the_limit_and_delay_no_other_service() {
    let cluster = regions(&["caller"], ROUND_TRIP).await;
    let (server, caller) = (cluster.node("server"), cluster.node("caller"));
    let runs = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&runs);
    server.serve("echo", move |_| {
        counted.fetch_add(1, Ordering::Relaxed);
        std::future::pending()
    });
    server.serve("other", async |body| body);
    offer(caller, 1_000, 1, SECOND * 6 / 10).await;
    sleep(SECOND).await;
    assert_eq!(runs.load(Ordering::Relaxed), 128);
    let other = caller.try_call_within("server", "other", "", ROUND_TRIP * 3 + SECOND / 50).await;
    other.expect("it waits for nothing but its connection");
}

#[tokio::test(start_paused = true)]
async fn impatient_callers_get_answers_again_after_a_handler_was_stuck() {
    let cluster = regions(&["caller"], ROUND_TRIP).await;
    let (server, caller) = (cluster.node("server"), cluster.node("caller"));
    let call_for = async |seconds: u32| {
        let mut calls = JoinSet::new();
        for caller in std::iter::repeat_n(caller.clone(), 300 * seconds as usize) {
            let call = async move { caller.try_call("server", "echo", "").await };
            calls.spawn(timeout(SECOND * 4 / 10, call));
            sleep(SECOND / 300).await;
        }
        calls
    };
    server.serve("echo", |_| std::future::pending());
    let _stuck = call_for(4).await;
    server.serve("echo", async |body| body);
    // The member cancels the stuck handlers after 10 s.
    let _recovering = call_for(10).await;
    assert_eq!(call_for(1).await.join_all().await.iter().flatten().flatten().count(), 300);
}
