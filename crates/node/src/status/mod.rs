//! A node's status for others: JSON documents, metrics, and the client that fetches the documents
//! over the gossip port.

pub mod inspector;
#[cfg(feature = "metrics")]
pub mod metrics;
pub mod operation;
mod operator;
pub mod view;
