//! What a node has heard of one member directly.

use std::time::Duration;

use headcount_state::{MemberId, Time};
use headcount_swim::{Engine, LinkCondition};

/// What this node knows about one member from direct contact: load, uptime and link quality.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Contact {
    /// When the member was last heard from, on this node's clock ([`crate::Node::now`]).
    pub heard: Time,
    /// The load that the member reports, in percent. `None` if this node has no load report from
    /// the member.
    pub load: Option<u8>,
    /// The member's uptime when it was last heard from, in whole seconds.
    pub uptime: Option<Duration>,
    /// Smoothed round-trip time of pings to the member. Available only if the cluster uses
    /// [`crate::config::Detector::Observers`] and this node is one of the member's observers (the
    /// peers assigned to probe that member).
    pub round_trip: Option<Duration>,
    /// Latency, jitter and loss of the link to the member. Available only if this node is one of
    /// the member's observers (the peers assigned to probe that member).
    pub link: Option<LinkCondition>,
    /// The member's suspicion level according to the phi accrual failure detector, from 0 to 100.
    /// The value is purely informational. Available only if this node is one of the member's
    /// observers (the peers assigned to probe that member).
    pub phi: Option<f32>,
    /// The member's early-warning score, from 0 (healthy) to 100. A score of 50 or more triggers
    /// [`crate::Event::Degrading`]. The score does not affect membership.
    pub warning: u8,
}

/// Collects the contacts from `engine`, sorted by id.
pub(crate) fn collect(engine: &Engine, now: Time) -> Vec<(MemberId, Contact)> {
    let contacts = engine.contacts().map(|(member, contact)| {
        let link = engine.link(member, now);
        let contact = Contact {
            heard: contact.at,
            load: contact.load,
            uptime: contact.uptime,
            round_trip: link.and_then(|link| link.condition.latency),
            link: link.map(|link| link.condition),
            phi: link.map(|link| link.phi),
            warning: contact.warning,
        };
        (member, contact)
    });
    let mut contacts: Vec<_> = contacts.collect();
    contacts.sort_unstable_by_key(|(member, _)| *member);
    contacts
}
