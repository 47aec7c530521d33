//! Whether this node hears anybody.

pub(crate) mod host_contact;
pub(super) mod isolation;
