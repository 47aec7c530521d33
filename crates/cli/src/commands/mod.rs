//! The commands that query or change a running agent, and those that only print something.

pub(crate) mod agent_admin;
pub(crate) mod bans;
mod confirm;
pub(crate) mod diff;
mod drain_limits;
pub(crate) mod events;
pub(crate) mod explain;
mod explain_checks;
pub(crate) mod group_admin;
pub(crate) mod health;
pub(crate) mod keys;
pub(crate) mod leaders;
pub(crate) mod members;
pub(crate) mod owner;
pub(crate) mod package;
pub(crate) mod quorum;
mod releases;
pub(crate) mod rtt;
pub(crate) mod state;
pub(crate) mod versions;
pub(crate) mod view;
mod voter_lists;
pub(crate) mod wait;
