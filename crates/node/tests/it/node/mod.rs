//! Tests of nodes on loopback sockets or in memory. `transports` lists those that run on each
//! transport.

pub(crate) mod api;
pub(crate) mod events;
mod forgeries;
pub(crate) mod harness;
pub(crate) mod health;
mod history;
mod hostile;
pub(crate) mod in_memory;
mod joining;
mod keys;
mod lifecycle;
pub(crate) mod membership;
pub(crate) mod quorum;
mod store;
pub(crate) mod views;
