//! Engines on a simulated network.

// Some helpers serve only the tests of a higher tier.
#![cfg_attr(not(feature = "system-tests"), allow(dead_code, unused_imports))]

mod addresses;
mod age;
mod clocks;
mod detection;
mod exchange;
mod gossip;
mod link_votes;
mod links;
mod membership;
#[cfg(feature = "system-tests")]
mod memory;
mod net;
mod networks;
mod news;
mod observers;
mod parameters;
mod periods;
mod quorum;
mod reach;
mod sessions;
mod tables;
mod traffic;
mod versions;
