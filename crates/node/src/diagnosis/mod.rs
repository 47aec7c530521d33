//! What is wrong, and what to do about it.
//!
//! A finding is made in one of two ways. `rules.rs` derives those that follow from the published
//! state, whenever a reader asks. All others are reported: by a part of the node that meets a
//! fault, or by one of the `watchers/`, which need a memory.

pub(crate) mod alone;
pub(crate) mod cluster;
mod finding;
mod kind;
pub(crate) mod notes;
pub(crate) mod old_release;
mod remedy;
mod reports;
pub(crate) mod rules;
pub(crate) mod seeds;
pub(crate) mod watchers;

pub(crate) use self::finding::LogFields;
pub use self::finding::{Problem, Severity};
pub use self::kind::ProblemKind;
pub use self::remedy::{Part, Reader, Remedy};
pub use self::reports::ProblemReporter;
pub(crate) use self::reports::{RecurringFault, ReportedProblems};
