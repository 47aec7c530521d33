//! Cluster health: what a node concludes from the heartbeats of its peers. Pure.
//!
//! This crate is a building block of [`headcount`](https://docs.rs/headcount), and is not meant for
//! direct use.
//!
//! Every heartbeat names its sender and the sender's view. Some also carry the sender's load.
//!
//! - [`PeerHeartbeats`] keeps the latest heartbeat of each peer heard lately.
//! - [`Trend`] tells how a link changes.
//! - [`Agreement`] and [`ClusterHealth`] describe the cluster as a whole.
//! - [`QuorumCount`] tells whether a node is on the majority side of a network partition.

mod agreement;
mod cluster;
mod peer_heartbeats;
mod quorum;
mod warning;

pub use agreement::Agreement;
pub use cluster::{ClusterHealth, HealthLevel, MissingCause, SteadyLevel};
pub use peer_heartbeats::{PeerHeartbeat, PeerHeartbeats};
pub use quorum::{Basis, QuorumCount, QuorumVerdict, VoterAnswers};
pub use warning::{DEGRADING, Grades, OwnStrain, Trend};
