//! Judges a view: the state of each member, and whether the view can be trusted.
//!
//! Commands, HTTP handlers and `watch` decide by these rules, and `show` presents the results. The
//! rules read only what a node reports, so that a command can judge the view of an older agent.

mod counts;
mod distrust;
mod state;

pub(crate) use counts::{Counts, having, unreachable_in};
pub(crate) use distrust::{Distrust, is_sure, is_unreachable, partition};
pub(crate) use state::{State, replaced_count, successor};
