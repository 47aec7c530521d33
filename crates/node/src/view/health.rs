use std::time::Duration;

use headcount_heartbeat::LinkCondition;
use headcount_swim::{DEGRADING, Member, Members};
use serde::{Deserialize, Serialize};

use crate::node::Node;
use crate::problem::Problem;
use crate::stats::Condition;

/// Cluster health as one node sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HealthView {
    /// Name of the node.
    pub node: String,
    /// Whether the node is part of its cluster. If not, the other fields say nothing about the cluster.
    #[serde(default)]
    pub joined: bool,
    /// `HEALTHY`, `DEGRADED`, `CRITICAL` or `FAILED`.
    pub level: String,
    /// Fraction of the members that are present, 0 to 1.
    pub share: f64,
    /// Number of members that are alive or suspect, including the node itself.
    pub present: usize,
    /// Number of suspect members.
    pub suspect: usize,
    /// Number of failed members that have neither returned nor been forgotten.
    pub missing: usize,
    /// Why members are missing: `members_failed`, `cut_off` (network partition) or `isolated` (this
    /// node hears no other member). Null while no member is missing.
    pub cause: Option<String>,
    /// Number of recently contacted peers that hold the same view.
    pub agree: usize,
    /// Number of recently contacted peers.
    pub of: usize,
    /// Lifeguard's local health of the node: 0 is healthy, higher is worse.
    pub local_health: u8,
    /// The node's own early-warning score, from 0 (healthy) to 100.
    pub warning: u8,
    /// Names of the members with an early warning of 50 % or more.
    pub degrading: Vec<String>,
    /// What is wrong, as far as the node can tell, and what to do.
    #[serde(default)]
    pub problems: Vec<Problem>,
    /// Members that the node has recently been in direct contact with, sorted by name.
    pub contacts: Vec<ContactView>,
}

/// What a node knows directly about one member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ContactView {
    /// Name of the member.
    pub name: String,
    /// Time since the member was last heard from, in seconds.
    pub heard_s: f64,
    /// Load that the member reports, in percent. Null if it reports none.
    pub load: Option<u8>,
    /// The member's early-warning score, from 0 (healthy) to 100.
    pub warning: u8,
    /// Link quality. Null if the node has not pinged the member recently.
    pub link: Option<LinkView>,
}

/// Quality of the link to a member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LinkView {
    /// Round-trip time in milliseconds. Null before the first ack.
    pub latency_ms: Option<f64>,
    /// Jitter of the round-trip time, in milliseconds.
    pub jitter_ms: f64,
    /// Fraction of recent pings without an ack in time, 0 to 1.
    pub loss: f32,
    /// Number of pings that `loss` is measured over.
    pub samples: u32,
    /// Suspicion level of the phi accrual failure detector, 0 to 100.
    pub phi: f32,
}

impl HealthView {
    /// The health that `node` sees now.
    pub fn of(node: &Node) -> HealthView {
        let (health, members) = (node.health(), node.members());
        let Condition { local_health, warning, ready, .. } = node.condition();
        let contacts = ContactView::all(node, &members);
        let degrading = contacts.iter().filter(|contact| contact.warning >= DEGRADING);
        let degrading = degrading.map(|contact| contact.name.clone()).collect();
        let agreement = members.agreement();
        HealthView {
            node: node.name().to_owned(),
            joined: ready,
            level: health.level.to_string(),
            share: health.share(),
            present: health.present,
            suspect: health.suspect,
            missing: health.missing,
            cause: health.cause.map(|cause| cause.as_str().to_owned()),
            agree: agreement.agree,
            of: agreement.heard,
            local_health,
            warning,
            degrading,
            problems: node.problems(),
            contacts,
        }
    }
}

impl LinkView {
    pub(super) fn new(condition: LinkCondition, phi: f32) -> LinkView {
        let LinkCondition { latency, jitter, loss, samples } = condition;
        LinkView {
            latency_ms: latency.map(milliseconds),
            jitter_ms: milliseconds(jitter),
            loss,
            samples,
            phi,
        }
    }
}

/// With three decimals, so that documents have no more digits than the clock.
fn milliseconds(time: Duration) -> f64 {
    time.as_micros() as f64 / 1_000.0
}

impl ContactView {
    /// Contact data for each live member that `node` has recently heard from.
    pub fn all(node: &Node, members: &Members) -> Vec<ContactView> {
        let (now, contacts) = (node.now(), node.contacts());
        let of = |member: &Member| {
            let contact = contacts.get(member.id())?;
            Some(ContactView {
                name: member.name().to_string(),
                heard_s: now.since(contact.heard).as_secs_f64(),
                load: contact.load,
                warning: contact.warning,
                link: contact.link.map(|link| LinkView::new(link, contact.phi.unwrap_or_default())),
            })
        };
        members.live().filter_map(of).collect()
    }
}
