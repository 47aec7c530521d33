//! The detector `observers`: a few members observe each one, and reach a verdict together.
//!
//! ```text
//!   watch.rs          one subject a period is pinged ── silence ──> investigation       clock.rs
//!   lost_ping.rs      the other observers are asked ── one vouches ──> dropped          round.rs, query.rs
//!   decision.rs          ├─ half of the detection time ──> suspect
//!                        └─ all of it, and nobody vouches ──> failed
//!   trust.rs          the verdict of another member is accepted, or verified first
//!   neighbor.rs       a member that reaches both sides of a cut is asked too
//!   link_test.rs      some vouch and some do not, or a suspicion was refuted: all vote on the link
//!   closed_ports.rs   fast crash detection
//! ```
//! Two parts complete it. `../links/` finds the members that are unreachable from this node, and
//! `../rejoin/` decides when this node returns after its own failure.
//!
//! Begin with `lost_ping.rs`. `../timing.rs` has the durations, and the numbers that several files
//! share. `docs/detection.md` states the guarantees. The head of each file has its rules, in the
//! form that `../mod.rs` describes.
//!
//! Only acks show that a member is alive, because a member that cannot receive may still send. A
//! node that cannot trust its own condition (`../condition.rs`) withholds accusations, but never
//! discards an ack.

mod clock;
mod closed_ports;
mod decision;
pub(super) mod link_test;
mod lost_ping;
pub(super) mod neighbor;
pub(crate) mod query;
mod round;
pub(super) mod trust;
pub(super) mod watch;
