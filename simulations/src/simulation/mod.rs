//! The simulation: engines, the network between them, and virtual time.
//!
//! ```text
//!   cluster/   every `impl Simulation`: takes actions from the queue, runs engines, applies faults
//!   parts      streams, stores, campaigns, view_sampler, fault_log, counters, hooks
//!   world      what all parts may use: time, queue, hosts, network, checkers
//!   hosts      node, with its frozen_processes and slow_processes
//!   data       action, addresses, clock, event_queue, trace_hash, translation
//! ```
//! Imports point downwards. A part owns its state and knows no other part.

mod action;
mod addresses;
mod campaigns;
mod clock;
mod cluster;
mod counters;
pub(crate) mod event_queue;
mod fault_log;
mod frozen_processes;
mod hooks;
pub(crate) mod node;
mod slow_processes;
mod stores;
mod streams;
mod trace_hash;
mod translation;
mod view_sampler;
mod wills;
pub(crate) mod world;

pub use cluster::Simulation;
