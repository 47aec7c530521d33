//! Upkeep: the work that keeps the state current, and that neither a peer nor the user asks for.

pub(super) mod missing;
pub(super) mod periodic;
