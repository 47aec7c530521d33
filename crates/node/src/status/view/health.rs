use std::time::Duration;

use headcount_heartbeat::LinkCondition;
use headcount_swim::{DEGRADING, Member, Members};
use serde::{Deserialize, Serialize};

use crate::diagnosis::Problem;
use crate::handle::Node;
use crate::published::reading::Reading;
use crate::published::state::DriverReport;
use crate::status::view::View;

/// Cluster health as one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HealthView {
    /// Name of the node that produced this snapshot.
    pub node: String,
    /// Whether the node has joined its cluster. If false, the other fields do not reflect the
    /// cluster's health.
    #[serde(default)]
    pub joined: bool,
    /// The cluster's health level, based on the fraction of members that are up: `HEALTHY`,
    /// `DEGRADED`, `CRITICAL` or `FAILED`. Failed members that are replaced do not count;
    /// `replaced_by` in `problems` names them.
    pub level: String,
    /// Live members as a fraction of live plus failed members, 0 to 1:
    /// `present / (present + missing)`.
    pub share: f64,
    /// Number of members that are alive or suspect, including the node itself.
    pub present: usize,
    /// Number of suspect members.
    pub suspect: usize,
    /// Number of failed members. A failed member counts until it returns or the cluster forgets it.
    pub missing: usize,
    /// The likely reason why some members are down: `members_failed`, `cut_off` (network partition)
    /// or `isolated` (this node receives nothing from any member). Null if no member is down.
    pub cause: Option<String>,
    /// Number of peers that have the same view as this node. Counts only peers that this node has
    /// recently heard from.
    pub agree: usize,
    /// Number of peers whose member lists this node has compared with its own, using their recent
    /// heartbeats. The `agree` field says how many of these lists match.
    pub of: usize,
    /// The node's local health score (Lifeguard): 0 is healthy, higher is worse.
    pub local_health: u8,
    /// The node's own early-warning score, from 0 (healthy) to 100 (worst). Poor links, late timers
    /// and high load raise the score.
    pub warning: u8,
    /// Names of the members whose health is degrading: their early-warning score is at least 50, on
    /// a scale from 0 (healthy) to 100 (worst).
    pub degrading: Vec<String>,
    /// The problems that the node has detected, with suggested remedies.
    #[serde(default)]
    pub problems: Vec<Problem>,
    /// Members that the node has recently been in direct contact with, sorted by name.
    pub contacts: Vec<ContactView>,
    /// The current time between two probes, in seconds.
    #[serde(default)]
    pub period_s: Option<f64>,
    /// The groups of leaders that need an operator, a sentence each. Only an agent has any.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The same warnings as data, in the same order. Absent if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Problem>,
    /// What will make a later operation fail, or may be a mistake in an agent's configuration file:
    /// a sentence each. Absent if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// The members from the state file that are not live, and whose addresses serve as seeds. Absent
    /// if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remembered_peers: Vec<String>,
}

/// What a node has learned about one member from direct contact: load, link quality and
/// early-warning score (a measure of degrading health).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ContactView {
    /// Name of the member.
    pub name: String,
    /// Time since the member was last heard from, in seconds.
    pub heard_s: f64,
    /// Load that the member reports, in percent. Null if the node has no load report from the
    /// member.
    pub load: Option<u8>,
    /// The member's early-warning score, which measures degrading health from 0 (healthy) to 100
    /// (worst).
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
    /// Fraction of recent pings that were not acknowledged in time, 0 to 1.
    pub loss: f32,
    /// Number of recent pings used to calculate the `loss` field.
    pub samples: u32,
    /// Suspicion level of the phi accrual failure detector, 0 to 100.
    pub phi: f32,
}

impl HealthView {
    /// Returns the cluster's current health, as seen by `node`.
    pub fn of(node: &Node) -> HealthView {
        let reading = node.shared().read();
        let view = View::read(node, &reading, &reading.listing(), |_| false);
        let remembered_peers = reading.presence.remembered_peers(&reading.members);
        let health = HealthView::new(&view, &reading);
        HealthView { problems: view.problems, contacts: view.contacts, remembered_peers, ..health }
    }

    /// The health beside a view of the same reading, without the lists that the view has.
    pub(super) fn new(view: &View, reading: &Reading<'_>) -> HealthView {
        let DriverReport { health, local_health, warning, period, .. } = reading.report;
        let degrading = view.contacts.iter().filter(|contact| contact.warning >= DEGRADING);
        HealthView {
            node: view.node.clone(),
            joined: view.joined,
            level: health.level.to_string(),
            share: health.share(),
            present: health.present,
            suspect: health.suspect,
            missing: health.missing,
            cause: health.cause.map(|cause| cause.as_str().to_owned()),
            agree: view.agree,
            of: view.of,
            local_health,
            warning,
            degrading: degrading.map(|contact| contact.name.clone()).collect(),
            period_s: Some(period.as_secs_f64()),
            notes: view.notes.iter().map(|note| note.text.clone()).collect(),
            ..HealthView::default()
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
    /// Returns the load, health and link quality of each live member that `node` has recently heard
    /// from.
    pub fn all(node: &Node, members: &Members) -> Vec<ContactView> {
        ContactView::read(&node.shared().read(), members)
    }

    pub(super) fn read(reading: &Reading<'_>, members: &Members) -> Vec<ContactView> {
        let now = reading.now();
        let of = |member: &Member| {
            let contact = reading.samples.contact(member.id())?;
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
