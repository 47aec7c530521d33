//! One leader for each group, although gossip alone can never elect one safely.
//!
//! This crate is meant for users who need leader election. `headcount-arbiter` provides the built-in consensus.
//!
//! - Headcount sees first that a member is dead, and knows which others are fit.
//! - An [`Arbiter`], an existing consensus engine, grants the seat of a group for a short *lease*, with a [`Token`]
//!   that only grows.
//! - The resource refuses requests with an older token than it has seen.
//!
//! The rules ([`Campaign`], [`Desk`], [`ledger`]) have no I/O. The feature `runtime` has the rest.

/// Compiles the example of the README.
#[cfg(all(doctest, feature = "runtime"))]
#[doc = include_str!("../README.md")]
struct Readme;

mod arbiter;
mod campaign;
#[cfg(feature = "runtime")]
mod clock;
#[cfg(feature = "runtime")]
mod contest;
mod desk;
mod fence;
mod fitness;
#[cfg(feature = "runtime")]
mod followers;
#[cfg(feature = "runtime")]
mod group;
pub mod ledger;
#[cfg(feature = "runtime")]
mod seat;

pub use arbiter::{Answer, Arbiter, ArbiterError, Candidate, Claim, Token};
pub use campaign::{Campaign, lease_margin};
#[cfg(feature = "runtime")]
pub use clock::time_since_boot;
#[cfg(feature = "runtime")]
pub use contest::{Contest, Leader, LeaderChanges, ask_to_resign, leader, leaders};
pub use desk::{Decision, Desk, Seat as GrantedSeat};
pub use fence::{Fence, Stale};
pub use fitness::{Fitness, NotANumber};
#[cfg(feature = "runtime")]
pub use followers::followers;
#[cfg(feature = "runtime")]
pub use group::Group;
#[cfg(feature = "runtime")]
pub use seat::{Lost, Seat, campaign};
