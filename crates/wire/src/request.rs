//! Requests of one member to another, on streams of their own.

use bytes::{Buf, BufMut, Bytes};
use headcount_state::Name;
use headcount_store::Message;
use prost::{Message as _, encode_length_delimiter, length_delimiter_len};

use crate::cluster::ClusterId;
use crate::error::DecodeError;
use crate::proto::{self, call_failure::Cause, request::Kind};
use crate::store;

/// The first bytes of a request. A stream frame begins with a zero, because its length is small.
const PREFIX: [u8; 4] = [1, 0, 0, 0];

/// The protobuf keys of the length-delimited fields `Request.call` and `CallRequest.body`.
const CALL_KEY: u8 = 3 << 3 | 2;
const BODY_KEY: u8 = 2 << 3 | 2;

/// The size of what comes before a request: see [`decode_request_head`].
pub const REQUEST_HEAD_BYTES: usize = 16;

/// The largest request. It tells what a member holds of 100,000 others.
pub const MAX_REQUEST_BYTES: usize = 4 << 20;

/// The largest reply that a caller reads. A table of 100,000 members takes a fifth.
pub const MAX_REPLY_BYTES: usize = 64 << 20;

/// This bit of a reply's length says that a [`CallFailure`] follows in place of the reply.
pub const CALL_FAILURE_BIT: u32 = 1 << 31;

/// This bit of a reply's length promises that the receiver will read another request from the
/// stream, until the stream is a minute old.
pub const STAYS_OPEN_BIT: u32 = 1 << 30;

/// The optional fields of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RequestHeader {
    /// The member that asks. A caller that names itself may get a [`CallFailure`].
    pub caller: Option<Name>,
    /// The member that is asked. A caller that names it may get a [`Refusal`].
    pub callee: Option<Name>,
    /// The number of handlers that wait for this request.
    pub depth: u8,
    /// The caller of a [`Request::View`] is an inspector, not a member. It asks for details, and
    /// may get a [`Refusal`].
    pub is_inspection: bool,
    /// The inspector also asks for the history of the member with this name, or of all members if
    /// it is empty.
    pub history: Option<String>,
    /// The inspector asks for this change first, as JSON.
    pub order: Option<String>,
}

/// A request.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// What the receiver sees. The reply is a [`ViewMessage`](crate::ViewMessage).
    View,
    /// The keys that the caller lacks, by what it holds. The reply is a [`Message`], too. A member
    /// that leaves also sends its entries of shared maps this way.
    Store(Message),
    /// A call to a service that is built on the cluster. The reply is the service's.
    Call {
        /// The name of the service.
        service: String,
        /// What it is asked.
        body: Bytes,
    },
}

/// An encoded request in two parts, so that the body of a call need not be copied.
#[derive(Clone, Debug, Default)]
pub struct EncodedRequest {
    /// The head, and the fields before the body of a call.
    pub start: Bytes,
    /// The body of a call, or all after the head of another request.
    pub rest: Bytes,
}

impl EncodedRequest {
    /// The length of both parts.
    pub fn total_bytes(&self) -> usize {
        self.start.len() + self.rest.len()
    }
}

impl Request {
    /// Encodes the request to a member of `cluster`, with its head.
    pub fn encode(&self, cluster: ClusterId, header: &RequestHeader) -> Vec<u8> {
        let EncodedRequest { start, rest } = self.encode_parts(cluster, header);
        [start, rest].concat()
    }

    /// Encodes the request like [`Request::encode`], but leaves it in two parts.
    pub fn encode_parts(&self, cluster: ClusterId, header: &RequestHeader) -> EncodedRequest {
        let text = |name: &Option<Name>| name.as_ref().map_or("", Name::as_str).to_owned();
        let caller = text(&header.caller);
        let callee = text(&header.callee);
        let mut request = proto::Request { kind: None, caller, callee, depth: header.depth.into() };
        request.kind = Some(match self {
            Request::View => Kind::View(proto::ViewRequest {
                details: header.is_inspection,
                history: header.history.clone(),
                order: header.order.clone(),
            }),
            Request::Store(message) => Kind::Store(store::to_proto(message)),
            Request::Call { service, body } => {
                return encode_call(cluster, &request, service, body);
            }
        });
        let mut rest = Bytes::from(with_head(cluster, &request));
        EncodedRequest { start: rest.split_to(REQUEST_HEAD_BYTES), rest }
    }

    /// Checks and decodes a request without its head. If `bytes` is a [`Bytes`], the body of a call
    /// shares its memory.
    ///
    /// # Errors
    /// [`DecodeError`] if any part of it is invalid.
    pub fn decode(bytes: impl Buf) -> Result<(RequestHeader, Request), DecodeError> {
        let proto::Request { caller, callee, depth, kind } = proto::Request::decode(bytes)?;
        let name = |text: &str, field| {
            let name = (!text.is_empty()).then(|| Name::new(text));
            name.transpose().map_err(|_| DecodeError::invalid(field))
        };
        let inspection = match &kind {
            Some(Kind::View(view)) if view.details => Some(view),
            _ => None,
        };
        let header = RequestHeader {
            caller: name(&caller, "request.caller")?,
            callee: name(&callee, "request.callee")?,
            depth: u8::try_from(depth).unwrap_or(u8::MAX),
            is_inspection: inspection.is_some(),
            history: inspection.and_then(|view| view.history.clone()),
            order: inspection.and_then(|view| view.order.clone()),
        };
        Ok((header, from_proto(kind.ok_or(DecodeError::invalid("request.kind"))?)?))
    }
}

/// Whether a stream that begins with these bytes has a request.
pub fn is_request(first: [u8; 4]) -> bool {
    first == PREFIX
}

pub(crate) fn with_head(cluster: ClusterId, request: &proto::Request) -> Vec<u8> {
    let length = request.encoded_len();
    let mut bytes = head(cluster, length, length);
    // Cannot fail, because a `Vec` grows.
    let _ = request.encode(&mut bytes);
    bytes
}

/// Protobuf allows fields in any order, but prost would write the call before the other `fields`.
/// So this writes the keys and lengths of the call and its body, which then comes last.
fn encode_call(
    cluster: ClusterId,
    fields: &proto::Request,
    service: &str,
    body: &Bytes,
) -> EncodedRequest {
    let field_bytes = |length| 1 + length_delimiter_len(length) + length;
    let call = proto::CallRequest { service: service.to_owned(), body: Bytes::new() };
    let call_bytes = call.encoded_len() + field_bytes(body.len());
    let length = fields.encoded_len() + field_bytes(call_bytes);
    let mut start = head(cluster, length, length - body.len());
    // None of these can fail, because a `Vec` grows.
    let _ = fields.encode(&mut start);
    start.push(CALL_KEY);
    let _ = encode_length_delimiter(call_bytes, &mut start);
    let _ = call.encode(&mut start);
    start.push(BODY_KEY);
    let _ = encode_length_delimiter(body.len(), &mut start);
    EncodedRequest { start: start.into(), rest: body.clone() }
}

/// The head of a request of this length, with room for `spare_bytes` more.
fn head(cluster: ClusterId, length: usize, spare_bytes: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(REQUEST_HEAD_BYTES + spare_bytes);
    bytes.put_slice(&PREFIX);
    bytes.put_u64_le(cluster.as_u64());
    bytes.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    bytes
}

/// The cluster that a request is for, and the length of the request that follows this head.
pub fn decode_request_head(head: [u8; REQUEST_HEAD_BYTES]) -> (ClusterId, usize) {
    let mut rest = &head[PREFIX.len()..];
    let cluster = ClusterId::from_u64(rest.get_u64_le());
    (cluster, usize::try_from(rest.get_u32()).unwrap_or(usize::MAX))
}

fn from_proto(kind: Kind) -> Result<Request, DecodeError> {
    match kind {
        Kind::View(_) => Ok(Request::View),
        Kind::Will(_) | Kind::Operation(_) => Err(DecodeError::invalid("request.kind")),
        Kind::Store(message) if !message.deltas.is_empty() => {
            Err(DecodeError::invalid("request.store"))
        }
        Kind::Store(message) => Ok(Request::Store(store::from_proto(message)?)),
        Kind::Call(proto::CallRequest { service, body }) => Ok(Request::Call { service, body }),
    }
}

/// Why a member that received a call could not answer it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallFailure {
    /// The called member does not offer the requested service. The call had no effect.
    #[error("is unknown there; check its name, or try again when the member serves it")]
    UnknownService,
    /// The service panicked.
    #[error("panicked; see the output of that member")]
    Panicked,
    /// The service returned an error with this text.
    #[error("failed: {0}")]
    Failed(String),
}

/// Encodes a failure, without its length.
pub fn encode_call_failure(failure: &CallFailure) -> Vec<u8> {
    let (cause, message) = match failure {
        CallFailure::UnknownService => (Cause::UnknownService, String::new()),
        CallFailure::Panicked => (Cause::Panicked, String::new()),
        CallFailure::Failed(message) => (Cause::Failed, message.clone()),
    };
    proto::CallFailure { cause: cause.into(), message }.encode_to_vec()
}

/// Decodes a failure, without its length.
///
/// # Errors
/// [`DecodeError`] if the bytes are no such message.
pub fn decode_call_failure(bytes: &[u8]) -> Result<CallFailure, DecodeError> {
    let failure = proto::CallFailure::decode(bytes)?;
    Ok(match failure.cause() {
        Cause::UnknownService => CallFailure::UnknownService,
        Cause::Panicked => CallFailure::Panicked,
        Cause::Failed | Cause::Overloaded | Cause::OtherMember | Cause::Banned => {
            CallFailure::Failed(failure.message)
        }
    })
}

/// Why a member did not carry out a request. It is sent in the place of a [`CallFailure`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Refusal {
    /// The member has no room. The request may be sent again.
    Overloaded,
    /// The request is not for this member, whose name this is.
    OtherMember(Name),
    /// The caller's name is banned.
    Banned,
}

/// Encodes a refusal, without its length.
pub fn encode_refusal(refusal: &Refusal) -> Vec<u8> {
    let (cause, message) = match refusal {
        Refusal::Overloaded => (Cause::Overloaded, "the member is overloaded".to_owned()),
        Refusal::OtherMember(name) => (Cause::OtherMember, name.to_string()),
        Refusal::Banned => (Cause::Banned, "the caller is banned".to_owned()),
    };
    proto::CallFailure { cause: cause.into(), message }.encode_to_vec()
}

/// Decodes a refusal, without its length. `None` if it is any other failure.
pub fn decode_refusal(bytes: &[u8]) -> Option<Refusal> {
    let failure = proto::CallFailure::decode(bytes).ok()?;
    match failure.cause() {
        Cause::Overloaded => Some(Refusal::Overloaded),
        Cause::OtherMember => Name::new(&failure.message).ok().map(Refusal::OtherMember),
        Cause::Banned => Some(Refusal::Banned),
        Cause::Failed | Cause::UnknownService | Cause::Panicked => None,
    }
}
