//! What the user reads: answers to queries, snapshots of the members, and events.

mod inspect;
pub(super) mod report;
pub(crate) mod snapshots;
