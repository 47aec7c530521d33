//! The view of one member, on request: for people who compare what several members see.

use std::time::Duration;

use headcount_state::{MemberId, Name, Update};
use prost::Message as _;

use crate::error::DecodeError;
use crate::{proto, update, whole_millis};

/// What one member sees.
#[derive(Clone, Debug, PartialEq)]
pub struct ViewReply {
    /// The member's name.
    pub name: Name,
    /// The hash of the live members in its view.
    pub view_id: u64,
    /// Whether it is part of its cluster.
    pub joined: bool,
    /// The links to the members that it heard lately.
    pub links: Vec<LinkReport>,
    /// The records of its table.
    pub updates: Vec<Update>,
}

/// What a member measured on the link to another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkReport {
    /// The other member.
    pub member: MemberId,
    /// Time since it was last heard. Whole milliseconds on the wire.
    pub heard: Duration,
    /// Number of recent pings behind `lost`. 0: the member does not ping it.
    pub pings: u32,
    /// How many of them were not answered in time.
    pub lost: u32,
    /// Smoothed round-trip time; `None` before the first answer. Whole microseconds on the wire.
    pub latency: Option<Duration>,
    /// Mean deviation of the round-trip time. Whole microseconds on the wire.
    pub jitter: Duration,
}

/// The reply to [`Request::View`](crate::Request::View).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ViewMessage {
    /// What the member sees.
    pub reply: ViewReply,
    /// The details for an inspector. [`ViewMessage::decode`] does not check them.
    pub details: Option<String>,
}

impl ViewMessage {
    /// A reply with nothing attached.
    pub fn new(reply: ViewReply) -> ViewMessage {
        ViewMessage { reply, details: None }
    }

    /// Encodes the reply, without the length before it.
    pub fn encode(&self) -> Vec<u8> {
        let ViewReply { name, view_id, joined, links, updates } = &self.reply;
        let message = proto::ViewReply {
            name: name.to_string(),
            view_id: *view_id,
            joined: *joined,
            links: links.iter().map(link_to_proto).collect(),
            details: self.details.clone(),
            updates: updates.iter().map(update::to_proto).collect(),
        };
        message.encode_to_vec()
    }

    /// Checks and decodes a reply.
    ///
    /// # Errors
    /// [`DecodeError`] if any part of it is invalid.
    pub fn decode(bytes: &[u8]) -> Result<ViewMessage, DecodeError> {
        let proto::ViewReply { name, view_id, joined, links, details, updates } =
            proto::ViewReply::decode(bytes)?;
        let reply = ViewReply {
            name: Name::new(&name).map_err(|_| DecodeError::invalid("view_reply.name"))?,
            view_id,
            joined,
            links: links.into_iter().map(link_from_proto).collect::<Result<_, _>>()?,
            updates: update::all_from_proto(updates, None)?,
        };
        Ok(ViewMessage { reply, details })
    }
}

fn link_to_proto(link: &LinkReport) -> proto::Link {
    let LinkReport { member, heard, pings, lost, latency, jitter } = *link;
    let micros = |time: Duration| u32::try_from(time.as_micros()).unwrap_or(u32::MAX);
    proto::Link {
        member: member.as_u64(),
        heard_ms: whole_millis(heard),
        pings,
        lost,
        latency_us: latency.map(micros),
        jitter_us: micros(jitter),
    }
}

fn link_from_proto(link: proto::Link) -> Result<LinkReport, DecodeError> {
    let proto::Link { member, heard_ms, pings, lost, latency_us, jitter_us } = link;
    let micros = |us: u32| Duration::from_micros(us.into());
    if lost > pings {
        return Err(DecodeError::invalid("link.lost"));
    }
    Ok(LinkReport {
        member: MemberId::from_u64(member).ok_or(DecodeError::invalid("link.member"))?,
        heard: Duration::from_millis(heard_ms.into()),
        pings,
        lost,
        latency: latency_us.map(micros),
        jitter: micros(jitter_us),
    })
}
