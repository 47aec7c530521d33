//! What the user orders: changes to this node, and to the whole cluster. The simulator has commands
//! of its own.

mod bootstrap;
#[cfg(feature = "calibration")]
pub(super) mod calibration;
mod operate;
pub(crate) mod own;
#[cfg(feature = "planted-bugs")]
mod planted;
mod store;
pub(crate) mod stored;
