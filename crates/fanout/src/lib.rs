//! Peer selection: which members a node contacts next.
//!
//! ```
//! use headcount_fanout::Peers;
//! use headcount_state::MemberId;
//! use rand::{SeedableRng, rngs::Xoshiro256PlusPlus};
//!
//! let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
//! let mut peers = Peers::new(MemberId::of("a"));
//! for name in ["b", "c", "d", "e"] {
//!     peers.insert(MemberId::of(name), &mut rng);
//! }
//! peers.remove(MemberId::of("e")); // It has failed.
//!
//! let mut targets = Vec::new();
//! peers.gossip_targets(&mut rng, 2, &mut targets);
//! assert!(targets.len() == 2 && !targets.contains(&MemberId::of("e")));
//! ```
//!
//! [The example `gossip`](https://docs.rs/crate/headcount-fanout/latest/source/examples/gossip.rs)
//! builds a small gossip cluster from `headcount-wire`, `headcount-state` and `headcount-fanout`:
//! `cargo run -p headcount-fanout --example gossip`. For a complete node, use
//! [`headcount`](https://docs.rs/headcount).
//!
//! This crate is internal. Only the programs that this page shows and the types that `headcount`
//! exports are promised. The rest may change in any release.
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
