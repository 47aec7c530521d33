//! What passes between the driver and the handles of a node: published state, events and commands.

pub(crate) mod command;
pub(crate) mod contact;
pub(crate) mod contacts;
pub(crate) mod drops;
pub(crate) mod events;
pub(crate) mod key_holders;
pub(crate) mod lapses;
pub(crate) mod overrides;
pub(crate) mod pause;
pub(crate) mod reading;
pub(crate) mod remote_view;
pub(crate) mod restarts;
pub(crate) mod saves;
pub(crate) mod state;
pub(crate) mod voters;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use dashmap::DashMap;
use headcount_state::{MemberId, Name, Status, Time};
use headcount_swim::{Event, Member, Members, Stored};
use tokio::sync::Notify;
use tokio::sync::broadcast::{self, WeakSender};
use tokio::time::Instant;

use self::drops::DropCounts;
use self::key_holders::{KeyHolders, SortedMembers};
use self::overrides::Overrides;
use self::reading::Reading;
use self::saves::Saves;
use self::state::Published;
use crate::base::clock::{Clock, WallClock, WallSteps};
use crate::base::watch;
use crate::diagnosis::ReportedProblems;
use crate::presence::doubt::Doubt;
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

/// What the driver, the handles and the other tasks of a node have in common. Readers get the
/// node's state from [`Shared::read`]. Its other methods are short forms for a single answer.
#[derive(Debug)]
pub(crate) struct Shared {
    /// Only the driver's publisher replaces this.
    pub(crate) state: ArcSwap<Published>,
    /// The same members, for the lookup of one in constant time. It may be one step ahead.
    pub(crate) directory: DashMap<MemberId, Arc<Member>>,
    /// Published on request and when the node stops. The task of the state file takes it.
    pub(crate) persistent: ArcSwapOption<Persistent>,
    pub(crate) saves: Saves,
    overrides: Mutex<Overrides>,
    /// The overrides in the last write of the state file, whether or not it has succeeded.
    pub(crate) attempted_overrides: watch::Sender<Option<Overrides>>,
    /// Whether the next start may restore the maps file. The state file records that.
    pub(crate) saves_maps: AtomicBool,
    pub(crate) wall: WallClock,
    pub(crate) problems: ReportedProblems,
    pub(crate) jobs: Arc<JobCounts>,
    pub(crate) dropped_values: DropCounts,
    /// Whether the application has called `watch_ownership`.
    pub(crate) expects_keys: AtomicBool,
    /// Notified when the directory shows that a member has failed.
    pub(crate) verdicts: Notify,
    /// The node is frozen while this channel has a receiver.
    #[cfg(feature = "testing")]
    pub(crate) frozen: tokio::sync::watch::Sender<()>,
    key_holders: Mutex<KeyHolders>,
    events: WeakSender<SharedEvent>,
    /// Wakes those who wait for readiness. The channel closes once the driver and its sockets are
    /// gone.
    ready: watch::Receiver<bool>,
    clock: Clock,
    period: Duration,
    last_tick_us: AtomicU64,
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

impl Shared {
    pub(crate) fn new(
        state: Published,
        events: &broadcast::Sender<SharedEvent>,
        ready: watch::Receiver<bool>,
        (clock, wall): (Clock, WallClock),
        problems: ReportedProblems,
    ) -> Shared {
        let members = state.members.iter_shared();
        Shared {
            directory: members.map(|member| (member.id(), Arc::clone(member))).collect(),
            period: state.report.parameters.period,
            state: ArcSwap::from_pointee(state),
            persistent: ArcSwapOption::empty(),
            saves: Saves::default(),
            overrides: Mutex::default(),
            attempted_overrides: watch::Sender::new(None),
            saves_maps: AtomicBool::new(false),
            verdicts: Notify::new(),
            #[cfg(feature = "testing")]
            frozen: tokio::sync::watch::Sender::new(()),
            problems,
            jobs: Arc::default(),
            dropped_values: DropCounts::default(),
            expects_keys: AtomicBool::new(false),
            wall,
            key_holders: Mutex::default(),
            events: events.downgrade(),
            ready,
            clock,
            last_tick_us: AtomicU64::new(clock.now().as_micros()),
        }
    }

    pub(crate) fn now(&self) -> Time {
        self.clock.now()
    }

    /// The Unix time in milliseconds that this node goes by: its host's, unless the engine has
    /// found that wrong or is still checking a step.
    pub(crate) fn unix_ms(&self) -> u64 {
        let of_engine = self.read().unix_origin_ms.wrapping_add(self.now().as_millis());
        let of_host = self.wall.unix_ms();
        // The host's clock is more exact, and the order of writes on different hosts depends on
        // that.
        if of_host.abs_diff(of_engine) < 2 * WallSteps::NOISE_MS { of_host } else { of_engine }
    }

    pub(crate) fn members(&self) -> Members {
        self.read().members.clone()
    }

    /// A reading, and its members that can own keys.
    pub(crate) fn key_holders(&self) -> (Reading<'_>, SortedMembers) {
        let mut holders = self.key_holders.lock().unwrap_or_else(PoisonError::into_inner);
        let reading = self.read();
        let holders = holders.of(&reading.members);
        (reading, holders)
    }

    /// The member with this node's name, if that is this process. The instance of a process changes
    /// when it finds that it was cloned.
    pub(crate) fn own(&self, name: &str) -> Option<Member> {
        let members = &self.read().members;
        members.get(name).filter(|member| members.is_own(member)).cloned()
    }

    pub(crate) fn member(&self, name: &str) -> Option<Member> {
        let member = Member::clone(&*self.directory.get(&MemberId::of(name))?);
        (member.name().as_str() == name).then_some(member)
    }

    pub(crate) fn is_banned(&self, name: &Name) -> bool {
        self.read().bans.iter().any(|ban| ban.name == *name)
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

    pub(crate) fn is_running(&self) -> bool {
        self.ready.has_changed().is_ok()
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.read().is_ready()
    }

    pub(crate) fn doubt(&self) -> Option<Doubt> {
        self.read().doubt()
    }

    pub(crate) fn knows_other_host(&self) -> bool {
        self.read().knows_other_host()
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

    pub(crate) fn overrides(&self) -> MutexGuard<'_, Overrides> {
        self.overrides.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has the state file written if the change matters to it.
    pub(crate) fn change_overrides(&self, change: impl FnOnce(&mut Overrides)) {
        let mut overrides = self.overrides();
        let before = overrides.to_save();
        change(&mut overrides);
        if overrides.to_save() != before {
            self.saves.request();
        }
    }
}
