//! Helpers of the end-to-end tests: the program, agent processes and network namespaces.

mod agent;
#[cfg(target_os = "linux")]
mod capture;
mod distance;
mod host;
mod http;
mod namespace;
#[cfg(target_os = "linux")]
pub mod networks;
mod parallel;
mod process;
mod program;
mod usage;

pub use agent::Agent;
#[cfg(target_os = "linux")]
pub use capture::Capture;
pub use distance::Distance;
pub use headcount_skip::skip;
pub use host::Host;
pub use http::{get_as, request};
pub use namespace::{Namespace, in_namespace};
pub use parallel::cluster_name;
pub use process::{children, runs, signal, signal_all};
pub use program::{example, program};
pub use usage::Usage;

use std::time::{Duration, Instant};

/// Waits until `done`. Panics with `what` after 90 s, which is far longer than any wait takes on a
/// slow machine.
pub fn eventually(what: &str, mut done: impl FnMut() -> bool) {
    parallel::await_turn();
    let started = Instant::now();
    while !done() {
        assert!(started.elapsed() < Duration::from_secs(90), "timed out waiting for: {what}");
        std::thread::sleep(Duration::from_millis(50));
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

/// Compiles the example of the guide to leaders.
#[cfg(doctest)]
#[doc = include_str!("../../docs/leaders.md")]
pub struct LeadersGuide;

/// Compiles and runs the examples of the embedding guide.
#[cfg(doctest)]
#[doc = include_str!("../../docs/embedding.md")]
pub struct EmbeddingGuide;
