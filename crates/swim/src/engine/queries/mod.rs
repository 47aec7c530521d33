//! What the user reads: answers to queries, snapshots of the members, and events. The checks that
//! produce events are here too.

mod inspect;
pub(crate) mod presence;
pub(super) mod report;
pub(crate) mod snapshots;
