//! What another member sees: [`Node::view_of`](crate::Node::view_of).

use std::sync::Arc;
use std::time::Duration;

use headcount_heartbeat::LinkCondition;
use headcount_state::{MemberId, Name, Time};
use headcount_swim::Member;
use headcount_wire::{LinkReport, ViewMessage, ViewReply};
use serde::{Deserialize, Serialize};

use crate::base::release;
use crate::base::text::escape_controls;
use crate::published::Shared;
use crate::published::contact::Contact;
use crate::published::reading::Reading;
use crate::published::voters::VotersView;

/// Another member's view of the cluster, from [`Node::view_of`](crate::Node::view_of).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RemoteView {
    /// Name of the remote member that supplied this view.
    pub name: Name,
    /// A hash of the remote member's list of live members. If the hash equals this node's
    /// [`Members::view_id`](crate::Members::view_id), both nodes see the same live members.
    pub view_id: u64,
    /// Whether the remote member has joined its cluster.
    pub joined: bool,
    /// All members that the remote member knows, including failed members, sorted by name. State
    /// that is local to the remote member, such as [`Member::is_recovering`], is not included.
    pub members: Vec<Member>,
    /// The state of the network links between the remote member and its peers. A peer is listed
    /// only if the remote member has heard from it recently.
    pub links: Vec<RemoteLink>,
    /// The Headcount release that the remote member runs, such as `0.2.0`. `None` if its reply does
    /// not say.
    pub release: Option<String>,
    /// The remote member's voters or expected size. `None` if its reply does not say.
    pub voters: Option<VotersView>,
}

/// The part of the details in a reply that members get, too.
#[derive(Deserialize, Serialize)]
struct MemberDetails {
    release: String,
    #[serde(default)]
    voters: Option<VotersView>,
}

/// A network link from a remote member to one of its peers, as reported in that member's
/// [`RemoteView`].
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct RemoteLink {
    /// The id of the peer. The link connects this peer to the remote member that supplied the view.
    pub member: MemberId,
    /// Time since the queried member last heard from its peer at the other end of this link.
    pub heard: Duration,
    /// Quality of the link from the remote member to its peer. `None` if the remote member does not
    /// ping that peer.
    pub condition: Option<LinkCondition>,
}

/// What this node sees.
pub(crate) fn reply(name: &Name, reading: &Reading<'_>) -> ViewReply {
    let (now, listing) = (reading.now(), reading.listing());
    let link = |(member, contact): &(MemberId, Contact)| {
        let link = contact.link.unwrap_or_default();
        LinkReport {
            member: *member,
            heard: now.since(contact.heard),
            pings: link.samples,
            lost: (link.loss * link.samples as f32).round() as u32,
            latency: link.latency,
            jitter: link.jitter,
        }
    };
    ViewReply {
        name: name.clone(),
        view_id: listing.recorded.view_id(),
        joined: reading.is_ready(),
        links: reading.samples.contacts.iter().map(link).collect(),
        updates: listing.iter().map(|member| member.update(now)).collect(),
    }
}

/// The encoded reply to another member.
pub(crate) fn encoded_reply(name: &Name, shared: &Shared, voters: VotersView) -> Vec<u8> {
    let mut message = ViewMessage::new(reply(name, &shared.read()));
    let details = MemberDetails { release: release::CURRENT.to_owned(), voters: Some(voters) };
    message.details = serde_json::to_string(&details).ok();
    message.encode()
}

impl RemoteView {
    /// Converts a reply that arrived at `now`.
    pub(crate) fn new(reply: ViewReply, details: Option<&str>, now: Time) -> RemoteView {
        let ViewReply { name, view_id, joined, links, updates } = reply;
        let mut members: Vec<Member> =
            updates.iter().filter_map(|update| Member::reported(update, now)).collect();
        members.sort_by(|a, b| a.name().cmp(b.name()));
        let link = |link: LinkReport| RemoteLink {
            member: link.member,
            heard: link.heard,
            condition: (link.pings > 0).then(|| LinkCondition {
                latency: link.latency,
                jitter: link.jitter,
                loss: link.lost as f32 / link.pings as f32,
                samples: link.pings,
            }),
        };
        let details = details.and_then(|text| serde_json::from_str::<MemberDetails>(text).ok());
        let release = details.as_ref().map(|details| escape_controls(&details.release));
        let voters = details.and_then(|details| details.voters);
        let links = links.into_iter().map(link).collect();
        RemoteView { name, view_id, joined, members, links, release, voters }
    }

    /// The view of this node itself.
    pub(crate) fn own(name: &Name, shared: &Arc<Shared>, voters: VotersView) -> RemoteView {
        let view = RemoteView::new(reply(name, &shared.read()), None, shared.now());
        RemoteView { release: Some(release::CURRENT.to_owned()), voters: Some(voters), ..view }
    }
}
