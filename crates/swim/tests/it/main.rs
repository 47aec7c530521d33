//! Engines on a simulated network.

mod addresses;
mod age;
mod clocks;
mod detection;
mod exchange;
mod gossip;
mod link_votes;
mod links;
mod membership;
mod memory;
mod net;
mod networks;
mod news;
mod observers;
mod older_releases;
mod parameters;
mod quorum;
mod reach;
mod sessions;
mod tables;
mod traffic;

/// Whether to repeat tests for longer, as `.ci/release` does.
fn thorough() -> bool {
    std::env::var_os("HEADCOUNT_THOROUGH").is_some()
}
