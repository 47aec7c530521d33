//! Many calls at once: they wait for room, and neither stuck handlers nor dead members hold up
//! anything else.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use headcount::keys::Key;
use headcount::testing::Cluster;
use headcount::{CallError, Node};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

/// A call with a new connection takes less than this in memory.
const PROMPT: Duration = Duration::from_millis(10);

type Calls = JoinSet<Result<Bytes, CallError>>;

/// Serves an echo that takes this long. Returns the number of its runs.
fn serve_after(node: &Node, service: &str, time: Duration) -> Arc<AtomicUsize> {
    let runs = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&runs);
    node.serve(service, move |body| {
        counted.fetch_add(1, Ordering::Relaxed);
        async move {
            sleep(time).await;
            body
        }
    });
    runs
}

fn start_calls(calls: &mut Calls, count: usize, caller: &Node, member: &str, service: &str) {
    for _ in 0..count {
        let (caller, member, service) = (caller.clone(), member.to_owned(), service.to_owned());
        calls.spawn(async move { caller.try_call(&member, &service, "text").await });
    }
}

async fn all_succeed(calls: Calls) {
    let errors: Vec<_> = calls.join_all().await.into_iter().filter_map(Result::err).collect();
    assert!(errors.is_empty(), "{} calls failed, the first with: {}", errors.len(), errors[0]);
}

async fn answers_promptly(caller: &Node, member: &str, service: &str) {
    let answer = timeout(PROMPT, caller.try_call(member, service, "")).await;
    assert!(matches!(answer, Ok(Ok(_))), "{} to {service} of {member}: {answer:?}", caller.name());
}

/// A new connection takes a round trip of 40 ms more than a kept one.
async fn encrypted_and_distant<const N: usize>(names: [&str; N]) -> Cluster {
    let mut cluster = Cluster::new(0);
    for name in names {
        cluster.add(name, |it| it.keys(Key::from_bytes([7; Key::BYTES]).to_text())).await;
    }
    cluster.agreement().await;
    cluster.delay(Duration::from_millis(20), names, names);
    cluster
}

fn is_overloaded(node: &Node) -> bool {
    node.problems().iter().any(|problem| problem.kind == "overloaded")
}

#[tokio::test(start_paused = true)]
async fn a_thousand_concurrent_calls_all_succeed_and_each_runs_once() {
    let cluster = Cluster::start(9).await;
    let runs = serve_after(cluster.node("n0"), "echo", SECOND);
    for callers in [1, 8] {
        let mut calls = Calls::new();
        for caller in cluster.nodes().skip(1).take(callers) {
            start_calls(&mut calls, 1_000 / callers, caller, "n0", "echo");
        }
        all_succeed(calls).await;
        assert_eq!(runs.swap(0, Ordering::Relaxed), 1_000);
    }
}

#[cfg(feature = "system-tests")]
#[tokio::test(start_paused = true)]
async fn one_call_to_each_of_200_members_succeeds() {
    let mut cluster = Cluster::new(0);
    for number in 0..200 {
        serve_after(&cluster.add(&format!("n{number}"), |it| it).await, "echo", PROMPT);
    }
    let (caller, mut calls) = (cluster.node("n0"), Calls::new());
    for member in &caller.wait_for(200).await.unwrap() {
        start_calls(&mut calls, 1, caller, member.name().as_str(), "echo");
    }
    all_succeed(calls).await;
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_encrypted_connections_from_distant_callers_is_accepted_whole() {
    let cluster = encrypted_and_distant(["a", "b", "c", "d"]).await;
    serve_after(cluster.node("a"), "echo", Duration::ZERO);
    let mut calls = Calls::new();
    for caller in cluster.nodes().skip(1) {
        start_calls(&mut calls, 100, caller, "a", "echo");
    }
    all_succeed(calls).await;
}

#[cfg(feature = "system-tests")]
#[tokio::test(start_paused = true)]
async fn large_calls_from_many_callers_all_succeed() {
    let cluster = Cluster::start(4).await;
    cluster.node("n0").serve("length", async |body| body.len().to_string().into());
    // So that the transfers overlap, although their connections open one after another.
    cluster.delay(PROMPT * 5, ["n1", "n2", "n3"], ["n0"]);
    let (mut calls, body) = (Calls::new(), Bytes::from(vec![0; 300_000]));
    for caller in cluster.nodes().skip(1).flat_map(|node| [node; 100]) {
        let (caller, body) = (caller.clone(), body.clone());
        calls.spawn(async move { caller.try_call("n0", "length", body).await });
    }
    all_succeed(calls).await;
    assert!(cluster.node("n0").stats().calls.refused > 0, "some had to be sent again");
}

#[cfg(feature = "system-tests")]
#[tokio::test(start_paused = true)]
async fn stuck_large_calls_hold_a_bounded_number_of_bytes_and_leave_room_for_others() {
    let cluster = Cluster::start(3).await;
    let runs = serve_after(cluster.node("n0"), "stuck", SECOND * 3_600);
    serve_after(cluster.node("n0"), "echo", Duration::ZERO);
    let (mut calls, body) = (Calls::new(), Bytes::from(vec![0; 1 << 20]));
    for (caller, mebibytes_max) in [("n1", 32), ("n2", 52)] {
        for _ in 0..200 {
            let (caller, body) = (cluster.node(caller).clone(), body.clone());
            calls.spawn(async move { caller.try_call("n0", "stuck", body).await });
        }
        sleep(SECOND).await;
        assert!((16..=mebibytes_max).contains(&runs.load(Ordering::Relaxed)), "{runs:?}");
        answers_promptly(cluster.node(caller), "n0", "echo").await;
    }
}

#[tokio::test(start_paused = true)]
async fn one_slow_service_takes_128_calls_at_once() {
    let cluster = Cluster::start(2).await;
    serve_after(cluster.node("n0"), "slow", SECOND * 8);
    let mut calls = Calls::new();
    start_calls(&mut calls, 128, cluster.node("n1"), "n0", "slow");
    all_succeed(calls).await;
}

#[tokio::test(start_paused = true)]
async fn stuck_calls_do_not_delay_another_service() {
    let cluster = Cluster::start(4).await;
    cluster.node("n0").serve("stuck", |_| pending());
    serve_after(cluster.node("n0"), "echo", Duration::ZERO);
    let mut calls = Calls::new();
    for _ in 0..3 {
        for caller in ["n1", "n2"] {
            start_calls(&mut calls, 500, cluster.node(caller), "n0", "stuck");
        }
        for _ in 0..7 {
            sleep(SECOND).await;
            answers_promptly(cluster.node("n1"), "n0", "echo").await;
            answers_promptly(cluster.node("n3"), "n0", "echo").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn calls_queued_behind_stuck_calls_do_not_all_connect_at_once() {
    let cluster = Cluster::start(2).await;
    let (runs, mut calls) =
        (serve_after(cluster.node("n0"), "stuck", SECOND * 3_600), Calls::new());
    for _ in 0..2 {
        start_calls(&mut calls, 128, cluster.node("n1"), "n0", "stuck");
        sleep(SECOND * 5).await;
    }
    sleep(PROMPT * 10).await;
    assert!(runs.load(Ordering::Relaxed) <= 128 + 10, "{runs:?}");
    sleep(SECOND * 2).await;
    assert_eq!(runs.load(Ordering::Relaxed), 256);
}

#[tokio::test(start_paused = true)]
async fn calls_queued_behind_stuck_calls_do_not_take_the_connection_of_another_service() {
    let (cluster, mut calls) = (encrypted_and_distant(["a", "b"]).await, Calls::new());
    let (member, caller) = (cluster.node("a"), cluster.node("b"));
    member.serve("stuck", |_| pending());
    serve_after(member, "echo", Duration::ZERO);
    for _ in 0..2 {
        start_calls(&mut calls, 128, caller, "a", "stuck");
        sleep(SECOND * 4).await;
    }
    let mut times = Vec::new();
    for _ in 0..50 {
        let start = Instant::now();
        caller.try_call("a", "echo", "").await.unwrap();
        times.push(start.elapsed());
        sleep(PROMPT * 5).await;
    }
    let with_handshake = times.iter().filter(|time| **time >= times[0]).count();
    assert_eq!(with_handshake, 1, "{times:?}");
}

#[tokio::test(start_paused = true)]
async fn calls_to_dead_members_do_not_delay_the_same_service_of_another_member() {
    let cluster = Cluster::start(4).await;
    serve_after(cluster.node("n1"), "cache", Duration::ZERO);
    cluster.cut(["n2", "n3"], ["n0", "n1"]);
    let mut calls = Calls::new();
    for dead in ["n2", "n3"] {
        start_calls(&mut calls, 500, cluster.node("n0"), dead, "cache");
        sleep(PROMPT).await;
        answers_promptly(cluster.node("n0"), "n1", "cache").await;
    }
}

#[tokio::test(start_paused = true)]
async fn voters_the_store_and_joins_work_while_application_calls_take_all_their_room() {
    let mut cluster = Cluster::start(2).await;
    let (a, b) = (cluster.node("n0").clone(), cluster.node("n1").clone());
    let mut calls = Calls::new();
    for (caller, member) in [(&a, &b), (&b, &a)] {
        serve_after(member, "arbiter", Duration::ZERO);
        for service in (0..300).map(|number| format!("stuck-{number}")) {
            member.serve(&service, |_| pending());
            start_calls(&mut calls, 1, caller, member.name(), &service);
        }
    }
    sleep(SECOND).await;
    answers_promptly(&a, "n1", "arbiter").await;
    answers_promptly(&b, "n0", "arbiter").await;
    let revision = a.store().set("large", vec![1; 50_000]).unwrap();
    assert!(a.store().spread(revision, SECOND * 2).await.is_empty());
    let new = cluster.add("n2", |it| it).await;
    timeout(SECOND, new.ready()).await.expect("it joins").unwrap();
}

#[tokio::test(start_paused = true)]
async fn voters_reach_each_other_while_candidates_take_all_their_room() {
    let mut cluster = Cluster::new(0);
    for name in ["v0", "v1", "v2", "c0", "c1"] {
        cluster.add(name, |it| it.voters(["v0", "v1", "v2"])).await;
    }
    cluster.agreement().await;
    cluster.node("v0").serve("arbiter", async |body| match body.is_empty() {
        true => body,
        false => pending().await,
    });
    let mut calls = Calls::new();
    for candidate in ["c0", "c1"] {
        start_calls(&mut calls, 200, cluster.node(candidate), "v0", "arbiter");
    }
    sleep(SECOND).await;
    for _ in 0..20 {
        start_calls(&mut calls, 1, cluster.node("v2"), "v0", "arbiter");
    }
    sleep(SECOND).await;
    answers_promptly(cluster.node("v1"), "v0", "arbiter").await;
}

#[tokio::test(start_paused = true)]
async fn calls_without_room_fail_as_overloaded_within_the_time_limit_and_do_not_run() {
    let cluster = Cluster::start(2).await;
    let (member, caller) = (cluster.node("n0"), cluster.node("n1"));
    let runs = serve_after(member, "stuck", SECOND * 3_600);
    let (mut calls, start) = (Calls::new(), Instant::now());
    start_calls(&mut calls, 1_000, caller, "n0", "stuck");
    sleep(SECOND * 2).await;
    assert!(is_overloaded(caller), "{:?}", caller.problems());
    let errors = calls.join_all().await.into_iter().map(Result::unwrap_err);
    let overloaded = errors.filter(|error| matches!(error, CallError::Overloaded { .. })).count();
    assert_eq!((overloaded, runs.load(Ordering::Relaxed)), (872, 128));
    assert_eq!(start.elapsed().as_secs(), 10);
    assert_eq!((caller.stats().calls.waited, caller.stats().calls.overloaded), (872, 872));
    sleep(SECOND * 31).await;
    assert!(!is_overloaded(caller));
}

#[tokio::test(start_paused = true)]
async fn callers_that_give_up_on_a_stuck_handler_leave_room_and_are_reported() {
    let cluster = Cluster::start(3).await;
    let (member, caller) = (cluster.node("n0"), cluster.node("n1"));
    member.serve("stuck", |_| pending());
    serve_after(member, "echo", Duration::ZERO);
    for _ in 0..400 {
        timeout(PROMPT * 2, caller.call("n0", "stuck", "")).await.expect_err("no answer");
    }
    answers_promptly(caller, "n0", "echo").await;
    answers_promptly(cluster.node("n2"), "n0", "echo").await;
    assert!(is_overloaded(member) && is_overloaded(caller));
    assert!(member.stats().calls.refused > 0 && caller.stats().calls.overloaded > 0);
}

#[tokio::test(start_paused = true)]
async fn a_call_waits_for_room_until_its_own_deadline() {
    let cluster = Cluster::start(3).await;
    let (member, caller) = (cluster.node("n0"), cluster.node("n1"));
    serve_after(member, "slow", SECOND * 8);
    let mut calls = Calls::new();
    // The first has no room at the caller, and the second none at the member.
    for (count, sender) in [(128, caller), (128, cluster.node("n2"))] {
        start_calls(&mut calls, count, sender, "n0", "slow");
        sleep(SECOND).await;
        let start = Instant::now();
        let error = sender.try_call_within("n0", "slow", "", SECOND).await.unwrap_err();
        assert!(matches!(error, CallError::Overloaded { .. }), "{error}");
        assert_eq!(start.elapsed(), SECOND);
    }
    caller.try_call_within("n0", "slow", "", Duration::MAX).await.expect("there is room later");
    for sender in [caller, member] {
        let error = sender.try_call_within("n0", "slow", "", SECOND * 7).await.unwrap_err();
        assert_eq!(error.to_string(), "n0 does not answer: no answer came within 7s");
    }
}

/// The next member of a ring of three, and the rest of the hops.
fn next_hop(node: &Node, hops: &Bytes) -> Option<(&'static str, Bytes)> {
    let next = [("n0", "n1"), ("n1", "n2"), ("n2", "n0")];
    let (_, next) = next.into_iter().find(|(name, _)| *name == node.name())?;
    (!hops.is_empty()).then(|| (next, hops.slice(1..)))
}

/// Starts 400 calls at each member. Each passes through five handlers of one service, one for each
/// byte of "text" and the last.
async fn call_around_the_ring(cluster: &Cluster) {
    let mut calls = Calls::new();
    for (caller, member) in [("n0", "n1"), ("n1", "n2"), ("n2", "n0")] {
        start_calls(&mut calls, 400, cluster.node(caller), member, "forward");
    }
    all_succeed(calls).await;
}

#[tokio::test(start_paused = true)]
async fn handlers_that_call_each_other_in_a_ring_do_not_deadlock() {
    let cluster = Cluster::start(3).await;
    for node in cluster.nodes() {
        let own = node.clone();
        node.try_serve("forward", move |call| {
            let node = own.clone();
            async move {
                let Some((next, hops)) = next_hop(&node, &call.body) else { return Ok(call.body) };
                node.try_call(next, "forward", hops).await
            }
        });
    }
    call_around_the_ring(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn handlers_that_call_from_other_tasks_do_not_deadlock_in_their_scope() {
    let cluster = Cluster::start(3).await;
    for node in cluster.nodes() {
        let own = node.downgrade();
        node.try_serve("forward", move |call| {
            let node = own.upgrade().expect("it runs");
            let task = tokio::spawn(call.scope().run(async move {
                let Some((next, hops)) = next_hop(&node, &call.body) else { return Ok(call.body) };
                node.try_call(next, "forward", hops).await
            }));
            async { task.await.expect("no panic") }
        });
    }
    call_around_the_ring(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn handlers_that_use_call_all_do_not_deadlock() {
    let cluster = Cluster::start(3).await;
    for node in cluster.nodes() {
        let own = node.clone();
        node.try_serve("forward", move |call| {
            let node = own.clone();
            async move {
                let Some((next, hops)) = next_hop(&node, &call.body) else { return Ok(call.body) };
                let next = node.member(next).expect("a member");
                let mut results = node.call_all([&next], "forward", hops, SECOND * 5).await;
                results.pop_first().expect("one result").1
            }
        });
    }
    call_around_the_ring(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn call_all_tells_an_overloaded_member_from_a_silent_one() {
    let cluster = Cluster::start(3).await;
    let (caller, mut calls) = (cluster.node("n0"), Calls::new());
    cluster.nodes().for_each(|node| node.serve("stuck", |_| pending()));
    start_calls(&mut calls, 128, caller, "n1", "stuck");
    sleep(PROMPT).await;
    let results = caller.call_all(&caller.members(), "stuck", "", SECOND).await;
    let overloaded = results.values().map(|it| matches!(it, Err(CallError::Overloaded { .. })));
    assert_eq!(overloaded.collect::<Vec<_>>(), [false, true, false], "{results:?}");
}

/// Runs itself again in a process with the limit. Both nodes share that process's files.
#[cfg(unix)]
#[tokio::test]
async fn thousands_of_calls_over_sockets_fit_into_1024_open_files() {
    const IS_LIMITED: &str = "HEADCOUNT_TEST_HAS_FILE_LIMIT";
    if std::env::var_os(IS_LIMITED).is_none() {
        let (program, test) = (std::env::current_exe().unwrap(), std::thread::current());
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", r#"ulimit -n 1024 && exec "$0" --exact "$1""#]).env(IS_LIMITED, "1");
        let output = shell.arg(program).arg(test.name().unwrap()).output().expect("sh runs");
        let text = String::from_utf8_lossy(&output.stdout);
        return assert!(output.status.success() && text.contains("1 passed"), "{text}");
    }
    // The long detection time gives calls 50 s, which a busy machine may need.
    let builder =
        |name| Node::builder("files").name(name).bind("127.0.0.1:0").detection_time(SECOND * 25);
    let a = builder("a").start().await.unwrap();
    let b = builder("b").seeds([a.address()]).start().await.unwrap();
    let (mut stuck, mut calls) = (Calls::new(), Calls::new());
    for node in [&a, &b] {
        timeout(SECOND * 60, node.wait_for(2)).await.expect("they meet").unwrap();
        node.serve("stuck", |_| pending());
        serve_after(node, "echo", PROMPT);
    }
    for (caller, member) in [(&a, "b"), (&b, "a")] {
        start_calls(&mut stuck, 1_000, caller, member, "stuck");
        start_calls(&mut calls, 1_000, caller, member, "echo");
    }
    all_succeed(calls).await;
    assert!(stuck.try_join_next().is_none(), "no stuck call has failed for lack of files");
}
