//! Publishes what the engine knows to readers: first the directory, then the snapshot, then events.
//! So an event is never sent before the snapshot that shows its effect.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use headcount_state::{Summary, Time};
use headcount_swim::{ClusterHealth, Engine, Event};
use tokio::sync::{broadcast, watch};
use tokio::time::Instant;

use crate::listing::Missing;
use crate::problem::seeds::SeedProblems;
use crate::quorum::QuorumSnapshot;
use crate::shared::contact;
use crate::shared::{DriverReport, Persistent, Shared, SharedEvent};

/// Minimum interval between snapshots, per member: 2 ms at 100 members, 200 ms at 10,000. A
/// snapshot copies all members, so its cost grows with their number.
const SNAPSHOT_INTERVAL_PER_MEMBER: Duration = Duration::from_micros(20);

/// Events wait for the snapshot that shows their effect. When this many wait, the snapshot is taken
/// early.
const PENDING_EVENTS_MAX: usize = 1_024;

/// At most this many lives that ended are kept for the next start.
const ENDED_LIVES_MAX: usize = 256;

/// The driver's side of [`Shared`]. Dropping it tells every reader that the node has stopped.
#[derive(Debug)]
pub(crate) struct Publisher {
    shared: Arc<Shared>,
    events: broadcast::Sender<SharedEvent>,
    ready: watch::Sender<bool>,
    pending_events: VecDeque<Event>,
    /// Whether the engine has changed since the snapshot.
    dirty: bool,
    /// Summary of the member table, [`Engine::stranger_changes`] and the number of missing members, at the last check.
    last_summary: (Summary, u64, usize),
    /// Earliest time of the next snapshot.
    next_snapshot: Instant,
    /// When the contacts and the parts are published next.
    next_contacts: Time,
}

impl Publisher {
    pub(crate) fn new(
        shared: Arc<Shared>,
        events: broadcast::Sender<SharedEvent>,
        ready: watch::Sender<bool>,
    ) -> Publisher {
        Publisher {
            shared,
            events,
            ready,
            pending_events: VecDeque::new(),
            dirty: true,
            last_summary: Default::default(),
            next_snapshot: Instant::now(),
            next_contacts: Time::ZERO,
        }
    }

    pub(crate) fn is_ready(&self) -> bool {
        *self.ready.borrow()
    }

    pub(crate) fn set_ready(&self, ready: bool) {
        self.ready.send_replace(ready);
    }

    pub(crate) fn ticked(&self, now: Time) {
        self.shared.ticked(now);
    }

    pub(crate) fn set_departed_acks(&self, count: usize) {
        self.shared.set_departed_acks(count);
    }

    /// Adds an event. The directory shows its effect at once; the event itself waits for the next
    /// snapshot.
    pub(crate) fn add_event(&mut self, event: Event) {
        if let Some(member) = event.member() {
            self.shared.directory.insert(member.id(), member.clone());
            self.dirty = true;
        }
        if let Event::Failed(_) = event {
            self.shared.verdicts.notify_waiters();
        }
        if let Event::Forgotten(id) = event {
            self.shared.directory.remove(&id);
            self.dirty = true;
        }
        self.pending_events.push_back(event);
    }

    /// Publishes what [`Node::problems`](crate::Node::problems) needs besides the snapshot and the report.
    pub(crate) fn publish_problems(&self, seeds: &SeedProblems) {
        if **self.shared.seed_problems.load() != *seeds {
            self.shared.seed_problems.store(Arc::new(seeds.clone()));
        }
    }

    /// Publishes a snapshot and the pending events, unless it is too early for another snapshot.
    pub(crate) fn publish_changes(&mut self, engine: &Engine, now: Instant, time: Time) {
        self.publish_bans(engine);
        let missing = engine.cluster_health().missing;
        let summary = (engine.table().summary(), engine.stranger_changes(), missing);
        self.dirty |= summary != self.last_summary;
        self.last_summary = summary;
        if self.dirty
            && (now >= self.next_snapshot || self.pending_events.len() >= PENDING_EVENTS_MAX)
        {
            self.publish_snapshot(engine, now, time);
        }
        if !self.dirty {
            self.shared.knows_missing.store(engine.knows_missing_members(), Ordering::Release);
            self.send_events(engine, time);
        }
    }

    /// Publishes everything now, because the node becomes ready or is stopping.
    pub(crate) fn flush(&mut self, engine: &Engine, now: Instant, time: Time) {
        self.publish_bans(engine);
        self.publish_snapshot(engine, now, time);
        self.send_events(engine, time);
    }

    pub(crate) fn publish_persistent(
        &self,
        engine: &Engine,
        now: Time,
        key_fingerprints: &[String],
    ) {
        let (epoch, parameters) = engine.settings_to_store();
        self.shared.persistent.store(Some(Arc::new(Persistent {
            facts: engine.facts_to_store(now),
            now,
            unix_ms: engine.table().unix_millis(now),
            has_met_peer: engine.has_met_peer(),
            key_fingerprints: key_fingerprints.to_vec(),
            ended: engine.table().ended_lives().take(ENDED_LIVES_MAX).collect(),
            epoch,
            parameters,
            bans: engine.bans().to_vec(),
        })));
    }

    fn publish_bans(&self, engine: &Engine) {
        if **self.shared.bans.load() != engine.bans() {
            self.shared.bans.store(Arc::new(engine.bans().to_vec()));
        }
    }

    fn send_events(&mut self, engine: &Engine, time: Time) {
        if self.pending_events.is_empty() {
            return;
        }
        self.publish_agreement(engine, time);
        // A reader of `Isolated` or `Reconnected` must find the same in the node's condition.
        if self.shared.report.load().isolated != engine.is_isolated() {
            self.publish_health(engine, time, **self.shared.report.load());
        }
        for event in std::mem::take(&mut self.pending_events) {
            // Fails only when there are no readers.
            let _ = self.events.send(Arc::new(event));
        }
    }

    /// When [`Publisher::publish_changes`] must run even without input.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.dirty.then_some(self.next_snapshot)
    }

    /// Publishes counters, contacts, parts, quorum and agreement, which change even without events. The
    /// contacts and the parts once a period, because they take the most time.
    pub(crate) fn publish_report(&mut self, engine: &Engine, time: Time, report: DriverReport) {
        self.publish_health(engine, time, report);
        if time >= self.next_contacts {
            self.next_contacts = time + engine.config().period;
            self.shared.contacts.store(Arc::new(contact::collect(engine, time)));
            self.shared.parts.store(Arc::new(engine.occupancy()));
        }
        self.publish_quorum(engine, time);
        self.publish_agreement(engine, time);
    }

    /// Publishes a report with the present health. The engine lowers its level once a period, and readers must not
    /// find a level that is better than its numbers meanwhile.
    fn publish_health(&self, engine: &Engine, time: Time, report: DriverReport) {
        let health = engine.cluster_health();
        let by_numbers = engine.current_health_level(time);
        let health = ClusterHealth { level: health.level.max(by_numbers), ..health };
        let isolated = engine.is_isolated();
        self.shared.report.store(Arc::new(DriverReport { health, isolated, ..report }));
    }

    /// Publishes the quorum: with each report, and when the verdict changes.
    pub(crate) fn publish_quorum(&self, engine: &Engine, time: Time) {
        self.shared.quorum.store(Arc::new(QuorumSnapshot::of(engine, time)));
    }

    fn publish_agreement(&self, engine: &Engine, time: Time) {
        let members = self.shared.snapshot.load();
        if members.agreement() != engine.agreement(time) {
            self.shared.snapshot.store(Arc::new(engine.with_agreement(&members, time)));
        }
    }

    fn publish_snapshot(&mut self, engine: &Engine, now: Instant, time: Time) {
        let members = engine.snapshot(time);
        let directory = &self.shared.directory;
        for member in &members {
            let known = directory.get(&member.id()).is_some_and(|shown| shown.value() == member);
            if !known {
                directory.insert(member.id(), member.clone());
            }
        }
        if directory.len() > members.len() {
            let shown: BTreeSet<_> = members.iter().map(|member| member.id()).collect();
            directory.retain(|id, _| shown.contains(id));
        }
        let missing = Missing::of(engine);
        let count = u32::try_from(members.len() + missing.members.len()).unwrap_or(u32::MAX);
        self.next_snapshot = now + SNAPSHOT_INTERVAL_PER_MEMBER * count;
        self.dirty = false;
        // The snapshot comes last: a reader that finds a failure in it finds the failure in the others, too.
        self.publish_health(engine, time, **self.shared.report.load());
        self.shared.missing.store(Arc::new(missing));
        self.shared.snapshot.store(Arc::new(members));
        self.shared.awaits_restored.store(engine.awaits_restored_members(), Ordering::Release);
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use headcount_state::{Instance, KeyIds, Life, Name, OwnAttributes, Serving, Tags};
    use headcount_swim::{Config, Identity};
    use headcount_wire::ClusterId;

    use crate::clock::{Clock, WallClock};
    use crate::shared::events::Events;
    use crate::stats::{NodeStats, Parameters};

    pub(crate) fn engine() -> Engine {
        engine_of("a")
    }

    pub(crate) fn engine_of(name: &str) -> Engine {
        engine_with(name, 1)
    }

    fn engine_with(name: &str, instance: u64) -> Engine {
        let own = Identity {
            name: Name::new(name).expect("a name"),
            address: "127.0.0.1:7".parse().expect("an address"),
            life: Life { generation: 1, instance: Instance::from_u64(instance).expect("not zero") },
            tags: Tags::new(),
            zone: String::new(),
            serving: Serving::Starting,
            keys: KeyIds::PLAIN,
        };
        Engine::new(Config::new(ClusterId::of("test")), own, 0, Time::ZERO).expect("in range")
    }

    fn publisher(engine: &Engine) -> (Publisher, Events) {
        let report = DriverReport {
            address: engine.table().own_attributes().address,
            stats: NodeStats::default(),
            standing: engine.standing(),
            rejoins_at: None,
            local_health: 0,
            isolated: false,
            warning: 0,
            not_reached: false,
            late: false,
            loses_large_datagrams: false,
            clock_difference_ms: 0,
            health: engine.cluster_health(),
            parameters: Parameters::of(engine.config()),
        };
        let members = engine.snapshot(Time::ZERO);
        let initial = (members, report, QuorumSnapshot::of(engine, Time::ZERO));
        let (sender, receiver) = broadcast::channel(8);
        let (readiness, ready) = watch::channel(true);
        let period = engine.config().period;
        let shared = Arc::new(Shared::new(
            initial,
            &sender,
            ready,
            (Clock::start(), WallClock::System),
            period,
            Default::default(),
        ));
        let events = Events::new(receiver, Arc::clone(&shared));
        (Publisher::new(shared, sender, readiness), events)
    }

    #[tokio::test(start_paused = true)]
    async fn an_event_is_sent_after_the_snapshot_that_shows_its_effect() {
        let mut engine = engine();
        let (mut publisher, mut events) = publisher(&engine);
        let start = Instant::now();
        publisher.publish_changes(&engine, start, Time::ZERO);
        assert_eq!(publisher.due(), None);
        assert!(matches!(events.try_next(), Some(Event::Snapshot(_))));

        engine.set_own(Time::ZERO, OwnAttributes::Serving(Serving::Serving)).expect("it fits");
        while let Some(event) = engine.poll_event() {
            publisher.add_event(event);
        }
        publisher.publish_changes(&engine, start, Time::ZERO);
        let shared = Arc::clone(&publisher.shared);
        assert_eq!(shared.member("a").expect("shown").serving(), Serving::Serving);
        assert_eq!(shared.members().serving().count(), 0, "too early for another snapshot");
        assert!(events.try_next().is_none());

        let due = publisher.due().expect("there is something to show");
        assert_eq!(due - start, SNAPSHOT_INTERVAL_PER_MEMBER, "20 microseconds for one member");
        publisher.publish_changes(&engine, due, Time::ZERO);
        assert_eq!(shared.members().serving().count(), 1);
        assert!(matches!(events.try_next(), Some(Event::Updated(_))));
        assert_eq!(publisher.due(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn pending_events_are_sent_before_the_node_stops() {
        let mut engine = engine();
        let (mut publisher, mut events) = publisher(&engine);
        let start = Instant::now();
        publisher.publish_changes(&engine, start, Time::ZERO);
        assert!(matches!(events.try_next(), Some(Event::Snapshot(_))));
        engine.set_own(Time::ZERO, OwnAttributes::Serving(Serving::Serving)).expect("it fits");
        while let Some(event) = engine.poll_event() {
            publisher.add_event(event);
        }
        publisher.publish_changes(&engine, start, Time::ZERO);
        assert!(events.try_next().is_none(), "too early");
        publisher.flush(&engine, start, Time::ZERO);
        drop(publisher);
        assert!(matches!(events.next().await, Some(Event::Updated(_))));
        assert!(events.next().await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_process_knows_itself_under_another_instance() {
        let (mut publisher, _events) = publisher(&engine());
        publisher.publish_changes(&engine_with("a", 2), Instant::now(), Time::ZERO);
        let own = publisher.shared.own("a").expect("this process");
        assert_eq!(own.life().instance.as_u64(), 2);
    }
}
