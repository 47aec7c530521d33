use bytes::Bytes;
use headcount_state::{MemberId, ProtocolRange, Update, is_control};
use prost::Message;

use crate::cluster::ClusterId;
use crate::error::DecodeError;
use crate::facts::FactsMessage;
use crate::header::{self, FrameWriter, HEADER_BYTES, LENGTH_BYTES};
use crate::heartbeat::Heartbeat;
use crate::parameters::Parameters;
use crate::pool::AttributesPool;
use crate::proto::stream_frame::Frame as ProtoFrame;
use crate::target::Process;
use crate::{proto, update};

/// The largest stream frame, without the length before it.
pub const MAX_FRAME_BYTES: usize = 64 * 1024;

/// The most bytes of datagrams in one frame. With their lengths and the frame's own fields, they
/// fit [`MAX_FRAME_BYTES`].
pub const TUNNEL_BYTES: usize = 48 * 1024;

/// The smallest budget of a chunk. Every update fits, so an exchange always makes progress.
pub const MIN_CHUNK_BYTES: usize = 4 * 1024;

/// The most bytes of the detail text of a refusal.
pub const MAX_REFUSE_DETAIL_BYTES: usize = 200;

/// The most other members that a refusal names.
pub const MAX_REFUSE_OTHERS: usize = 16;

/// The message in a stream frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// The first frame from either side.
    Hello(Hello),
    /// The refusal of a hello. The stream ends after this frame.
    Refuse(Refuse),
    /// A part of the sender's table. Built by [`ChunkBuilder`].
    Chunk {
        /// The records.
        updates: Vec<Update>,
        /// Whether this is the last part.
        last: bool,
    },
    /// A direct probe, for members whose datagrams may get lost.
    Ping {
        /// A random number. The ack repeats it.
        nonce: u32,
        /// The process to be probed.
        target: Process,
    },
    /// The answer to a ping.
    Ack {
        /// The nonce of the ping.
        nonce: u32,
        /// Whether another process than the target of the ping answered.
        not_me: bool,
    },
}

/// The first frame from either side of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The purpose of the stream.
    pub purpose: Purpose,
    /// The protocol versions that the sender supports.
    pub protocol: ProtocolRange,
    /// The sender's own record. `None`: the sender is not a member.
    pub own: Option<Update>,
    /// The detector settings of the sender's cluster. `None`: unknown.
    pub parameters: Option<Parameters>,
    /// Resumes an interrupted transfer: the sender already has the receiver's records up to this
    /// member id. `None`: start from the beginning.
    pub after: Option<MemberId>,
    /// The Unix time of the sender, in milliseconds. 0: unknown.
    pub unix_ms: u64,
}

/// The purpose of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Purpose {
    /// The caller wants to join the cluster.
    Join,
    /// A member wants a push-pull exchange: both tables become equal.
    Exchange,
}

/// Refuses a hello.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refuse {
    /// The reason, for programs.
    pub code: RefuseCode,
    /// The reason, for people. Truncated to [`MAX_REFUSE_DETAIL_BYTES`] at a character boundary.
    pub detail: String,
    /// Other members to ask. Truncated to [`MAX_REFUSE_OTHERS`].
    pub others: Vec<Update>,
}

/// Why a peer refused a join or an exchange of member tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RefuseCode {
    /// A reason that has no code of its own. The `detail` text of the refusal describes the reason.
    /// Unknown codes from newer releases also map to this variant.
    Other,
    /// The two nodes support no common protocol version.
    Protocol,
    /// The peer has reached its rate limit for transfers of the member table. Try another member,
    /// or retry later.
    Busy,
    /// The peer is leaving the cluster.
    Leaving,
    /// Another live process already uses the name of the joining node.
    NameInUse,
}

/// A stream frame: the sender's state, a [`Frame`], and what is attached to that frame.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FrameMessage {
    /// The sender's state.
    pub heartbeat: Heartbeat,
    /// The message.
    pub frame: Frame,
    /// Encoded datagrams for a peer that UDP does not reach, attached to a ping or an ack. They
    /// must have at most [`TUNNEL_BYTES`] together. [`FrameMessage::decode`] does not check their
    /// contents.
    pub datagrams: Vec<Bytes>,
    /// Facts, attached to a hello, a ping or an ack. The frame must still fit [`MAX_FRAME_BYTES`].
    pub facts: Option<FactsMessage>,
}

/// Builds a chunk of a table within a budget of bytes.
#[derive(Clone, Debug)]
pub struct ChunkBuilder {
    writer: FrameWriter,
    budget: usize,
}

/// Reserved for the chunk message, which is written last: field key, length, and the flag `last`.
const CHUNK_BODY_BYTES: usize = 4;

impl ChunkBuilder {
    /// Starts a chunk of at most `budget` bytes, without the length before it.
    ///
    /// Clamps the budget to [`MIN_CHUNK_BYTES`] and [`MAX_FRAME_BYTES`].
    pub fn new(cluster: ClusterId, budget: usize, heartbeat: &Heartbeat) -> ChunkBuilder {
        let mut writer = FrameWriter::stream(cluster);
        let heartbeat = Some(heartbeat.to_proto());
        writer.append(&proto::StreamFrame { heartbeat, ..Default::default() });
        ChunkBuilder { writer, budget: budget.clamp(MIN_CHUNK_BYTES, MAX_FRAME_BYTES) }
    }

    /// Adds `update` if it fits, and returns whether it did. The first update always fits.
    pub fn push(&mut self, update: &Update) -> bool {
        self.writer.append_within(&update_part(update), self.budget - CHUNK_BODY_BYTES)
    }

    /// The bytes to send, including the length. `last` marks the last chunk of the table.
    pub fn finish(mut self, last: bool) -> Bytes {
        let frame = Some(ProtoFrame::Chunk(proto::Chunk { last }));
        self.writer.append(&proto::StreamFrame { frame, ..Default::default() });
        self.writer.finish()
    }
}

impl FrameMessage {
    /// A frame with nothing attached.
    pub fn new(heartbeat: Heartbeat, frame: Frame) -> FrameMessage {
        FrameMessage { heartbeat, frame, datagrams: Vec::new(), facts: None }
    }

    /// Encodes the frame, including the length before it. The frame has at most
    /// [`MAX_FRAME_BYTES`].
    ///
    /// Use [`ChunkBuilder`] for chunks: it reports which updates fit. This function drops those
    /// that do not fit, and then clears the flag `last`.
    pub fn encode(&self, cluster: ClusterId) -> Bytes {
        if let Frame::Chunk { updates, last } = &self.frame {
            let mut chunk = ChunkBuilder::new(cluster, MAX_FRAME_BYTES, &self.heartbeat);
            let complete = updates.iter().all(|update| chunk.push(update));
            return chunk.finish(*last && complete);
        }
        let mut writer = self.write_without_updates(cluster);
        if let Frame::Refuse(Refuse { others, .. }) = &self.frame {
            for other in others.iter().take(MAX_REFUSE_OTHERS) {
                writer.append_within(&update_part(other), MAX_FRAME_BYTES);
            }
        }
        writer.finish()
    }

    pub(crate) fn write_without_updates(&self, cluster: ClusterId) -> FrameWriter {
        let mut writer = FrameWriter::stream(cluster);
        writer.append(&proto::StreamFrame {
            heartbeat: Some(self.heartbeat.to_proto()),
            frame: Some(frame_to_proto(&self.frame)),
            datagrams: self.datagrams.iter().map(|datagram| datagram.to_vec()).collect(),
            facts: self.facts.as_ref().map(FactsMessage::to_proto),
            ..Default::default()
        });
        writer
    }

    /// Checks and decodes a stream frame of `cluster`, without the length before it. A `pool` saves
    /// time and memory, and never changes the result.
    ///
    /// # Errors
    /// [`DecodeError`] if any part of the frame is invalid.
    pub fn decode(
        cluster: ClusterId,
        bytes: &[u8],
        pool: Option<&AttributesPool>,
    ) -> Result<FrameMessage, DecodeError> {
        if bytes.len() > MAX_FRAME_BYTES {
            return Err(DecodeError::TooLong);
        }
        let payload = header::open(cluster, bytes)?;
        read(payload, pool)
    }
}

/// Decodes the length before a frame: the number of bytes to pass to [`FrameMessage::decode`].
///
/// # Errors
/// [`DecodeError::TooLong`] above [`MAX_FRAME_BYTES`], and [`DecodeError::TooShort`] if not even a
/// header fits. The stream cannot be read further.
pub fn frame_length(prefix: [u8; LENGTH_BYTES]) -> Result<usize, DecodeError> {
    let length = usize::try_from(u32::from_be_bytes(prefix)).map_err(|_| DecodeError::TooLong)?;
    match length {
        ..HEADER_BYTES => Err(DecodeError::TooShort),
        HEADER_BYTES..=MAX_FRAME_BYTES => Ok(length),
        _ => Err(DecodeError::TooLong),
    }
}

fn read(payload: &[u8], pool: Option<&AttributesPool>) -> Result<FrameMessage, DecodeError> {
    let decoded = proto::StreamFrame::decode(payload)?;
    let heartbeat = Heartbeat::from_proto(decoded.heartbeat)?;
    let frame = match decoded.frame.ok_or(DecodeError::invalid("frame"))? {
        ProtoFrame::Hello(hello) => Frame::Hello(hello_from_proto(hello)?),
        ProtoFrame::Refuse(refuse) => Frame::Refuse(refuse_from_proto(refuse, decoded.updates)?),
        ProtoFrame::Chunk(proto::Chunk { last }) => {
            Frame::Chunk { updates: update::all_from_proto(decoded.updates, pool)?, last }
        }
        ProtoFrame::Ping(ping) => Frame::Ping {
            nonce: ping.nonce,
            target: ping
                .target
                .map(Process::from_u32)
                .ok_or(DecodeError::invalid("ping.target"))?,
        },
        ProtoFrame::Ack(ack) => Frame::Ack { nonce: ack.nonce, not_me: ack.not_me },
    };
    let datagrams = decoded.datagrams.into_iter().map(Bytes::from).collect();
    let facts = decoded.facts.map(FactsMessage::from_proto).transpose()?;
    Ok(FrameMessage { heartbeat, frame, datagrams, facts })
}

/// The part of a frame that carries one update.
fn update_part(update: &Update) -> proto::StreamFrame {
    proto::StreamFrame { updates: vec![update::to_proto(update)], ..Default::default() }
}

/// Converts a frame without its updates.
fn frame_to_proto(frame: &Frame) -> ProtoFrame {
    match *frame {
        Frame::Hello(ref hello) => ProtoFrame::Hello(hello_to_proto(hello)),
        Frame::Refuse(ref refuse) => ProtoFrame::Refuse(proto::Refuse {
            code: refuse_code_to_proto(refuse.code).into(),
            detail: truncate_detail(&refuse.detail).to_owned(),
        }),
        Frame::Chunk { last, .. } => ProtoFrame::Chunk(proto::Chunk { last }),
        Frame::Ping { nonce, target } => {
            ProtoFrame::Ping(proto::Ping { nonce, target: Some(target.as_u32()) })
        }
        Frame::Ack { nonce, not_me } => {
            ProtoFrame::Ack(proto::Ack { nonce, responder: None, not_me })
        }
    }
}

fn hello_to_proto(hello: &Hello) -> proto::Hello {
    let purpose = match hello.purpose {
        Purpose::Join => proto::Purpose::Join,
        Purpose::Exchange => proto::Purpose::Exchange,
    };
    proto::Hello {
        purpose: purpose.into(),
        protocol_min: hello.protocol.min,
        protocol_max: hello.protocol.max,
        own: hello.own.as_ref().map(update::to_proto),
        parameters: hello.parameters.map(Parameters::to_proto),
        after: hello.after.map_or(0, MemberId::as_u64),
        unix_ms: hello.unix_ms,
    }
}

fn hello_from_proto(hello: proto::Hello) -> Result<Hello, DecodeError> {
    let purpose = match proto::Purpose::try_from(hello.purpose) {
        Ok(proto::Purpose::Join) => Purpose::Join,
        Ok(proto::Purpose::Exchange) => Purpose::Exchange,
        Ok(proto::Purpose::Unspecified) | Err(_) => {
            return Err(DecodeError::invalid("hello.purpose"));
        }
    };
    if hello.protocol_min > hello.protocol_max {
        return Err(DecodeError::invalid("hello.protocol_min"));
    }
    Ok(Hello {
        purpose,
        protocol: ProtocolRange { min: hello.protocol_min, max: hello.protocol_max },
        own: hello.own.map(|own| update::from_proto(own, None)).transpose()?,
        parameters: hello.parameters.map(Parameters::from_proto),
        after: MemberId::from_u64(hello.after),
        unix_ms: hello.unix_ms,
    })
}

fn refuse_code_to_proto(code: RefuseCode) -> proto::RefuseCode {
    match code {
        RefuseCode::Other => proto::RefuseCode::Other,
        RefuseCode::Protocol => proto::RefuseCode::Protocol,
        RefuseCode::Busy => proto::RefuseCode::Busy,
        RefuseCode::Leaving => proto::RefuseCode::Leaving,
        RefuseCode::NameInUse => proto::RefuseCode::NameInUse,
    }
}

fn refuse_from_proto(
    refuse: proto::Refuse,
    others: Vec<proto::Update>,
) -> Result<Refuse, DecodeError> {
    if others.len() > MAX_REFUSE_OTHERS {
        return Err(DecodeError::invalid("updates"));
    }
    let code = match proto::RefuseCode::try_from(refuse.code) {
        Ok(proto::RefuseCode::Protocol) => RefuseCode::Protocol,
        Ok(proto::RefuseCode::Busy) => RefuseCode::Busy,
        Ok(proto::RefuseCode::Leaving) => RefuseCode::Leaving,
        Ok(proto::RefuseCode::NameInUse) => RefuseCode::NameInUse,
        Ok(proto::RefuseCode::Other) | Err(_) => RefuseCode::Other,
    };
    let others = update::all_from_proto(others, None)?;
    // It is printed as it is.
    let detail = truncate_detail(&refuse.detail).replace(is_control, "?");
    Ok(Refuse { code, detail, others })
}

/// Truncates the detail text of a refusal at a character boundary.
fn truncate_detail(detail: &str) -> &str {
    &detail[..detail.floor_char_boundary(MAX_REFUSE_DETAIL_BYTES)]
}
