//! The state machine of `headcount lead`: when a service is promoted, demoted and fenced. It has no
//! clock and does no I/O.
//!
//! [`Service`] takes events and returns [`Action`]s, which the watchdog process carries out.
//! [`Watch`] decides when the watchdog itself must be replaced.
//!
//! This crate serves the `headcount` program alone. It is not meant for users, and is not a stable
//! interface.

#![allow(missing_docs, reason = "an interface for one program of this workspace")]

mod action;
mod duty;
mod record;
mod retry;
mod service;
mod watch;

pub use action::{Action, Hook, Leader, Reason, Rules};
pub use duty::Duty;
pub use record::{Record, Written};
pub use service::Service;
pub use watch::{OrphanWatch, Step, Watch};
