//! `headcount._native`, on which the Python package is built. `python/headcount/_native.pyi` has
//! its types.
//!
//! This crate is internal: users install the Python package `headcount`.
//!
//! Three rules keep it clean under cancellation, signals, `fork` and the interpreter's exit:
//! - No Rust thread calls Python, so a held GIL stops no node.
//! - No function waits. It returns a [`source::Source`], and Python waits for a [`bell::Bell`].
//! - What is shared with a Rust thread is [`fork::ProcessBound`].

mod bell;
mod bind;
mod call;
mod error;
mod fork;
mod heartbeat;
mod inspect;
mod jobs;
mod lead;
mod log;
mod members;
mod node;
mod options;
mod ownership;
mod ring;
mod runtime;
mod seed_port;
mod service;
mod source;
mod start;
mod store;
mod testing;
mod ticket;

// The GIL keeps other Python threads out of this module's locks during a fork.
#[pyo3::pymodule(gil_used = true)]
mod _native {
    #[pymodule_export]
    const VERSION: &str = env!("CARGO_PKG_VERSION");

    #[pymodule_export]
    use crate::{
        bell::Bell,
        call::Scope,
        fork::Pause,
        heartbeat::{History, Monitor},
        inspect::inspect,
        jobs::{Job, Jobs},
        lead::Seat,
        members::Members,
        node::Node,
        ownership::{Assignment, Change, Ownership},
        ring::Ring,
        runtime::{pause, start_runtime},
        service::Reply,
        source::Source,
        start::{cancelled_starts, start},
        store::{SharedMap, Store},
        testing::Cluster,
        ticket::{new_ticket, redact},
    };
}
