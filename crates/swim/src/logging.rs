//! The engine's log. It opens no span, which would hide the node's name in JSON. No line may
//! contain a key, a will or a stored value, so messages appear only by their kind.
//!
//! This module must not be named `log`: with its feature `log`, tracing's macros import the crate
//! of that name.
//!
//! # Following a failure
//!
//! The filter `info,headcount::detector=debug` shows why a member was declared failed. In this
//! shortened log of n2, the member n4 freezes and returns:
//!
//! ```text
//! a probe got no ack member=n4
//! asked peers about a silent member member=n4 peers=n1,n3
//! a peer has answered about a silent member member=n4 peer=n1 finding=Confirm refused=false
//! suspects a member member=n4 status=suspect accuser=n2 reason=silent witnesses=3
//! declares a member failed member=n4 status=failed accuser=n2 reason=silent witnesses=1
//! a member has refuted an accusation member=n4 version=alive(1798785408518.6766/1)
//! ```
//!
//! `Confirm` means that the peer that was asked gets no ack from n4 either. `Vouch` means that the
//! peer does get an ack, so only the link from n2 is bad. The version in the last line consists of
//! the status, the generation, the id of the process and the incarnation.
//!
//! At the level `trace`, `headcount::merge` shows each adopted update and each refutation, with
//! both versions and the sender. `headcount::messages` shows the kind and the peer of each message.

use std::net::SocketAddr;

use headcount_state::{MemberId, Table, Update, Version};
use headcount_wire::{Body, Frame};
use tracing::level_filters::LevelFilter;

/// The target of the failure detector's decisions, at the level `debug`.
pub(crate) const DETECTOR: &str = "headcount::detector";

/// The target of adopted updates, at the level `trace`.
const MERGE: &str = "headcount::merge";

/// The target of datagrams and stream frames, at the level `trace`.
const MESSAGES: &str = "headcount::messages";

/// The names of members, separated by commas. An unknown member appears by its id.
pub(crate) fn names(table: &Table, ids: impl IntoIterator<Item = MemberId>) -> String {
    let name =
        |id| table.get(id).map_or_else(|| id.to_string(), |it| it.attributes.name.to_string());
    Vec::from_iter(ids.into_iter().map(name)).join(",")
}

pub(crate) fn name(table: &Table, id: MemberId) -> String {
    names(table, [id])
}

/// A verdict or a suspicion that this node has reached, or has verified.
pub(crate) fn verdict(table: &Table, update: &Update) {
    tracing::debug!(
        target: DETECTOR,
        member = %name(table, update.claim.id),
        status = %update.claim.status(),
        accuser = update.accuser.map(|id| display(name(table, id))),
        reason = update.evidence.map(|it| display(it.reason)),
        witnesses = update.evidence.map(|it| it.witnesses.len()),
        "{}",
        if update.claim.is_live() { "suspects a member" } else { "declares a member failed" }
    );
}

/// The version of a member's claim, and the counter of its attributes.
pub(crate) type Versions = Option<(Version, u32)>;

/// The versions of a member before a merge, if adopted updates may be logged.
#[inline]
pub(crate) fn before_merge(table: &Table, id: MemberId) -> Option<Versions> {
    (LevelFilter::current() == LevelFilter::TRACE).then(|| versions(table, id))
}

/// Logs the record of a member if a merge has changed it.
#[inline]
pub(crate) fn after_merge(table: &Table, id: MemberId, before: Option<Versions>, sender: MemberId) {
    if let Some(old) = before {
        adopted(table, id, old, sender);
    }
}

#[cold]
fn adopted(table: &Table, id: MemberId, old: Versions, sender: MemberId) {
    let Some((new, new_attributes)) = versions(table, id).filter(|new| Some(*new) != old) else {
        return;
    };
    // A node answers a claim about itself with a newer version.
    let what = if id == table.own_id() { "changed its own record" } else { "adopted an update" };
    tracing::trace!(
        target: MERGE,
        member = %name(table, id),
        old = old.map(|(version, _)| display(version)),
        %new,
        old_attributes = old.map(|(_, counter)| counter),
        new_attributes,
        sender = %name(table, sender),
        "{what}"
    );
}

fn versions(table: &Table, id: MemberId) -> Versions {
    table.get(id).map(|record| (record.claim.version, record.attributes.version.counter))
}

#[inline]
pub(crate) fn datagram_sent(
    table: &Table,
    body: &Body,
    peer: Option<MemberId>,
    address: SocketAddr,
    bytes: usize,
) {
    tracing::trace!(
        target: MESSAGES,
        kind = %kind(body),
        peer = peer.map(|id| display(name(table, id))),
        %address,
        bytes,
        "sent a datagram"
    );
}

#[inline]
pub(crate) fn datagram_received(
    table: &Table,
    body: &Body,
    peer: MemberId,
    address: SocketAddr,
    updates: usize,
) {
    tracing::trace!(target: MESSAGES, kind = %kind(body), peer = %name(table, peer), %address, updates, "received a datagram");
}

pub(crate) fn frame_sent(frame: &Frame, address: Option<SocketAddr>) {
    tracing::trace!(target: MESSAGES, kind = %frame_kind(frame), address = address.map(display), "sent a stream frame");
}

pub(crate) fn frame_received(table: &Table, frame: &Frame, peer: MemberId, address: SocketAddr) {
    tracing::trace!(target: MESSAGES, kind = %frame_kind(frame), peer = %name(table, peer), %address, "received a stream frame");
}

fn kind(body: &Body) -> &'static str {
    match body {
        Body::Ping { .. } => "ping",
        Body::Ack { .. } => "ack",
        Body::PingReq { .. } => "ping_req",
        Body::Nack { .. } => "nack",
        Body::Compare => "compare",
        Body::Gossip { table: None } => "gossip",
        Body::Gossip { table: Some(_) } => "table",
        Body::Sketch(_) => "sketch",
        Body::More { .. } => "more",
        Body::Wants { .. } => "wants",
        Body::Query { .. } => "query",
        Body::Opinion { .. } => "opinion",
        Body::Store(_) => "store",
    }
}

fn frame_kind(frame: &Frame) -> &'static str {
    match frame {
        Frame::Hello(_) => "hello",
        Frame::Refuse(_) => "refuse",
        Frame::Chunk { .. } => "chunk",
        Frame::Ping { .. } => "ping",
        Frame::Ack { .. } => "ack",
    }
}
