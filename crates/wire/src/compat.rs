//! Deprecated entry points of earlier releases. Programs that use them still compile. Headcount
//! calls none of them.

#![allow(deprecated, reason = "the wrappers use each other")]

use bytes::Bytes;
use headcount_state::{Name, Update};

use crate::{
    AttributesPool, Body, ClusterId, DatagramMessage, DecodeError, FactsMessage, Frame,
    FrameMessage, Heartbeat, Request, RequestHeader, ViewMessage, ViewReply, Will,
};

/// A decoded, valid datagram.
#[deprecated(since = "0.1.5", note = "use `DatagramMessage`")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Datagram {
    /// The sender's state.
    pub heartbeat: Heartbeat,
    /// The message.
    pub body: Body,
    /// Claims about members, in the order in which the sender added them.
    pub updates: Vec<Update>,
}

/// A decoded, valid stream frame.
#[deprecated(since = "0.1.5", note = "use `FrameMessage`")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamFrame {
    /// The sender's state.
    pub heartbeat: Heartbeat,
    /// The message.
    pub frame: Frame,
}

impl StreamFrame {
    fn to_message(&self) -> FrameMessage {
        FrameMessage::new(self.heartbeat, self.frame.clone())
    }
}

/// Decodes a datagram.
#[deprecated(since = "0.1.5", note = "use `DatagramMessage::decode`")]
pub fn decode_datagram(cluster: ClusterId, bytes: &[u8]) -> Result<Datagram, DecodeError> {
    decode_datagram_with(cluster, bytes, &AttributesPool::new(0))
}

/// Decodes a datagram, with a cache of attributes.
#[deprecated(since = "0.1.5", note = "use `DatagramMessage::decode`")]
pub fn decode_datagram_with(
    cluster: ClusterId,
    bytes: &[u8],
    pool: &AttributesPool,
) -> Result<Datagram, DecodeError> {
    decode_datagram_with_proofs(cluster, bytes, pool).map(|(datagram, _)| datagram)
}

/// Decodes a datagram and its wills.
#[deprecated(since = "0.1.5", note = "use `DatagramMessage::decode`")]
pub fn decode_datagram_with_proofs(
    cluster: ClusterId,
    bytes: &[u8],
    pool: &AttributesPool,
) -> Result<(Datagram, Vec<Will>), DecodeError> {
    decode_datagram_with_facts_hash(cluster, bytes, pool)
        .map(|(datagram, proofs, _)| (datagram, proofs))
}

/// Decodes a datagram, its wills and the hash of the sender's facts.
#[deprecated(since = "0.1.5", note = "use `DatagramMessage::decode`")]
#[doc(hidden)]
pub fn decode_datagram_with_facts_hash(
    cluster: ClusterId,
    bytes: &[u8],
    pool: &AttributesPool,
) -> Result<(Datagram, Vec<Will>, u32), DecodeError> {
    let DatagramMessage { heartbeat, body, updates, proofs, facts_hash, .. } =
        DatagramMessage::decode(cluster, bytes, Some(pool))?;
    Ok((Datagram { heartbeat, body, updates }, proofs, facts_hash))
}

/// Encodes a frame.
#[deprecated(since = "0.1.5", note = "use `FrameMessage::encode`")]
pub fn encode_frame(cluster: ClusterId, frame: &StreamFrame) -> Bytes {
    frame.to_message().encode(cluster)
}

/// Encodes a ping or an ack with datagrams.
#[deprecated(since = "0.1.5", note = "use `FrameMessage::encode`")]
pub fn encode_frame_with_datagrams(
    cluster: ClusterId,
    frame: &StreamFrame,
    datagrams: &[Bytes],
) -> Bytes {
    let message = FrameMessage { datagrams: datagrams.to_vec(), ..frame.to_message() };
    message.write_without_updates(cluster).finish()
}

/// Encodes a hello, a ping or an ack with facts.
#[deprecated(since = "0.1.5", note = "use `FrameMessage::encode`")]
#[doc(hidden)]
pub fn encode_frame_with_facts(
    cluster: ClusterId,
    frame: &StreamFrame,
    facts: &FactsMessage,
) -> Bytes {
    let message = FrameMessage { facts: Some(facts.clone()), ..frame.to_message() };
    message.write_without_updates(cluster).finish()
}

/// Decodes a frame.
#[deprecated(since = "0.1.5", note = "use `FrameMessage::decode`")]
pub fn decode_frame(cluster: ClusterId, bytes: &[u8]) -> Result<StreamFrame, DecodeError> {
    decode_frame_with(cluster, bytes, &AttributesPool::new(0))
}

/// Decodes a frame, with a cache of attributes.
#[deprecated(since = "0.1.5", note = "use `FrameMessage::decode`")]
pub fn decode_frame_with(
    cluster: ClusterId,
    bytes: &[u8],
    pool: &AttributesPool,
) -> Result<StreamFrame, DecodeError> {
    decode_frame_with_datagrams(cluster, bytes, pool).map(|(frame, _)| frame)
}

/// Decodes a frame, and returns its datagrams.
#[deprecated(since = "0.1.5", note = "use `FrameMessage::decode`")]
pub fn decode_frame_with_datagrams(
    cluster: ClusterId,
    bytes: &[u8],
    pool: &AttributesPool,
) -> Result<(StreamFrame, Vec<Bytes>), DecodeError> {
    decode_frame_with_facts(cluster, bytes, pool).map(|(frame, datagrams, _)| (frame, datagrams))
}

/// Decodes a frame, and returns its datagrams and facts.
#[deprecated(since = "0.1.5", note = "use `FrameMessage::decode`")]
#[doc(hidden)]
pub fn decode_frame_with_facts(
    cluster: ClusterId,
    bytes: &[u8],
    pool: &AttributesPool,
) -> Result<(StreamFrame, Vec<Bytes>, Option<FactsMessage>), DecodeError> {
    let FrameMessage { heartbeat, frame, datagrams, facts } =
        FrameMessage::decode(cluster, bytes, Some(pool))?;
    Ok((StreamFrame { heartbeat, frame }, datagrams, facts))
}

/// Encodes a request.
#[deprecated(since = "0.1.5", note = "use `Request::encode`")]
pub fn encode_request(cluster: ClusterId, request: &Request) -> Vec<u8> {
    request.encode(cluster, &RequestHeader::default())
}

/// Encodes a request with the name of the caller.
#[deprecated(since = "0.1.5", note = "use `Request::encode`")]
pub fn encode_request_from(
    cluster: ClusterId,
    caller: Option<&Name>,
    request: &Request,
) -> Vec<u8> {
    request.encode(cluster, &RequestHeader { caller: caller.cloned(), ..RequestHeader::default() })
}

/// Encodes a request with the optional fields.
#[deprecated(since = "0.1.5", note = "use `Request::encode`")]
pub fn encode_request_with(
    cluster: ClusterId,
    header: &RequestHeader,
    request: &Request,
) -> Vec<u8> {
    request.encode(cluster, header)
}

/// Decodes a request.
#[deprecated(since = "0.1.5", note = "use `Request::decode`")]
pub fn decode_request(bytes: &[u8]) -> Result<Request, DecodeError> {
    Request::decode(bytes).map(|(_, request)| request)
}

/// Decodes a request and the name of the caller.
#[deprecated(since = "0.1.5", note = "use `Request::decode`")]
pub fn decode_request_from(bytes: &[u8]) -> Result<(Option<Name>, Request), DecodeError> {
    Request::decode(bytes).map(|(header, request)| (header.caller, request))
}

/// Decodes a request and the optional fields.
#[deprecated(since = "0.1.5", note = "use `Request::decode`")]
pub fn decode_request_with(bytes: &[u8]) -> Result<(RequestHeader, Request), DecodeError> {
    Request::decode(bytes)
}

/// Encodes a reply.
#[deprecated(since = "0.1.5", note = "use `ViewMessage::encode`")]
pub fn encode_view_reply(reply: &ViewReply) -> Vec<u8> {
    encode_view_reply_with(reply, None)
}

/// Encodes a reply with the details for an inspector.
#[deprecated(since = "0.1.5", note = "use `ViewMessage::encode`")]
#[doc(hidden)]
pub fn encode_view_reply_with(reply: &ViewReply, details: Option<String>) -> Vec<u8> {
    ViewMessage { reply: reply.clone(), details }.encode()
}

/// Decodes a reply.
#[deprecated(since = "0.1.5", note = "use `ViewMessage::decode`")]
pub fn decode_view_reply(bytes: &[u8]) -> Result<ViewReply, DecodeError> {
    ViewMessage::decode(bytes).map(|message| message.reply)
}

/// Decodes a reply and the details for an inspector.
#[deprecated(since = "0.1.5", note = "use `ViewMessage::decode`")]
#[doc(hidden)]
pub fn decode_view_reply_with(bytes: &[u8]) -> Result<(ViewReply, Option<String>), DecodeError> {
    ViewMessage::decode(bytes).map(|message| (message.reply, message.details))
}
