//! The driver's traffic over a [transport](crate::transport): datagrams, their encryption, and a
//! task for each stream.

pub(crate) mod encryption;
pub(crate) mod endpoint;
pub(crate) mod streams;
pub(crate) mod wills;
