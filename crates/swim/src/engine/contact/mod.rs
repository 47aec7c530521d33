//! Whether this node hears anybody.

pub(crate) mod hosts;
pub(super) mod isolation;
