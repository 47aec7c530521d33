//! The whole node under a random schedule, in virtual time: calls, stuck handlers, writes up to the
//! limits, messages, drains, leaves, evictions, crashes, restarts at reused addresses and network
//! faults, all at once.
//!
//! A run has rounds. Each begins with faults, during which the safety promises of `docs/state.md`
//! and the docs of `Node` are checked after every step. Then the network heals, and the cluster
//! must converge and deliver.

mod calls;
mod endings;
mod keys;
mod maps;
mod members;
mod messages;
mod world;

use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::time::{sleep, timeout};

use world::World;

const ROUNDS: usize = 2;
const STEPS: usize = 250;
const SECOND: Duration = Duration::from_secs(1);

/// A run that takes this much virtual time hangs.
const RUN_TIME_MAX: Duration = Duration::from_secs(1_000);

#[test]
fn the_node_keeps_its_promises_while_everything_happens_at_once() {
    for seed in headcount_tiers::seeds(0..2, 6) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().start_paused(true).build().expect("a runtime");
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let bounded = async { timeout(RUN_TIME_MAX, run(seed)).await };
            runtime.block_on(bounded).expect("the run ends");
        }));
        assert!(
            outcome.is_ok(),
            "replay with: HEADCOUNT_TEST_SEED={seed} cargo test -p headcount --test it whole_node"
        );
    }
}

async fn run(seed: u64) {
    let mut world = World::start(seed).await;
    for _ in 0..ROUNDS {
        for _ in 0..STEPS {
            step(&mut world).await;
            sleep(Duration::from_millis(world.pick(200) as u64)).await;
            world.check();
        }
        world.heal().await;
        world.until_converged().await;
        calls::answer_while_handlers_are_stuck(&mut world).await;
        leave_with_last_writes(&mut world).await;
    }
    world.finish().await;
}

async fn step(world: &mut World) {
    let process = world.any_process();
    match world.pick(100) {
        0..20 => keys::write(world, &process),
        20..23 => keys::write_conditionally(&process),
        23..26 => keys::spread(world, &process),
        26..29 => keys::refresh(world, &process),
        29..41 => maps::write(world, &process),
        41..56 => messages::publish_any(world, &process),
        56..78 => calls::call_any(world, &process),
        78..81 => calls::call_all(world, &process),
        81 => calls::flood(world, &process, 60),
        82..84 => members::change_serving(world, &process),
        84..86 => world.end(&process, true).await,
        86..88 => world.end(&process, false).await,
        88 => members::evict(world, &process),
        89..94 => world.restart_any().await,
        94..98 => world.add_fault().await,
        _ => world.end_faults(),
    }
}

/// On a healthy network, everybody gets the last writes of a member that leaves, and none of its
/// keys.
async fn leave_with_last_writes(world: &mut World) {
    let process = world.any_process();
    // Its earlier messages are old enough to make room.
    messages::publish(&process, 10);
    maps::write(world, &process);
    let written = maps::entries(&process);
    assert!(process.node.leave(3 * SECOND).await.complete);
    world.stop(&process).await;
    sleep(2 * SECOND).await;
    for reader in world.running() {
        messages::read(&reader);
        assert!(messages::has_last(&reader, &process), "{reader} lacks a message of {process}");
        assert_eq!(maps::entries(&reader), written, "the map at {reader}");
        assert_eq!(reader.node.store().get(process.node.name(), keys::PROCESS), None);
        let status = reader.node.member(process.node.name()).map(|member| member.status());
        assert_eq!(status, Some(headcount::Status::Left), "{process} at {reader}");
    }
}

/// The output of a future, if it is ready at once.
fn at_once<T>(future: impl Future<Output = T>) -> Option<T> {
    let future = tokio::task::unconstrained(future);
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

/// A value of at least `bytes` that begins with these numbers.
fn value(numbers: [usize; 2], bytes: usize) -> bytes::Bytes {
    let mut value = format!("{} {} ", numbers[0], numbers[1]).into_bytes();
    value.resize(bytes.max(value.len()), 0);
    value.into()
}

/// The numbers of a [`value`].
fn numbers(value: &[u8]) -> [usize; 2] {
    let mut words = value.split(|byte| *byte == b' ').map(String::from_utf8_lossy);
    [(); 2].map(|()| words.next().and_then(|word| word.parse().ok()).expect("two numbers"))
}
