//! Tests of the simulator, and of whole clusters in it.

mod common;
mod congestion;
mod cuts;
mod excuses;
mod experiments;
mod extra_faults;
mod faults;
mod freezes;
mod gossip_mode;
mod health;
mod inspection;
mod leaves;
mod links;
mod planted;
mod quorum;
mod recorder;
mod regressions;
mod scale;
mod scenarios;
mod steps;
mod week;

/// Whether to repeat tests for longer, as `.ci/release` does.
fn thorough() -> bool {
    std::env::var_os("HEADCOUNT_THOROUGH").is_some()
}
