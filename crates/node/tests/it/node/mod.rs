//! Tests of nodes on real loopback sockets. `transports` lists those that run on other transports too.

pub(crate) mod api;
pub(crate) mod events;
mod forgeries;
pub(crate) mod harness;
pub(crate) mod health;
mod history;
mod hostile;
mod joining;
mod keys;
mod lifecycle;
pub(crate) mod membership;
pub(crate) mod quorum;
mod store;
pub(crate) mod views;
