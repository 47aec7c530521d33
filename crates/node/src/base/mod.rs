//! What all other folders use, and what depends on none of them.

pub(crate) mod clock;
pub(crate) mod error;
pub(crate) mod listing;
pub(crate) mod random;
pub mod release;
pub(crate) mod simulated;
pub mod stats;
pub(crate) mod task;
pub mod text;
#[cfg(feature = "testing")]
pub(crate) mod watch;

#[cfg(not(feature = "testing"))]
pub(crate) use tokio::sync::watch;
