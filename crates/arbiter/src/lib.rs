//! The built-in lease service (*arbiter*): a few voters that grant each group's leadership to one
//! member at a time.
//!
//! This crate is meant for users who need leader election without an external consensus service.
//!
//! [`Elections`] makes a node a voter or a client of the voters, and is all that most programs
//! need. The voters reach consensus with [openraft](https://docs.rs/openraft), and keep their log
//! on disk. [`Voter`] and [`Client`] work without a node, over a [`Network`] of your own.

#![doc(test(attr(allow(unused), deny(unused_must_use))))]

/// Compiles the excerpt of the example `billing` in the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

mod age;
mod appends;
mod client;
mod contact;
mod dialer;
mod disk;
mod elections;
mod hand_over;
mod known_logs;
mod lag;
mod latency;
mod leader;
mod log_isolation;
mod lost_logs;
mod members;
mod message;
mod network;
mod problem;
mod progress;
mod published;
mod raft_election;
mod restart;
mod running;
mod runtime;
mod shared;
#[cfg(test)]
mod slow_disk_tests;
mod snapshots;
mod start;
mod state;
mod storage;
mod voter;
mod voter_file;
mod voters;

pub use client::Client;
pub use elections::Elections;
pub use network::Network;
pub use problem::VoterProblem;
pub use published::{published_group, published_groups};
pub use voter::Voter;
pub use voter_file::StartError;
pub use voters::{Voters, WrongCount};
