//! Judges views: the state of each member, whether to trust a view, whether its node is alone, its
//! most serious finding, and whether the views of several nodes agree.
//!
//! Commands, HTTP handlers and `watch` decide by these rules, and `show` presents the results. The
//! rules read only what a node reports, so that a command can judge the view of any node.

mod absent;
mod alone;
mod convergence;
mod counts;
mod distrust;
mod history;
mod link;
mod name_order;
mod overall;
mod problems;
mod sample;
mod state;
mod status;
pub(crate) mod versions;
mod views;

pub(crate) use absent::{Absence, AbsentPeers, absent_for};
pub(crate) use alone::{
    has_failed_without_reason, is_alone_by_network_fault, is_alone_since_start, is_peer,
    sign_of_being_alone,
};
pub(crate) use convergence::{Convergence, Evidence};
pub(crate) use counts::{Counts, having, unreachable_in};
pub(crate) use distrust::{Distrust, is_sure, is_unreachable, sure_keys};
pub(crate) use history::Transition;
pub(crate) use link::LinkFault;
pub(crate) use name_order::{natural, sorted};
pub(crate) use overall::Assessment;
pub(crate) use problems::{general_problems, is_damped, is_own_problem, lossy_peers, partition};
pub(crate) use sample::SampledConvergence;
pub(crate) use state::{State, is_refused, replaced_count, successor, vitals};
pub(crate) use views::{Entry, Row, Seen, Sighting, Views};
