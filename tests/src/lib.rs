//! Helpers of the end-to-end tests and of the CLI's tests: the program, agent processes and network
//! namespaces.

#![doc(test(attr(allow(unused), deny(unused_must_use))))]

mod agent;
#[cfg(target_os = "linux")]
mod capture;
mod commands;
mod distance;
mod host;
mod http;
mod namespace;
#[cfg(target_os = "linux")]
pub mod networks;
mod parallel;
mod process;
mod program;
mod running;
mod usage;

// Only the tests use these optional dependencies, so Cargo would report them as unused.
#[cfg(feature = "system-tests")]
use {proc_macro2 as _, prost_build as _, protox as _, tonic as _};

pub use agent::{Agent, lead_files};
#[cfg(target_os = "linux")]
pub use capture::Capture;
pub use commands::{
    Finished, assert_refused, clear_environment, headcount, headcount_with,
    headcount_without_reader, program_command, spawn,
};
pub use distance::Distance;
pub use headcount_tiers::skip;
pub use host::Host;
pub use http::{exchange, get_as, request};
pub use namespace::{Namespace, in_namespace};
pub use parallel::cluster_name;
pub use process::{children, runs, signal, signal_all};
pub use program::{example, program};
pub use running::Running;
pub use usage::Usage;

use std::time::{Duration, Instant};

/// The deadline of a command or a request. Far longer than any test needs, so that only a hang
/// exceeds it.
pub const HANG_TIMEOUT: Duration = Duration::from_secs(300);

/// Waits until `done`. Panics with `what` after 90 s, which is far longer than any wait takes on a
/// slow machine.
pub fn eventually(what: &str, mut done: impl FnMut() -> bool) {
    parallel::await_turn();
    let started = Instant::now();
    while !done() {
        assert!(started.elapsed() < Duration::from_secs(90), "timed out waiting for: {what}");
        // Most conditions start a process, so a long wait asks less often.
        let pause = started.elapsed() / 10;
        std::thread::sleep(pause.clamp(Duration::from_millis(50), Duration::from_millis(150)));
    }
}

/// Compiles and runs the examples in the README.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
pub struct Readme;

/// Compiles and runs the example of the guide to members' keys.
#[cfg(doctest)]
#[doc = include_str!("../../docs/state.md")]
pub struct StateGuide;

/// Compiles and runs the examples of the embedding guide.
#[cfg(doctest)]
#[doc = include_str!("../../docs/embedding.md")]
pub struct EmbeddingGuide;

/// Compiles the examples of the guide to sharding.
#[cfg(doctest)]
#[doc = include_str!("../../docs/sharding.md")]
pub struct ShardingGuide;

/// Compiles the example of the guide to load balancing.
#[cfg(doctest)]
#[doc = include_str!("../../docs/watch.md")]
pub struct BalancingGuide;

/// Compiles the example of the guide to leader election and quorum.
#[cfg(doctest)]
#[doc = include_str!("../../docs/leaders.md")]
pub struct QuorumGuide;

/// Compiles the example of the guide to local and simulated clusters.
#[cfg(doctest)]
#[doc = include_str!("../../docs/simulation.md")]
pub struct LocalGuide;
