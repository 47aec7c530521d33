//! Peer selection: which members a node contacts next.
//!
//! This crate is a building block of [`headcount`](https://docs.rs/headcount), and is not meant for direct use.
//!
//! [`Peers`] selects from the live members:
//! - Gossip targets, relays and exchange partners are uniformly random.
//! - News goes to the next members in id order, and to random peers.
//! - Probe targets follow a shuffled round-robin. This bounds the time between two probes of a
//!   member (SWIM, section 4.3).
//!
//! [`Ring`] assigns observers to members. Nodes with equal tables compute the same assignment.
//!
//! A selection costs the same with a hundred thousand members as with ten. The random generator is
//! always an argument, so all results are reproducible.

mod indexed;
mod news;
mod peers;
mod probe_order;
mod ring;
mod urn;

#[cfg(test)]
mod fixture;

pub use peers::Peers;
pub use ring::{Ring, subject_of_period};
