//! The built-in arbiter: a few voters that grant each group's seat to one leader at a time.
//!
//! The voters agree by [openraft](https://docs.rs/openraft), and keep their log on disk. Nothing of the
//! consensus is written here. This crate has no sockets either: a [`Network`] carries the requests.

/// Compiles and runs the example of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

mod age;
mod client;
mod contact;
mod disk;
mod inner;
mod leader;
mod members;
mod message;
mod network;
mod pace;
mod problem;
mod running;
mod start;
mod state;
mod storage;
mod voter;
mod voters;

pub use client::Client;
pub use network::Network;
pub use problem::VoterProblem;
pub use start::StartError;
pub use voter::Voter;
pub use voters::{Voters, WrongCount};
