//! What passes between the driver and the handles of a node: published state, events and commands.

pub(crate) mod command;
pub(crate) mod contact;
pub(crate) mod contacts;
pub(crate) mod events;
pub(crate) mod key_holders;
pub(crate) mod lapses;
pub(crate) mod pause;
pub(crate) mod remote_view;
pub(crate) mod restarts;
pub(crate) mod saves;
pub(crate) mod voters;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use dashmap::DashMap;
use headcount_heartbeat::LinkCondition;
use headcount_state::{MemberId, Name, Standing, Status, Time};
use headcount_swim::{Ban, ClusterHealth, Event, Member, Members, Part, Stored};
use headcount_wire::Vitals;
use tokio::sync::broadcast::{self, WeakSender};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use self::contact::Contact;
use self::key_holders::{KeyHolders, SortedMembers};
use self::lapses::Lapses;
use self::saves::Saves;
use crate::base::clock::{Clock, WallClock, WallSteps};
use crate::base::listing::{Listing, Missing};
use crate::base::stats::{Condition, NodeStats, Parameters};
use crate::diagnosis::ReportedProblems;
use crate::diagnosis::note::Note;
use crate::diagnosis::seeds::SeedProblems;
use crate::presence::Snapshot;
use crate::presence::doubt::Doubt;
use crate::presence::quorum::{Quorum, QuorumSnapshot};
use crate::presence::saved::SavedPeer;

/// An event on its way to the readers. The channel has room for the largest event in each place, so
/// it holds pointers.
pub(crate) type SharedEvent = Arc<StampedEvent>;

/// An event with the time of its publication, which can be long before a reader takes it.
#[derive(Clone, Debug)]
pub(crate) struct StampedEvent {
    pub(crate) event: Event,
    pub(crate) published_at: Instant,
}

/// Only the driver writes this, except for the problems, the jobs and the key holders. Readers of
/// the members wait for it only in `directory`, which has short locks.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) directory: DashMap<MemberId, Arc<Member>>,
    pub(crate) snapshot: ArcSwap<Members>,
    pub(crate) report: ArcSwap<DriverReport>,
    pub(crate) contacts: ArcSwap<Vec<(MemberId, Contact)>>,
    pub(crate) lossy_links: ArcSwap<Vec<(MemberId, LinkCondition)>>,
    pub(crate) quorum: ArcSwap<QuorumSnapshot>,
    pub(crate) bans: ArcSwap<Vec<Ban>>,
    /// Published on request and when the node stops. The task of the state file takes it.
    pub(crate) persistent: ArcSwapOption<Persistent>,
    pub(crate) saves: Saves,
    /// Whether the next start may restore the maps file. The state file records that.
    pub(crate) saves_maps: AtomicBool,
    pub(crate) seed_problems: ArcSwap<SeedProblems>,
    pub(crate) missing: ArcSwap<Missing>,
    /// Whether this node has learned which members were missing before it started.
    pub(crate) knows_missing: AtomicBool,
    /// Whether the members of the state file still have time to appear, and so are neither live nor
    /// missing.
    pub(crate) awaits_restored: AtomicBool,
    pub(crate) presence: ArcSwap<Snapshot>,
    pub(crate) lapses: Lapses,
    pub(crate) wall: WallClock,
    pub(crate) problems: ReportedProblems,
    pub(crate) notes: ArcSwap<Vec<Note>>,
    pub(crate) jobs: Arc<JobCounts>,
    /// Notified when the directory shows that a member has failed.
    pub(crate) verdicts: Notify,
    /// The node is frozen while this channel has a receiver.
    #[cfg(feature = "testing")]
    pub(crate) frozen: watch::Sender<()>,
    /// How full the bounded parts of the engine are.
    pub(crate) parts: ArcSwap<Vec<Part>>,
    key_holders: Mutex<KeyHolders>,
    events: WeakSender<SharedEvent>,
    /// Whether the node is ready. The channel closes once the driver and its sockets are gone.
    ready: watch::Receiver<bool>,
    clock: Clock,
    /// The engine's Unix time at its time zero, in milliseconds. It may wrap around.
    unix_origin_ms: AtomicU64,
    period: Duration,
    /// Not part of the presence, because it moves with each frame. `u64::MAX` without contact.
    contact_deadline_us: AtomicU64,
    times_not_alone: AtomicU64,
    last_tick_us: AtomicU64,
    departed_acks: AtomicUsize,
}

/// The jobs of all runners of a node, for its metrics.
#[derive(Debug, Default)]
pub(crate) struct JobCounts {
    pub(crate) running: AtomicU64,
    pub(crate) failing: AtomicU64,
    /// The starts after a failure, a panic or a return.
    pub(crate) restarts: AtomicU64,
}

/// What the state file needs from the driver.
#[derive(Debug)]
pub(crate) struct Persistent {
    pub(crate) stored: Stored,
    pub(crate) peers: Vec<SavedPeer>,
    /// The moment to which the ages of the facts refer.
    pub(crate) now: Time,
    pub(crate) unix_ms: u64,
    pub(crate) has_met_peer: bool,
    /// The node has yet to see all members of a new cluster.
    pub(crate) is_forming: bool,
    pub(crate) key_fingerprints: Vec<String>,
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
    /// When an operator has set the parameters, in Unix milliseconds.
    pub(crate) set_at_ms: Option<u64>,
}

impl Shared {
    pub(crate) fn new(
        (members, report, quorum): (Members, DriverReport, QuorumSnapshot),
        events: &broadcast::Sender<SharedEvent>,
        ready: watch::Receiver<bool>,
        (clock, wall): (Clock, WallClock),
        period: Duration,
        problems: ReportedProblems,
    ) -> Shared {
        Shared {
            directory: members
                .iter_shared()
                .map(|member| (member.id(), Arc::clone(member)))
                .collect(),
            snapshot: ArcSwap::from_pointee(members),
            report: ArcSwap::from_pointee(report),
            contacts: ArcSwap::default(),
            lossy_links: ArcSwap::default(),
            quorum: ArcSwap::from_pointee(quorum),
            bans: ArcSwap::default(),
            persistent: ArcSwapOption::empty(),
            seed_problems: ArcSwap::default(),
            saves: Saves::default(),
            saves_maps: AtomicBool::new(false),
            verdicts: Notify::new(),
            #[cfg(feature = "testing")]
            frozen: watch::Sender::new(()),
            problems,
            notes: ArcSwap::default(),
            jobs: Arc::default(),
            missing: ArcSwap::default(),
            knows_missing: AtomicBool::new(false),
            awaits_restored: AtomicBool::new(true),
            presence: ArcSwap::default(),
            lapses: Lapses::default(),
            wall,
            unix_origin_ms: AtomicU64::new(0),
            parts: ArcSwap::default(),
            key_holders: Mutex::default(),
            events: events.downgrade(),
            ready,
            clock,
            period,
            contact_deadline_us: AtomicU64::new(u64::MAX),
            times_not_alone: AtomicU64::new(0),
            last_tick_us: AtomicU64::new(clock.now().as_micros()),
            departed_acks: AtomicUsize::new(0),
        }
    }

    pub(crate) fn now(&self) -> Time {
        self.clock.now()
    }

    /// The Unix time in milliseconds that this node goes by: its host's, unless the engine has
    /// found that wrong or is still checking a step.
    pub(crate) fn unix_ms(&self) -> u64 {
        let origin_ms = self.unix_origin_ms.load(Ordering::Relaxed);
        let of_engine = origin_ms.wrapping_add(self.now().as_millis());
        let of_host = self.wall.unix_ms();
        // The host's clock is more exact, and the order of writes on different hosts depends on
        // that.
        if of_host.abs_diff(of_engine) < 2 * WallSteps::NOISE_MS { of_host } else { of_engine }
    }

    /// Takes the engine's Unix time. Returns whether it has stepped.
    pub(crate) fn set_unix_time(&self, now: Time, unix_ms: u64) -> bool {
        let origin_ms = unix_ms.wrapping_sub(now.as_millis());
        self.unix_origin_ms.swap(origin_ms, Ordering::Relaxed) != origin_ms
    }

    pub(crate) fn members(&self) -> Members {
        Members::clone(&self.snapshot.load())
    }

    /// The members that can own keys now.
    pub(crate) fn key_holders(&self) -> SortedMembers {
        let mut holders = self.key_holders.lock().unwrap_or_else(PoisonError::into_inner);
        holders.of(&self.snapshot.load())
    }

    /// The member with this node's name, if that is this process. The instance of a process changes
    /// when it finds that it was cloned.
    pub(crate) fn own(&self, name: &str) -> Option<Member> {
        self.member(name).filter(|member| self.snapshot.load().is_own(member))
    }

    pub(crate) fn listing(&self) -> Listing {
        Listing::new(self.members(), self.missing.load_full())
    }

    pub(crate) fn member(&self, name: &str) -> Option<Member> {
        let member = Member::clone(&*self.directory.get(&MemberId::of(name))?);
        (member.name().as_str() == name).then_some(member)
    }

    pub(crate) fn is_banned(&self, name: &Name) -> bool {
        self.bans.load().iter().any(|ban| ban.name == *name)
    }

    /// Waits until the process that has this name is declared failed. A verdict that is known
    /// already does not count.
    pub(crate) async fn new_verdict(&self, name: &str) {
        let failed_life =
            |member: &Member| (member.status() == Status::Failed).then(|| member.life());
        let Some(first) = self.member(name) else { return std::future::pending().await };
        loop {
            let verdict = self.verdicts.notified();
            let life = self.member(name).as_ref().and_then(failed_life);
            if life != failed_life(&first)
                && life.is_some_and(|it| it.instance == first.life().instance)
            {
                return;
            }
            verdict.await;
        }
    }

    /// Subscribes to future events. The channel is closed if the node has stopped.
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<SharedEvent> {
        match self.events.upgrade() {
            Some(sender) => sender.subscribe(),
            None => broadcast::channel(1).1,
        }
    }

    /// Number of events that the slowest subscriber has not read yet.
    pub(crate) fn unread_events(&self) -> usize {
        self.events.upgrade().map_or(0, |sender| sender.len())
    }

    pub(crate) fn condition(&self) -> Condition {
        let report = **self.report.load();
        let running = self.is_running();
        let ticked = Time::from_micros(self.last_tick_us.load(Ordering::Relaxed));
        let last_tick = self.now().since(ticked);
        Condition {
            running,
            last_tick,
            // The cluster may have chosen a longer period since the start.
            stalled: running && last_tick > self.period.max(report.parameters.period) * 2,
            ready: self.is_ready(),
            standing: report.standing,
            local_health: report.local_health,
            period: report.period,
            isolated: report.isolated,
            warning: report.warning,
            not_reached: report.not_reached,
            late: report.late,
            loses_large_datagrams: report.loses_large_datagrams,
            clock_difference_ms: report.clock_difference_ms,
        }
    }

    pub(crate) fn quorum(&self) -> Quorum {
        Quorum::new(&self.quorum.load(), self.clock, self.is_running())
    }

    /// As [`Quorum::is_majority`] of a running node, without a copy of the quorum.
    pub(crate) fn has_majority(&self) -> bool {
        self.quorum.load().lease_end().is_some_and(|end| self.now() < end)
    }

    /// The quorum, once voters have had the time to answer: each votes a detection time after its
    /// start.
    pub(crate) fn settled_quorum(&self) -> Option<Quorum> {
        let detection_time = self.report.load().parameters.detection_time;
        (self.clock.uptime() > detection_time * 2).then(|| self.quorum())
    }

    pub(crate) fn is_running(&self) -> bool {
        self.ready.has_changed().is_ok()
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.is_running() && *self.ready.borrow()
    }

    pub(crate) fn doubt(&self) -> Option<Doubt> {
        // The driver publishes a doubt before it lifts the deadline, so the deadline is read first.
        let deadline = self.contact_deadline();
        let published = self.published_doubt();
        if published.is_some() || deadline.is_none_or(|deadline| self.now() < deadline) {
            return published;
        }

        let members = self.members();
        let silent_peers = members.others().filter(|member| !members.is_session(member)).count();
        (silent_peers > 0).then_some(Doubt::Alone { silent_peers })
    }

    /// When the present contact ends, even if the driver stands still.
    pub(crate) fn contact_deadline(&self) -> Option<Time> {
        let deadline_us = self.contact_deadline_us.load(Ordering::Acquire);
        (deadline_us != u64::MAX).then(|| Time::from_micros(deadline_us))
    }

    pub(crate) fn set_contact_deadline(&self, deadline: Option<Time>) {
        self.contact_deadline_us
            .store(deadline.map_or(u64::MAX, Time::as_micros), Ordering::Release);
    }

    /// How often the doubt has changed to anything but [`Doubt::Alone`].
    pub(crate) fn times_not_alone(&self) -> u64 {
        self.times_not_alone.load(Ordering::Acquire)
    }

    pub(crate) fn doubt_changed(&self, doubt: Option<Doubt>) {
        if !matches!(doubt, Some(Doubt::Alone { .. })) {
            self.times_not_alone.fetch_add(1, Ordering::Release);
        }
    }

    /// The doubt when the driver last ran. Reads no clock.
    pub(crate) fn published_doubt(&self) -> Option<Doubt> {
        if self.is_running() { self.presence.load().doubt() } else { Some(Doubt::Excluded) }
    }

    /// Read this before the members: the driver publishes those of a join first.
    pub(crate) fn is_joining(&self) -> bool {
        self.published_doubt() == Some(Doubt::Joining)
    }

    /// Whether another member is live. Sessions do not count, because they end with their agent.
    pub(crate) fn knows_other_host(&self) -> bool {
        let members = self.members();
        let mut others = members.iter_shared().filter(|member| !members.is_own(member));
        others.any(|member| member.is_live() && !members.is_session(member))
    }

    /// Whether this node is in contact with another host, and so has little need of its seeds.
    pub(crate) fn has_peers(&self) -> bool {
        self.doubt().is_none() && self.knows_other_host()
    }

    /// Waits until the node is ready. Returns false if it stops instead.
    pub(crate) async fn ready(&self) -> bool {
        self.ready.clone().wait_for(|ready| *ready).await.is_ok() && self.is_running()
    }

    /// Waits until the driver has ended.
    pub(crate) async fn stopped(&self) {
        let mut ready = self.ready.clone();
        while ready.changed().await.is_ok() {}
    }

    pub(crate) fn ticked(&self, now: Time) {
        self.last_tick_us.store(now.as_micros(), Ordering::Relaxed);
    }

    pub(crate) fn departed_acks(&self) -> usize {
        self.departed_acks.load(Ordering::Relaxed)
    }

    pub(crate) fn set_departed_acks(&self, count: usize) {
        self.departed_acks.store(count, Ordering::Relaxed);
    }
}
