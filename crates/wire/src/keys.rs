//! The messages with which sharded keys move. `proto/headcount/v1/keys.proto` describes them.

pub use prost::Message;

pub use crate::proto::{
    KeyHolder, KeyOverride, KeyQuestion, KeyReply, MovedValue, OwnerCall, RecordVersion,
};

/// The first protocol version whose members ask before they take keys.
pub const FIRST_VERSION: u32 = 3;
