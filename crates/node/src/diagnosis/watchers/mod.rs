//! The findings that need a memory.

pub(crate) mod address;
pub(crate) mod congestion;
pub(crate) mod old_members;
pub(crate) mod presence;
pub(crate) mod settings;
