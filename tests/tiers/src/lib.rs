//! Selects how much a test of this workspace does: how long it runs, with which seeds, and whether
//! it is skipped.

mod length;
mod skip;

pub use length::{runs, seeds, thorough};
pub use skip::skip;
