//! Failure detectors for heartbeats of any kind: from devices, workers, sessions or cluster
//! members.
//!
//! This crate is meant for users, and works without a node.
//!
//! - [`HeartbeatMonitor`] watches many senders, and reports which are alive, suspect and failed.
//! - [`Phi`] and [`TwoWindow`] judge one sender by the times of its heartbeats.
//! - [`LinkMeter`] measures latency, jitter and loss of a link, and [`heartbeat_interval`] adapts
//!   the interval of heartbeats to them.
//!
//! This crate has no I/O and reads no clock: `now` is always an argument.

#![doc(test(attr(allow(unused), deny(unused_must_use))))]

mod interval;
mod link;
mod monitor;
mod phi;
mod round_trip;
mod two_window;

pub use headcount_state::{MemberId, Time};
pub use interval::heartbeat_interval;
pub use link::{LINK_WINDOW, LinkCondition, LinkMeter};
pub use monitor::{
    HeartbeatChange, HeartbeatEvent, HeartbeatMonitor, HeartbeatPolicy, HeartbeatStatus,
    MonitorError,
};
pub use phi::{Phi, PhiSettings};
pub use round_trip::RoundTrip;
pub use two_window::{TwoWindow, TwoWindowSettings};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
