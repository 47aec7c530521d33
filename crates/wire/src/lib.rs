//! Headcount's wire format: encodes and decodes datagrams and stream frames.
//!
//! ```
//! use headcount_state::{Instance, Life, MemberId};
//! use headcount_wire::{Body, ClusterId, DEFAULT_BUDGET, DatagramBuilder, DatagramMessage, Heartbeat, Target};
//!
//! let sender = Target::of(MemberId::of("a"), Life { generation: 1, instance: Instance::MIN });
//! let (cluster, ping) = (ClusterId::of("orders"), Body::Ping { nonce: 7, target: None });
//! let bytes = DatagramBuilder::new(cluster, DEFAULT_BUDGET, &Heartbeat::new(sender), &ping).finish();
//!
//! assert_eq!(DatagramMessage::decode(cluster, &bytes, None).unwrap().body, ping);
//! assert!(DatagramMessage::decode(ClusterId::of("payments"), &bytes, None).is_err());
//! ```
//!
//! [The example `gossip`](https://docs.rs/crate/headcount-fanout/latest/source/examples/gossip.rs)
//! builds a small gossip cluster from `headcount-wire`, `headcount-state` and `headcount-fanout`:
//! `cargo run -p headcount-fanout --example gossip`. For a complete node, use
//! [`headcount`](https://docs.rs/headcount).
//!
//! This crate is internal. Only the programs that this page shows and the types that `headcount`
//! exports are promised. The rest may change in any release.
//!
//! A datagram has a fixed header, a [`Heartbeat`], one [`Body`] and as many [`Update`]s as fit its
//! budget. A stream carries [`Frame`]s of the same structure, or one [`Request`] and its reply.
//!
//! | message | encode | decode |
//! |---|---|---|
//! | datagram | [`DatagramBuilder`] | [`DatagramMessage::decode`] |
//! | stream frame | [`FrameMessage::encode`]; [`ChunkBuilder`] splits a table into frames | [`FrameMessage::decode`] |
//! | request | [`Request::encode`] | [`Request::decode`] |
//! | a member's view | [`ViewMessage::encode`] | [`ViewMessage::decode`] |
//!
//! All checks happen here: everything that a decoder returns is valid. Everything else is a
//! [`DecodeError`], never a panic. `proto/README.md` is an overview, and `proto/headcount/v1`
//! specifies the format.
//!
//! [`Update`]: headcount_state::Update

mod address;
mod ban;
mod cluster;
mod compact;
mod datagram;
mod error;
mod facts;
mod header;
mod heartbeat;
pub mod keys;
mod operation;
mod parameters;
mod pool;
mod request;
mod sketch;
mod store;
mod stream;
mod target;
mod update;
mod view;
mod will;

#[allow(missing_docs, unreachable_pub, clippy::all)]
mod proto {
    include!("generated/headcount.v1.rs");
}

pub use ban::{Ban, MAX_BAN_REASON_BYTES, MAX_BANS};
pub use cluster::ClusterId;
pub use compact::{from_compact, to_compact};
pub use datagram::{
    Body, DEFAULT_BUDGET, DatagramBuilder, DatagramMessage, Finding, MAX_BUDGET, MAX_UPDATES,
    MIN_BUDGET, TablePart,
};
pub use error::DecodeError;
pub use facts::{BanFact, Facts, FactsMessage};
pub use header::MAGIC;
pub use heartbeat::{Heartbeat, Vitals};
pub use operation::{Operation, OperationEntry};
pub use parameters::Parameters;
pub use pool::AttributesPool;
pub use request::{
    CALL_FAILURE_BIT, CallFailure, EncodedRequest, MAX_REPLY_BYTES, MAX_REQUEST_BYTES,
    REQUEST_HEAD_BYTES, Refusal, Request, RequestHeader, STAYS_OPEN_BIT, decode_call_failure,
    decode_refusal, decode_request_head, encode_call_failure, encode_refusal, is_request,
};
pub use sketch::{SYMBOL_BYTES, SketchPart, sketch_room, wants_room};
pub use store::{decode_store_message, encode_store_message, store_room};
pub use stream::{
    ChunkBuilder, Frame, FrameMessage, Hello, MAX_FRAME_BYTES, MAX_REFUSE_DETAIL_BYTES,
    MAX_REFUSE_OTHERS, MIN_CHUNK_BYTES, Purpose, Refuse, RefuseCode, TUNNEL_BYTES, frame_length,
};
pub use target::{Process, Target};
pub use update::update_bytes;
pub use view::{LinkReport, ViewMessage, ViewReply};
pub use will::Will;

use std::time::Duration;

use headcount_state::ProtocolRange;

/// The protocol versions that this build supports.
pub const PROTOCOL: ProtocolRange = ProtocolRange { min: 2, max: 3 };

/// A duration as the messages carry it. Saturates.
fn whole_millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}
