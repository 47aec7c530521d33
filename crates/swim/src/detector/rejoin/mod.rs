//! This node's own return after it was declared failed.

pub(super) mod backoff;
pub(super) mod damping;
pub(super) mod inbound;
