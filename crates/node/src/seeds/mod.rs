//! Finding the cluster: the seeds, the attempts to join through them, and this node's own address.

pub(crate) mod address_watch;
pub(crate) mod advertise;
pub(crate) mod attempts;
mod choice;
pub mod discovery;
pub(crate) mod interfaces;
pub mod join;
pub(crate) mod resolver;
mod schedule;
pub(crate) mod source;
