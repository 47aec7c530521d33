//! The detector `observers`: a few members observe each one, and reach a verdict together.
//!
//! ```text
//!   watch.rs          one subject a period is pinged ── silence ──> investigation       clock.rs
//!   lost_ping.rs      the other observers are asked ── one vouches ──> dropped          round.rs, query.rs
//!   decision.rs          ├─ half of the detection time ──> suspect
//!                        └─ all of it, and nobody vouches ──> failed
//!   trust.rs          the verdict of another member is accepted, or verified first
//!   silence.rs        a member that stays silent without a verdict becomes unreachable
//!   link_test.rs      some vouch and some do not, or a suspicion was refuted: all vote on the link
//!   measurement.rs    ten pings show whether this node's own link to a member is bad
//!   closed_ports.rs   fast crash detection
//!   damping.rs        a node that fails repeatedly takes no work for a while
//!   backoff.rs        a node with a lossy link waits before it rejoins
//!   inbound.rs        so does a node that hears others, and that nobody reaches
//! ```
//! Begin with `lost_ping.rs`. `docs/detector-rules.md` gives the reason for each rule, and the scenario that needs it.
//! `timing.rs` has the durations, and the numbers that several files share.

pub(super) mod backoff;
mod clock;
mod closed_ports;
pub(crate) mod damping;
mod decision;
pub(super) mod inbound;
pub(crate) mod investigation;
pub(super) mod link_test;
mod lost_ping;
pub(super) mod measurement;
pub(crate) mod query;
mod round;
mod silence;
pub(super) mod timing;
pub(super) mod trust;
pub(super) mod watch;
