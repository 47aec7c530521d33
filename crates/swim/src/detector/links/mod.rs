//! This node's own links to other members.

pub(super) mod measurement;
pub(super) mod reach;
pub(super) mod silence;
pub(super) mod sweep;
