//! Keeps parallel tests from disturbing each other. Each runs in a thread of its own.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex};
use std::thread;

/// Tests mostly wait, so two cores can run this many at once without expired leases or false
/// failures.
const TURNS_MIN: usize = 4;

/// This many tests fit into 1,024 file descriptors.
const TURNS_MAX: usize = 16;

static CLUSTERS: AtomicUsize = AtomicUsize::new(0);
static TURNS: Mutex<usize> = Mutex::new(0);
static TURN_ENDED: Condvar = Condvar::new();

thread_local! {
    static CLUSTER: usize = CLUSTERS.fetch_add(1, Ordering::Relaxed);
    static TURN: Turn = Turn::take();
}

/// A cluster name unique to the calling thread. Members keep contacting a dead member's port, which
/// another test may reuse; different names keep the two clusters from merging.
pub fn cluster_name() -> String {
    CLUSTER.with(|number| format!("t{}-{number}", std::process::id()))
}

/// Waits until the machine has room for the processes of the calling test, whatever the number of
/// test threads. The test keeps its turn until it ends.
pub(crate) fn await_turn() {
    // A test's thread has the test's path as its name. Its helper threads share its turn.
    if thread::current().name().is_some_and(|name| name.contains("::")) {
        TURN.with(|_| ());
    }
}

struct Turn;

impl Turn {
    fn take() -> Turn {
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let is_full = |turns: &mut usize| *turns >= cores.clamp(TURNS_MIN, TURNS_MAX);
        *TURN_ENDED.wait_while(TURNS.lock().expect("no panic"), is_full).expect("no panic") += 1;
        Turn
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        *TURNS.lock().expect("no panic") -= 1;
        TURN_ENDED.notify_one();
    }
}
