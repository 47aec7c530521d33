//! Serializable snapshots of a node's state. The `headcount` binary uses these types for its JSON
//! output and HTTP API. Field names end in their unit, such as `_ms`. Later releases may add
//! fields, but never remove any.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let node = headcount::Node::builder("doc").name("a").bind("127.0.0.1:0").start().await?;
//! let text = serde_json::to_string(&headcount::view::View::of(&node))?;
//! assert!(text.contains(r#""status":"alive""#));
//! # Ok(())
//! # }
//! ```

mod condition;
pub(crate) mod details;
mod doubt;
mod health;
pub(crate) mod history;
mod keys;
pub(crate) mod orders;
mod quorum;
mod remote;
mod report;
pub(crate) mod versions;
mod vitals;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use headcount_state::{Evidence, MemberId, Name, Time};
use headcount_swim::{Census, Event, Member, Members};
use serde::{Deserialize, Deserializer, Serialize};

use crate::base::listing::Listing;
use crate::base::release;
use crate::base::text::spare;
use crate::diagnosis::Problem;
use crate::diagnosis::cluster::is_cut_off;
use crate::handle::Node;
use crate::published::reading::Reading;
pub use crate::published::voters::VotersView;
pub use condition::ConditionView;
pub use doubt::DoubtView;
pub use health::{ContactView, HealthView, LinkView};
pub use keys::{KeyView, KeysView};
pub use quorum::QuorumView;
pub use remote::RemoteDocument;
pub use report::{ClusterReport, EventView, Figures, MemberReport, OutageView, ReportView};
pub use versions::{AttributesVersionView, MemberVersion};
pub use vitals::VitalsView;

/// A node's status: the cluster's membership as the node sees it, and where the node stands.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct View {
    /// Name of the node that produced this snapshot.
    pub node: String,
    /// Name of the cluster. Empty if unknown.
    #[serde(default)]
    pub cluster: String,
    /// Whether the node is part of its cluster. If not, `problems` says why, and the other fields
    /// may be out of date.
    #[serde(default)]
    pub joined: bool,
    /// A hash of the list of live members, as 16 hexadecimal digits. Nodes that see the same
    /// members have the same hash.
    pub view_id: String,
    /// Number of peers that have the same view as this node. Counts only peers that this node has
    /// recently heard from.
    pub agree: usize,
    /// Number of peers that this node has recently heard from. If 4 of 5 such peers see the same
    /// live members as this node, the field `agree` is 4, and this field is 5.
    pub of: usize,
    /// The length of the comparison window, in seconds. This node compares member lists only with
    /// peers that it has heard from within this window. The result is in the fields `View::agree`
    /// and `View::of`.
    pub window_s: f64,
    /// Number of members that are alive or suspect.
    pub live: usize,
    /// Number of members that failed and have not returned. They may be alive behind a network
    /// partition, with a different view.
    pub failed_lately: usize,
    /// Estimates what fraction of the members have a different member list than this node. The
    /// value is an upper bound with 95 % confidence. Recently heard peers serve as the sample. Null
    /// if the sample is empty, or if any sampled peer has a different list.
    pub differing_at_most: Option<f64>,
    /// The result of a census, which asks every live member for its view. Absent unless a census
    /// was requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub census: Option<CensusView>,
    /// All members, sorted by name. Failed members stay in the list until the cluster forgets them.
    pub members: Vec<MemberView>,
    /// Members that this node has recently been in direct contact with, sorted by name.
    #[serde(default)]
    pub contacts: Vec<ContactView>,
    /// The problems that the node has detected, with suggested remedies.
    #[serde(default)]
    pub problems: Vec<Problem>,
    /// What is no problem now, but will make a later operation fail. Absent if empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<Problem>,
    /// What may make this view incomplete or out of date. Absent in a view that was built from a
    /// member list alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<ConditionView>,
    /// Absent unless the node may not know its cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doubt: Option<DoubtView>,
    /// The load and uptime of the members that have reported them to this node, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub vitals: BTreeMap<String, VitalsView>,
    /// The peers of the state file, or of the latest silence, that are not live. Each name has its
    /// reason. Absent if empty.
    ///
    /// - `silent`: expected, and was live in this process.
    /// - `saved`: expected, and known only from the state file.
    /// - `refused`: not expected, but not proven dead in this process.
    /// - `dead`: proven dead.
    /// - `removed`: has left, or is evicted or forgotten.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub absent_peers: BTreeMap<String, String>,
    /// The release that the node runs, such as `0.2.0`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    /// Absent unless the node has voters or an expected size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voters: Option<VotersView>,
}

/// The result of a census. In a census, this node compares member lists with every live member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CensusView {
    /// Number of members that have the same membership view as this node. The count includes this
    /// node.
    pub agree: usize,
    /// Number of members whose view differs from this node's view.
    pub differ: usize,
    /// How many different member lists the census found, not counting this node's own list.
    pub other_views: usize,
    /// Number of members that did not answer this node's request for their membership view.
    pub silent: usize,
    /// Names of up to 16 members that have a different member list than this node.
    pub differing: Vec<String>,
    /// Names of up to 16 members that did not answer this node's request for their membership view.
    pub unheard: Vec<String>,
}

impl CensusView {
    /// Converts a census into its serializable form. Member names are looked up in `members`.
    pub fn new(census: &Census, members: &Members) -> CensusView {
        let names = Names::of(members.iter());
        let name = |id: &MemberId| names.name(*id);
        CensusView {
            agree: census.agree,
            differ: census.differ,
            other_views: census.other_views,
            silent: census.silent,
            differing: census.differing.iter().map(name).collect(),
            unheard: census.unheard.iter().map(name).collect(),
        }
    }
}

/// One member's status and attributes, in serializable form.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberView {
    /// Name of the member.
    #[serde(deserialize_with = "spared_name")]
    pub name: String,
    /// The member's address, for datagrams and streams.
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub address: SocketAddr,
    /// `alive`, `suspect`, `failed` or `left`.
    pub status: String,
    /// How long the member has had this status, in seconds.
    #[serde(default)]
    pub since_s: f64,
    /// Whether the member's application is ready for work: `starting`, `serving`, `draining` or
    /// `not_serving`.
    pub serving: String,
    /// The member's failure zone. Empty if it has none.
    pub zone: String,
    /// The member's generation, which increases when the member restarts or rejoins after a
    /// failure.
    pub generation: u64,
    /// The SWIM incarnation number: how many suspicions the member has refuted in its current
    /// `generation`. A new generation begins when the member restarts or rejoins after a failure.
    pub incarnation: u32,
    /// The member's tags.
    pub tags: BTreeMap<String, String>,
    /// Why the member was suspected or declared failed. Null if the member's status is neither
    /// `suspect` nor `failed`.
    #[serde(default)]
    pub accusation: Option<AccusationView>,
    /// Whether the member has just returned after a failure or repeated crashes. If true, do not
    /// give the member work yet.
    #[serde(default)]
    pub recovering: bool,
    /// True if this node cannot reach the member, although the member has not been declared failed.
    #[serde(default)]
    pub unreachable: bool,
    /// Whether UDP is failing between this node and the member. If true, they communicate only over
    /// TCP.
    #[serde(default)]
    pub datagrams_lost: bool,
    /// Names of the peers that report this member as unreachable.
    #[serde(default)]
    pub unreachable_from: Vec<String>,
    /// The IP address of another process that is trying to use this member's name. Present only
    /// during such a name conflict.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = Option<String>))]
    pub namesake: Option<IpAddr>,
    /// Recent suspicions and failures of the member and how they ended, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<ClaimView>,
}

/// A status change in a member's failure history, such as a suspicion, a failure or a refutation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClaimView {
    /// How long ago the member's status changed, in seconds.
    pub ago_s: f64,
    /// The new status: `suspect`, `failed` or `alive`. The value `alive` means that the member
    /// refuted a suspicion or returned after a failure.
    pub status: String,
    /// The generation number that the member had when its status changed. The generation increases
    /// each time the member restarts, and each time it rejoins after a failure.
    pub generation: u64,
    /// The member's SWIM incarnation number when its status changed.
    pub incarnation: u32,
    /// Why the member was suspected or declared failed. Null unless the `status` field is `suspect`
    /// or `failed`.
    pub accusation: Option<AccusationView>,
}

/// Why a member was suspected or declared failed, and by whom.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AccusationView {
    /// The name of the accuser: the member that raised the suspicion or declared the failure. If
    /// this node knows only the accuser's id, the field holds the id. Null if this node knows
    /// neither the name nor the id.
    pub by: Option<String>,
    /// Why the member was suspected or declared failed: `silent` (no answer), `refused` (port
    /// closed) or `link` (packet loss). Null if unknown.
    pub reason: Option<String>,
    /// Time from the member's last ack until the member was suspected or declared failed, in
    /// seconds. Null if unknown.
    pub last_ack_s: Option<f64>,
    /// Names of up to four members that confirmed the suspicion or failure. If a name is unknown,
    /// the start of the member's id appears instead.
    pub confirmed_by: Vec<String>,
}

impl View {
    /// The cluster's membership as `node` currently sees it.
    pub fn of(node: &Node) -> View {
        let reading = node.shared().read();
        View::read(node, &reading, &reading.listing(), |_| true)
    }

    /// The field `condition`. If it is absent, no flag is set.
    pub fn condition(&self) -> ConditionView {
        self.condition.unwrap_or_default()
    }

    /// The view without the members that failed longer ago and have no record any more, and without
    /// their problems.
    pub(crate) fn recent(node: &Node, failed_within: Duration) -> View {
        let reading = node.shared().read();
        View::read(node, &reading, &reading.recent_listing(failed_within), |_| true)
    }

    /// As [`View::recent`], but the members come separately, and each is made when it is read.
    pub(crate) fn with_lazy_members(
        node: &Node,
        failed_within: Duration,
    ) -> (View, Box<dyn Iterator<Item = MemberView> + Send>) {
        let reading = node.shared().read();
        let (listing, now) = (reading.recent_listing(failed_within), reading.now());
        let view = View::read(node, &reading, &listing, |_| false);
        let mut names = Vec::from_iter(listing.iter().map(|member| member.name().clone()));
        names.sort_unstable_by(|one, other| one.as_str().cmp(other.as_str()));
        let members = names.into_iter().filter_map(move |name| {
            Some(MemberView::new(listing.get(name.as_str())?, &Names::listed(&listing), now))
        });
        (view, Box::new(members))
    }

    /// The status of `node` in one reading, with only some members of the listing.
    fn read(
        node: &Node,
        reading: &Reading<'_>,
        listing: &Listing,
        is_listed: fn(&Member) -> bool,
    ) -> View {
        let (report, presence, joined) = (&reading.report, &reading.presence, reading.is_ready());
        let condition = reading.condition();
        View {
            cluster: node.cluster().to_owned(),
            joined,
            contacts: ContactView::read(reading, &listing.recorded),
            problems: node.problems_of(reading, condition, listing),
            notes: node.shared().problems.notes(),
            condition: Some(ConditionView {
                stalled: condition.stalled,
                isolated: condition.isolated,
                not_reached: condition.not_reached,
                cut_off: joined && is_cut_off(&report.health, report.lost_together),
                old_peers_silent: !presence.has_met_peer() && !presence.missed_peers().is_empty(),
            }),
            doubt: DoubtView::of(reading),
            vitals: VitalsView::all(node.name(), reading),
            absent_peers: presence.absent_peers(&reading.members),
            release: Some(release::CURRENT.to_owned()),
            voters: Some(node.configured_voters()).filter(|it| *it != VotersView::default()),
            ..View::with_members(node.name(), listing, is_listed, reading.now())
        }
    }

    /// Builds a view using only a snapshot of the member list. The argument `node` is the name of
    /// the node that took the snapshot, and the argument `now` is the current time on that node's
    /// clock.
    pub fn new(node: &str, members: &Members, now: Time) -> View {
        View::with_members(node, &Listing::new(members.clone(), Arc::default()), |_| true, now)
    }

    fn with_members(
        node: &str,
        listing: &Listing,
        is_listed: fn(&Member) -> bool,
        now: Time,
    ) -> View {
        let agreement = listing.recorded.agreement();
        let names = Names::listed(listing);
        let listed = listing.iter().filter(|member| is_listed(member));
        let mut members: Vec<_> =
            listed.map(|member| MemberView::new(member, &names, now)).collect();
        members.sort_by(|one, other| one.name.cmp(&other.name));
        View {
            node: node.to_owned(),
            joined: true,
            view_id: show_id(listing.recorded.view_id()),
            agree: agreement.agree,
            of: agreement.heard,
            window_s: agreement.window.as_secs_f64(),
            live: listing.recorded.live_len(),
            failed_lately: agreement.failed,
            differing_at_most: agreement.differing_at_most(),
            members,
            ..View::default()
        }
    }
}

/// A client's messages must name the members that its agent lists.
fn spared_name<'de, D: Deserializer<'de>>(input: D) -> Result<String, D::Error> {
    String::deserialize(input).inspect(|name| spare(name))
}

impl MemberView {
    /// Returns the named member as `node` currently sees it, or `None` if the member is unknown.
    pub fn of(node: &Node, name: &str) -> Option<MemberView> {
        let listing = node.listing();
        let member = listing.get(name)?;
        Some(MemberView::new(member, &Names::listed(&listing), node.now()))
    }

    /// For each event, returns the affected member's state at the time of the event. Skips events
    /// that do not concern a member.
    pub fn of_events(node: &Node, events: &[Event]) -> Vec<MemberView> {
        let listing = node.listing();
        let now = node.now();
        let names = Names::listed(&listing);
        let about = events.iter().filter_map(Event::member);
        about.map(|member| MemberView::new(member, &names, now)).collect()
    }

    /// Returns labels to display next to the member's status, such as `unreachable`, `recovering`
    /// or `name conflict`.
    pub fn conditions(&self) -> Vec<&'static str> {
        [
            (self.recovering, "recovering"),
            (self.unreachable, "unreachable"),
            (self.datagrams_lost, "no datagrams"),
            (!self.unreachable && !self.unreachable_from.is_empty(), "partially reachable"),
            (self.namesake.is_some(), "name conflict"),
        ]
        .into_iter()
        .filter_map(|(applies, condition)| applies.then_some(condition))
        .collect()
    }

    /// The members of a reply, whose times refer to the clock of `now`.
    pub(super) fn all(records: &[Member], now: Time) -> Vec<MemberView> {
        let names = Names::of(records.iter());
        records.iter().map(|member| MemberView::new(member, &names, now)).collect()
    }

    fn new(member: &Member, names: &Names<'_>, now: Time) -> MemberView {
        spare(member.name().as_str());
        let history = member.accusations().iter().map(|claim| ClaimView {
            ago_s: now.since(claim.at).as_secs_f64(),
            status: claim.status.as_str().to_owned(),
            generation: claim.generation,
            incarnation: claim.incarnation,
            accusation: AccusationView::new(claim.accuser, claim.evidence.as_ref(), names),
        });
        let unreachable_from = member.unreachable_from().iter();
        MemberView {
            name: member.name().to_string(),
            address: member.address(),
            status: member.status().as_str().to_owned(),
            since_s: now.since(member.since()).as_secs_f64(),
            serving: member.serving().as_str().to_owned(),
            zone: member.zone().to_owned(),
            generation: member.life().generation,
            incarnation: member.incarnation(),
            tags: member.tags().clone(),
            accusation: AccusationView::new(member.accuser(), member.evidence(), names),
            recovering: member.is_recovering(),
            unreachable: member.is_unreachable(),
            datagrams_lost: member.has_lost_datagrams(),
            unreachable_from: unreachable_from.map(|id| names.name(*id)).collect(),
            namesake: member.namesake(),
            history: history.collect(),
        }
    }
}

/// Member names by id.
enum Names<'a> {
    Indexed(BTreeMap<MemberId, &'a Name>),
    Listed(&'a Listing),
}

impl<'a> Names<'a> {
    fn of(members: impl Iterator<Item = &'a Member>) -> Names<'a> {
        Names::Indexed(BTreeMap::from_iter(members.map(|member| (member.id(), member.name()))))
    }

    fn listed(listing: &'a Listing) -> Names<'a> {
        Names::Listed(listing)
    }

    /// The name of a member with an id in this range.
    fn find(&self, from: MemberId, to: MemberId) -> Option<&'a Name> {
        match self {
            Names::Indexed(names) => names.range(from..=to).next().map(|(_, name)| *name),
            Names::Listed(listing) => listing.name_in(from..=to),
        }
    }

    /// The member's name, or its id if the name is unknown.
    fn name(&self, id: MemberId) -> String {
        self.find(id, id).map_or_else(|| id.to_string(), ToString::to_string)
    }

    /// The name of the member whose id starts with these 32 bits, or the bits if it is unknown.
    fn by_prefix(&self, prefix: u32) -> String {
        let bits = u64::from(prefix) << u32::BITS;
        let from = MemberId::from_u64(bits.max(1));
        let to = MemberId::from_u64(bits | u64::from(u32::MAX));
        let known = from.zip(to).and_then(|(from, to)| self.find(from, to));
        known.map_or_else(|| format!("{prefix:08x}.."), ToString::to_string)
    }
}

impl AccusationView {
    fn new(
        by: Option<MemberId>,
        evidence: Option<&Evidence>,
        names: &Names<'_>,
    ) -> Option<AccusationView> {
        if by.is_none() && evidence.is_none() {
            return None;
        }
        let witness = |prefix: &u32| names.by_prefix(*prefix);
        Some(AccusationView {
            by: by.map(|by| names.name(by)),
            reason: evidence.map(|evidence| evidence.reason.to_string()),
            last_ack_s: evidence.map(|evidence| evidence.last_ack_age.as_secs_f64()),
            confirmed_by: evidence
                .map(|evidence| evidence.witnesses.prefixes().iter().map(witness).collect())
                .unwrap_or_default(),
        })
    }
}

/// Formats a view id (the hash of a node's list of live members) as 16 hexadecimal digits. JSON
/// output uses this string because a 64-bit number would lose precision in programs that parse
/// numbers as floats.
pub fn show_id(view_id: u64) -> String {
    format!("{view_id:016x}")
}
