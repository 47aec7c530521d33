//! Tests of the simulator, and of whole clusters in it.

// Some helpers serve only the tests of a higher tier.
#![cfg_attr(not(feature = "release-tests"), allow(dead_code, unused_imports))]

mod causes;
mod common;
mod congestion;
mod cuts;
mod excuses;
#[cfg(feature = "system-tests")]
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
mod released;
#[cfg(feature = "system-tests")]
mod scale;
mod scenarios;
mod steps;
#[cfg(feature = "system-tests")]
mod week;
mod zones;
