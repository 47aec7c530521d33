//! The one value in which the driver tells readers where the node stands.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use headcount_heartbeat::LinkCondition;
use headcount_state::{MemberId, Standing, Time};
use headcount_swim::{Ban, ClusterHealth, Members, Part};
use headcount_wire::Vitals;

use super::contact::Contact;
use super::lapses::Lapses;
use crate::base::listing::{Listing, Missing};
use crate::base::stats::{NodeStats, Parameters};
use crate::diagnosis::seeds::SeedProblems;
use crate::presence::Snapshot;
use crate::presence::doubt::Doubt;
use crate::presence::quorum::QuorumSnapshot;

/// The node's state at the end of one step of the driver. Successive values share their large
/// parts.
#[derive(Clone, Debug)]
pub(crate) struct Published {
    pub(crate) members: Members,
    pub(crate) missing: Arc<Missing>,
    /// Whether this node has learned which members were missing before it started.
    pub(crate) knows_missing: bool,
    /// Whether the members of the state file still have time to appear, and so are neither live nor
    /// missing.
    pub(crate) awaits_restored: bool,
    pub(crate) bans: Arc<[Ban]>,
    pub(crate) presence: Snapshot,
    /// When the present contact ends, even if the driver stands still. `None` without contact.
    pub(crate) contact_deadline: Option<Deadline>,
    pub(crate) quorum: QuorumSnapshot,
    pub(crate) lapses: Lapses,
    pub(crate) report: DriverReport,
    pub(crate) samples: Arc<Samples>,
    pub(crate) seed_problems: Arc<SeedProblems>,
    /// How many peers have acknowledged this node's leave.
    pub(crate) departed_acks: usize,
    /// The engine's Unix time at its time zero, in milliseconds. It may wrap around.
    pub(crate) unix_origin_ms: u64,
}

/// State of the driver itself, refreshed about once a period, or more often.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DriverReport {
    pub(crate) rejoins_at: Option<Time>,
    pub(crate) address: SocketAddr,
    pub(crate) stats: NodeStats,
    pub(crate) standing: Standing,
    pub(crate) local_health: u8,
    /// The current time between two probes, in whole milliseconds.
    pub(crate) period: Duration,
    pub(crate) isolated: bool,
    pub(crate) warning: u8,
    pub(crate) vitals: Vitals,
    pub(crate) not_reached: bool,
    pub(crate) late: bool,
    pub(crate) loses_large_datagrams: bool,
    pub(crate) clock_difference_ms: i64,
    pub(crate) health: ClusterHealth,
    pub(crate) lost_together: usize,
    pub(crate) parameters: Parameters,
}

/// What takes the most time to collect, and so is refreshed only once a period.
#[derive(Debug, Default)]
pub(crate) struct Samples {
    /// Sorted by id.
    pub(crate) contacts: Vec<(MemberId, Contact)>,
    /// Sorted by id.
    pub(crate) lossy_links: Vec<(MemberId, LinkCondition)>,
    /// How full the bounded parts of the engine are.
    pub(crate) parts: Vec<Part>,
}

/// A time that moves with each frame, without a new [`Published`] value. Clones move together.
#[derive(Clone, Debug)]
pub(crate) struct Deadline(Arc<AtomicU64>);

impl Deadline {
    pub(crate) fn new(at: Time) -> Deadline {
        Deadline(Arc::new(AtomicU64::new(at.as_micros())))
    }

    pub(crate) fn get(&self) -> Time {
        Time::from_micros(self.0.load(Ordering::Relaxed))
    }

    pub(crate) fn set(&self, at: Time) {
        self.0.store(at.as_micros(), Ordering::Relaxed);
    }
}

impl Samples {
    pub(crate) fn contact(&self, member: MemberId) -> Option<Contact> {
        let found = self.contacts.binary_search_by_key(&member, |(id, _)| *id).ok()?;
        self.contacts.get(found).map(|(_, contact)| *contact)
    }
}

impl Published {
    pub(crate) fn listing(&self) -> Listing {
        Listing::new(self.members.clone(), Arc::clone(&self.missing))
    }

    /// The doubt of a running node. It begins at the contact's deadline, without a step of the
    /// driver.
    pub(crate) fn doubt_at(&self, now: Time) -> Option<Doubt> {
        self.presence.doubt().or_else(|| {
            self.contact_deadline.as_ref().filter(|deadline| deadline.get() <= now)?;
            let silent_peers = self.members.other_hosts().count();
            (silent_peers > 0).then_some(Doubt::Alone { silent_peers })
        })
    }

    /// Whether a running node has a majority.
    pub(crate) fn has_majority_at(&self, now: Time) -> bool {
        self.quorum.lease_end().is_some_and(|end| now < end)
    }

    /// Whether another member is live. Sessions do not count, because they end with their agent.
    pub(crate) fn knows_other_host(&self) -> bool {
        self.members.other_hosts().next().is_some()
    }

    /// Whether a running node is in contact with another host, and so has little need of its seeds.
    pub(crate) fn has_peers_at(&self, now: Time) -> bool {
        self.doubt_at(now).is_none() && self.knows_other_host()
    }
}
