//! A member as users see it: its record, together with what this node observed itself.

mod accusation;
mod list;
mod snapshot;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use headcount_state::{
    Attributes, Claim, Evidence, KeyIds, Life, MemberId, Name, Record, Serving, Status, Tags, Time,
    Update, Version,
};

pub use accusation::Accusation;
pub use snapshot::Members;

/// How long log, history and health level wait for a member that is
/// [proven dead](Member::is_proven_dead). If it restarts meanwhile, they show only the restart.
pub const RESTART_GRACE: Duration = Duration::from_secs(1);

/// The tag of an HTTP session, which holds the name of its agent.
pub const SESSION_TAG: &str = "session";

/// A member sets this tag just before it leaves in order to restart.
#[doc(hidden)]
pub const RESTART_TAG: &str = "headcount.restart";

/// The name of the agent, if the member carries the tag of an HTTP session.
pub(crate) fn agent_of(member: &Attributes) -> Option<&str> {
    member.tags.get(SESSION_TAG).map(String::as_str).filter(|agent| *agent != member.name.as_str())
}

/// A member as one node sees it. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    id: MemberId,
    status: Status,
    life: Life,
    incarnation: u32,
    since: Time,
    accuser: Option<MemberId>,
    evidence: Option<Evidence>,
    attributes: Arc<Attributes>,
    observed: Observed,
}

/// What this node knows of a member besides its record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Observed {
    /// A claim that the member is dead is being verified.
    pub(crate) verifying: bool,
    pub(crate) proven_dead: bool,
    pub(crate) recovering_until: Option<Time>,
    pub(crate) damped_until: Option<Time>,
    pub(crate) flaps_until: Time,
    pub(crate) unreachable: bool,
    pub(crate) datagrams_lost: bool,
    pub(crate) reporters: Vec<MemberId>,
    pub(crate) namesake: Option<IpAddr>,
    pub(crate) heard_from: Option<IpAddr>,
    pub(crate) accusations: Option<Arc<[Accusation]>>,
}

impl Member {
    pub(crate) fn new(record: Record<'_>, mut observed: Observed) -> Member {
        let status = match record.claim.status() {
            Status::Alive if observed.verifying => Status::Suspect,
            Status::Closed => Status::Failed,
            Status::Evicted => Status::Left,
            status => status,
        };
        // No event reports these changes, so they must not make equal members differ.
        observed.verifying &= record.claim.status() == Status::Alive;
        observed.unreachable &= status.is_live();
        Member {
            id: record.id(),
            status,
            life: record.claim.life(),
            incarnation: record.claim.version.incarnation(),
            since: record.since,
            accuser: record.accuser,
            evidence: record.evidence,
            attributes: Arc::clone(record.attributes),
            observed,
        }
    }

    /// Builds a member from a membership update that another node has sent. Returns `None` if the
    /// update does not include the member's attributes.
    pub fn reported(update: &Update, now: Time) -> Option<Member> {
        let attributes = update.attributes.as_ref()?;
        let claim = &update.claim;
        let record = Record {
            claim: *claim,
            since: now - update.age,
            accuser: update.accuser,
            evidence: update.evidence,
            attributes,
        };
        Some(Member::new(record, Observed::default()))
    }

    /// Converts this member into a membership update that can be sent to another node.
    pub fn update(&self, now: Time) -> Update {
        Update {
            claim: Claim {
                id: self.id,
                version: Version::new(self.life, self.incarnation, self.status),
                over: None,
            },
            attributes: Some(Arc::clone(&self.attributes)),
            age: now.since(self.since),
            accuser: self.accuser,
            evidence: self.evidence,
        }
    }

    /// The member's id: the hash of its name.
    pub fn id(&self) -> MemberId {
        self.id
    }

    /// The member's name.
    pub fn name(&self) -> &Name {
        &self.attributes.name
    }

    /// Alive, suspect, failed or left.
    pub fn status(&self) -> Status {
        self.status
    }

    /// Whether the member is alive or suspect.
    pub fn is_live(&self) -> bool {
        self.status.is_live()
    }

    /// Whether fast crash detection has proved that the member's process ended while its host
    /// stayed up. Detection takes only milliseconds. Even if the process restarts at once, this
    /// method returns true for a short time.
    pub fn is_proven_dead(&self) -> bool {
        self.observed.proven_dead
    }

    /// The name of the agent, if this member carries the tag of an HTTP session.
    pub(crate) fn agent(&self) -> Option<&str> {
        agent_of(&self.attributes)
    }

    /// Whether an agent runs this member for a process that renews a session over HTTP. That
    /// process may still run when the member's ports are closed.
    #[doc(hidden)]
    pub fn is_session(&self) -> bool {
        self.tags().contains_key(SESSION_TAG)
    }

    /// Whether this node may send work to the member. True if all of these conditions hold:
    ///
    /// - The member is alive or suspect.
    /// - The member's application is ready.
    /// - The member is not in its recovery period, a wait after a failure or repeated crashes.
    /// - This node can reach the member.
    pub fn is_serving(&self) -> bool {
        let ready = self.is_live() && self.serving() == Serving::Serving;
        ready && !self.is_recovering() && !self.is_unreachable()
    }

    /// Whether the member has rejoined after a failure or repeated crashes, and must still wait
    /// before it receives work. See [`Member::recovering_until`].
    pub fn is_recovering(&self) -> bool {
        self.recovering_until().is_some()
    }

    /// The time at which the member's recovery wait ends, on this node's clock. `None` if the
    /// member is not waiting. The wait keeps work away from a member that has just rejoined and
    /// might fail again: [`Member::is_serving`] is false. An assignment still gives the member keys.
    ///
    /// If the member rejoins without restarting, the wait equals the failure detection time. If the
    /// member has crashed and restarted twice within ten minutes, the wait is at least 30 s. A
    /// single restart causes no wait.
    ///
    /// At most a tenth of the members wait at the same time. In a small cluster, the limit is one
    /// member. Any further members skip the wait, so most members receive work as soon as a
    /// partition heals.
    pub fn recovering_until(&self) -> Option<Time> {
        self.observed.recovering_until
    }

    /// The time at which flap damping ends for the member, on this node's clock. `None` if the
    /// member is not damped. Flap damping keeps work away from a member that fails repeatedly.
    ///
    /// Damping starts after four outages within ten minutes, and ends after three minutes without
    /// an outage. A damped member has the serving state [`Serving::Starting`]. Damping ends early
    /// if less than half of the member's pool would be left serving. The pool consists of all live
    /// members with the same tags and zone.
    ///
    /// Only the damped member knows the exact end time. Other nodes estimate it from the recoveries
    /// that they observed.
    pub fn damped_until(&self) -> Option<Time> {
        self.observed.damped_until.filter(|_| self.is_live() && self.serving() == Serving::Starting)
    }

    /// Whether the member has lately failed and returned repeatedly. For the list of problems.
    #[doc(hidden)]
    pub fn is_flapping(&self, now: Time) -> bool {
        self.is_live() && now < self.observed.flaps_until
    }

    /// Whether the member is live, but unreachable from this node. True in any of these cases:
    ///
    /// - Other members can reach the member, but this node cannot.
    /// - The member has not answered this node's pings for three times the detection time.
    /// - This node is isolated: all other members have been silent for the detection time.
    ///
    /// The first two cases require the `observers` failure detector, and apply only to members that
    /// this node pings.
    pub fn is_unreachable(&self) -> bool {
        self.is_live() && self.observed.unreachable
    }

    /// Whether UDP fails between this node and the member, so that they communicate only over TCP.
    /// See [`Event::DatagramsLost`](crate::Event::DatagramsLost).
    pub fn has_lost_datagrams(&self) -> bool {
        self.is_live() && self.observed.datagrams_lost
    }

    /// The sorted ids of the peers that report this member as unreachable. Other peers can still
    /// reach the member.
    ///
    /// A peer reports a member as unreachable after 15 protocol periods without contact. Each peer
    /// reports at most eight members. A node keeps reports from at most 1,024 peers. Up to that
    /// limit, all nodes return the same list.
    pub fn unreachable_from(&self) -> &[MemberId] {
        &self.observed.reporters
    }

    /// In a name conflict, the IP address of the second process that wants this member's name. See
    /// [`Event::NameWanted`](crate::Event::NameWanted).
    pub fn namesake(&self) -> Option<IpAddr> {
        self.observed.namesake
    }

    /// If this member was declared failed but its packets still arrive, returns their source IP
    /// address. Such a member is either waiting to rejoin, or unreachable at its advertised
    /// address. `None` for all other members.
    pub fn heard_from(&self) -> Option<IpAddr> {
        self.observed.heard_from
    }

    /// The last eight events in which the member was suspected, was declared failed, or refuted
    /// such an accusation. The oldest event comes first. A node keeps this history for the 1,024
    /// most recently accused members.
    pub fn accusations(&self) -> &[Accusation] {
        self.observed.accusations.as_deref().unwrap_or_default()
    }

    /// The member's generation number and instance id (a random id of its process). Together they
    /// identify one continuous stay in the cluster. The pair changes when the member restarts. It
    /// may also change when the member rejoins after a failure.
    pub fn life(&self) -> Life {
        self.life
    }

    /// The member's incarnation. The member raises it to refute a suspicion.
    pub fn incarnation(&self) -> u32 {
        self.incarnation
    }

    /// When the member entered its current status, on this node's clock.
    pub fn since(&self) -> Time {
        self.since
    }

    /// The id of the peer that suspected this member or declared it failed. `None` if the member is
    /// neither suspect nor failed.
    pub fn accuser(&self) -> Option<MemberId> {
        self.accuser
    }

    /// The evidence on which the member was suspected or declared failed. All nodes show the same
    /// evidence. `None` if the member is neither suspect nor failed. Always `None` with the
    /// detectors `swim` and `lifeguard`.
    ///
    /// The evidence names the reason, the age of the last ack, and up to four witnesses.
    pub fn evidence(&self) -> Option<&Evidence> {
        self.evidence.as_ref()
    }

    /// The member's address, for datagrams and streams.
    pub fn address(&self) -> SocketAddr {
        self.attributes.address
    }

    /// The member's serving state, which shows whether its application is ready for work.
    pub fn serving(&self) -> Serving {
        self.attributes.serving
    }

    /// The member's failure zone; empty if it has none.
    pub fn zone(&self) -> &str {
        &self.attributes.zone
    }

    /// The member's tags.
    pub fn tags(&self) -> &Tags {
        &self.attributes.tags
    }

    /// The ids of the encryption keys that the member accepts. The member's preferred key comes
    /// first.
    pub fn keys(&self) -> KeyIds {
        self.attributes.keys
    }

    /// Whether the member's release can share a cluster with this one. It needs a common protocol
    /// version, and must not offer version 1, as all releases before 0.2.0 do.
    #[doc(hidden)]
    pub fn has_supported_release(&self) -> bool {
        let protocol = self.attributes.protocol;
        protocol.min > 1 && protocol.common(headcount_wire::PROTOCOL).is_some()
    }

    /// Whether the member's release asks before it takes sharded keys.
    #[doc(hidden)]
    pub fn asks_for_keys(&self) -> bool {
        self.attributes.protocol.max >= headcount_wire::keys::FIRST_VERSION
    }

    #[doc(hidden)]
    pub fn attributes_version(&self) -> headcount_state::AttributesVersion {
        self.attributes.version
    }

    /// Whether the member has an observation that may end without an event.
    pub(crate) fn is_volatile(&self) -> bool {
        let lasting = Observed {
            reporters: self.observed.reporters.clone(),
            accusations: self.observed.accusations.clone(),
            ..Observed::default()
        };
        self.observed != lasting
    }

    /// The member as it is kept once its record is gone. Nothing tells then whether it is still
    /// heard.
    pub(crate) fn without_record(mut self) -> Member {
        self.observed.heard_from = None;
        self
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for Member {
    /// The names are those of `GET /v1/members`.
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use serde::ser::SerializeStruct;

        let mut fields = serializer.serialize_struct("Member", 11)?;
        fields.serialize_field("name", self.name())?;
        fields.serialize_field("address", &self.address())?;
        fields.serialize_field("status", &self.status)?;
        fields.serialize_field("serving", &self.serving())?;
        fields.serialize_field("zone", self.zone())?;
        fields.serialize_field("generation", &self.life.generation)?;
        fields.serialize_field("incarnation", &self.incarnation)?;
        fields.serialize_field("tags", self.tags())?;
        fields.serialize_field("recovering", &self.is_recovering())?;
        fields.serialize_field("unreachable", &self.is_unreachable())?;
        fields.serialize_field("datagrams_lost", &self.has_lost_datagrams())?;
        fields.end()
    }
}

impl std::fmt::Display for Member {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {} {}", self.name(), self.address(), self.status)
    }
}
