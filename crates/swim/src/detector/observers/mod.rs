//! The detector `observers`: a few members observe each one, and reach a verdict together.
//!
//! ```text
//!   watch.rs          one subject a period is pinged ── silence ──> investigation       clock.rs
//!   lost_ping.rs      the other observers are asked ── one vouches ──> dropped
//!   query.rs             │        a member that is asked answers from evidence, or pings
//!                        ├─ half of the detection time ──> suspect
//!                        └─ all of it, and nobody vouches ──> failed
//!   link_test.rs      some vouch and some do not, or a suspicion was refuted: all measure the link
//!   backoff.rs        a node that fails repeatedly waits before it rejoins
//!   inbound.rs        a node that hears others, and that nobody reaches, does not refute its failure
//!   self_check.rs     a node that hears nobody, or stood still, accuses nobody
//!   silence.rs        a member that stays silent without a verdict becomes unreachable
//!   trust.rs          a verdict that contradicts what is known here is verified first
//!   unanswered.rs     many members never answered: the others are observed all the same
//! ```
//! Begin with `lost_ping.rs`. Its state is in `investigation.rs`, and its questions in `round.rs`.
//! No cost grows with the size of the cluster. `timing.rs` has every number of the rules; bounds stand
//! beside what they bound.

pub(crate) mod backoff;
pub(crate) mod clock;
pub(crate) mod closed_ports;
pub(crate) mod inbound;
pub(crate) mod investigation;
pub(crate) mod link_test;
mod lost_ping;
pub(crate) mod query;
mod round;
pub(crate) mod self_check;
pub(crate) mod silence;
pub(crate) mod timing;
pub(crate) mod trust;
pub(crate) mod unanswered;
pub(crate) mod watch;
