//! Headcount's wire format: encodes and decodes datagrams and stream frames.
//!
//! A datagram has a fixed header, a [`Heartbeat`], one [`Body`] and as many [`Update`]s as fit its
//! budget. A stream carries [`Frame`]s of the same structure, or one [`Request`] and its reply.
//!
//! All checks happen here: everything that [`decode_datagram`] and [`decode_frame`] return is
//! valid. Everything else is a [`DecodeError`], never a panic. `docs/protocol.md` describes the
//! format, and `proto/headcount/v1` each field.
//!
//! [`Update`]: headcount_state::Update

mod address;
mod ban;
mod cluster;
mod compact;
mod datagram;
mod encode;
mod error;
mod facts;
mod fast;
mod header;
mod heartbeat;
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
    Body, DEFAULT_BUDGET, Datagram, DatagramBuilder, Finding, MAX_BUDGET, MAX_UPDATES, MIN_BUDGET,
    TablePart, decode_datagram, decode_datagram_with, decode_datagram_with_facts_hash,
    decode_datagram_with_proofs,
};
pub use error::DecodeError;
#[doc(hidden)]
pub use facts::{BanFact, FACTS_VERSION, Facts, FactsMessage};
pub use header::MAGIC;
pub use heartbeat::{Heartbeat, Vitals};
pub use parameters::Parameters;
pub use pool::AttributesPool;
pub use request::{
    CALL_FAILURE_BIT, CallFailure, MAX_REPLY_BYTES, MAX_REQUEST_BYTES, REQUEST_HEAD_BYTES, Refusal,
    Request, RequestHeader, STAYS_OPEN_BIT, decode_call_failure, decode_refusal, decode_request,
    decode_request_from, decode_request_head, decode_request_with, encode_call_failure,
    encode_refusal, encode_request, encode_request_from, encode_request_with, is_request,
};
pub use sketch::{SYMBOL_BYTES, SketchPart, sketch_room, wants_room};
pub use store::{decode_store_message, encode_store_message, store_room};
pub use stream::{
    ChunkBuilder, Frame, Hello, MAX_FRAME_BYTES, MAX_REFUSE_DETAIL_BYTES, MAX_REFUSE_OTHERS,
    MIN_CHUNK_BYTES, Purpose, Refuse, RefuseCode, StreamFrame, TUNNEL_BYTES, decode_frame,
    decode_frame_with, decode_frame_with_datagrams, decode_frame_with_facts, encode_frame,
    encode_frame_with_datagrams, encode_frame_with_facts, frame_length,
};
pub use target::{Process, Target};
pub use update::update_bytes;
pub use view::{
    LinkReport, ViewReply, decode_view_reply, decode_view_reply_with, encode_view_reply,
    encode_view_reply_with,
};
pub use will::Will;

use headcount_state::ProtocolRange;

/// The protocol versions that this build supports.
pub const PROTOCOL: ProtocolRange = ProtocolRange { min: 1, max: 2 };
