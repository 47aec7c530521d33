//! Compares the published state with a full rebuild after every input, in a cluster with random
//! faults.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{Instance, KeyIds, Life, Name, OwnAttributes, Serving, Tags, Time};
use headcount_swim::{
    Config, Engine, Event, Identity, Member, Members, StreamEnd, StreamOpen, StreamStep,
};
use headcount_wire::ClusterId;
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};
use tokio::sync::broadcast;

use super::Publisher;
use super::tests::publisher;
use crate::published::SharedEvent;
use crate::published::key_holders::takes_keys;

const NODES: usize = 5;
const FAULTS: usize = 30;
const LATENCY: Duration = Duration::from_millis(1);

/// Further datagrams of one turn are lost, as in a full socket buffer.
const BURST_MAX: usize = 32;

/// Longer than flap damping lasts.
const FINAL_QUIET: Duration = Duration::from_secs(200);

struct Process {
    engine: Engine,
    publisher: Publisher,
    next_review: Time,
    /// An earlier snapshot, and the members that it had then.
    earlier: (Members, Vec<Member>),
    events: broadcast::Receiver<SharedEvent>,
    /// The members that a reader of the events lists.
    listed: BTreeSet<Name>,
}

struct World {
    now: Time,
    random: Xoshiro256PlusPlus,
    processes: Vec<Process>,
    /// The senders and receivers between which nothing passes.
    cuts: BTreeSet<(usize, usize)>,
    datagrams_only_cut: bool,
    /// The names of the events, and of other cases, that have occurred.
    seen: BTreeSet<&'static str>,
}

fn name(node: usize) -> Name {
    Name::new(&format!("n{node}")).expect("a name")
}

fn address(node: usize) -> SocketAddr {
    ([10, 0, 0, 1], node as u16 + 1).into()
}

impl World {
    fn new(seed: u64) -> World {
        let random = Xoshiro256PlusPlus::seed_from_u64(seed);
        let (processes, cuts, seen) = Default::default();
        let mut world =
            World { now: Time::ZERO, random, processes, cuts, datagrams_only_cut: false, seen };
        for node in 0..NODES {
            let process = world.start(node);
            world.processes.push(process);
        }
        world
    }

    fn start(&mut self, node: usize) -> Process {
        let mut config = Config::new(ClusterId::of("test"));
        config.limits.tombstone_ttl = Duration::from_secs(15);
        config.missing_ttl = Duration::from_secs(30);
        let instance = Instance::from_u64(self.random.random_range(1..u64::MAX)).expect("not zero");
        let own = Identity {
            name: name(node),
            address: address(node),
            life: Life { generation: 1_800_000_000_000 + self.now.as_millis(), instance },
            tags: Tags::new(),
            zone: String::new(),
            serving: Serving::Serving,
            keys: KeyIds::PLAIN,
        };
        let mut engine =
            Engine::new(config, own, self.random.random(), self.now).expect("in range");
        let (publisher, _) = publisher(&mut engine);
        let seed = address((node + 1) % NODES);
        engine.set_seeds(vec![seed]);
        engine.join(self.now, seed);
        let earlier = (publisher.shared.members(), engine.members().collect());
        // The channel of the other tests is too small for a burst.
        let (sender, events) = broadcast::channel(1_024);
        let (publisher, listed) =
            (Publisher { events: sender, ..publisher }, BTreeSet::from([name(node)]));
        Process { engine, publisher, next_review: self.now, earlier, events, listed }
    }

    fn add_fault(&mut self) {
        let (node, now) = (self.random.random_range(0..NODES), self.now);
        let other = (node + self.random.random_range(1..NODES)) % NODES;
        let cut_off = |node| (0..NODES).flat_map(move |other| [(node, other), (other, node)]);
        let engine = &mut self.processes[node].engine;
        match self.random.random_range(0..14) {
            0 => self.processes[node] = self.start(node),
            1 => engine.leave(now),
            2 => _ = engine.evict(now, name(other), Duration::from_secs(20), String::new()),
            3 => _ = engine.forget_members(now, vec![name(other)]),
            4 => {
                let tags = Tags::from([("at".to_owned(), now.as_millis().to_string())]);
                engine.set_own(now, OwnAttributes::Tags(tags)).expect("it fits");
            }
            5 => self.cuts.extend([(node, other), (other, node)]),
            6 => self.cuts.extend((0..NODES).map(|other| (other, node))),
            7 => self.cuts.extend(cut_off(node)),
            8 => {
                self.datagrams_only_cut = true;
                self.cuts.extend(cut_off(node));
            }
            9 => {
                for _ in 0..4 {
                    self.cuts = cut_off(node).collect();
                    self.run(Duration::from_secs(8));
                    self.cuts.clear();
                    self.run(Duration::from_secs(8));
                }
            }
            _ => (self.cuts, self.datagrams_only_cut) = Default::default(),
        }
    }

    fn run(&mut self, time: Duration) {
        let (end, mut active) = (self.now + time, VecDeque::from_iter(0..NODES));
        while self.now < end {
            let timers =
                (0..NODES).filter_map(|it| Some((self.processes[it].engine.poll_timeout()?, it)));
            let (due, node) = timers.min().expect("a timer");
            if due <= self.now {
                self.processes[node].engine.tick(self.now);
                active.push_back(node);
            }
            self.now = match active.pop_front() {
                Some(node) => {
                    active.retain(|other| *other != node);
                    self.deliver(node, &mut active);
                    self.now + LATENCY
                }
                None => due.min(end),
            };
        }
    }

    /// Publishes and sends what a node has done. Adds the receivers to `active`.
    fn deliver(&mut self, node: usize, active: &mut VecDeque<usize>) {
        self.publish(node);
        let mut sent = 0;
        while let Some(transmit) = self.processes[node].engine.poll_transmit(self.now) {
            let to = usize::from(transmit.to.port() - 1);
            sent += 1;
            if sent <= BURST_MAX && !self.cuts.contains(&(node, to)) {
                self.processes[to].engine.receive(self.now, address(node), &transmit.bytes);
                active.push_back(to);
            }
        }
        while let Some(open) = self.processes[node].engine.poll_stream() {
            active.extend([node, usize::from(open.to.port() - 1)]);
            self.connect(node, open);
        }
    }

    fn connect(&mut self, caller: usize, open: StreamOpen) {
        let (server, now) = (usize::from(open.to.port() - 1), self.now);
        let is_cut = [(caller, server), (server, caller)].iter().any(|it| self.cuts.contains(it));
        let accepted = (!is_cut || self.datagrams_only_cut)
            .then(|| self.processes[server].engine.stream_accepted(now, address(caller)));
        let Some(accepted) = accepted.flatten() else {
            let end = StreamEnd::Failed("timed out".to_owned());
            return self.processes[caller].engine.stream_closed(now, open.id, end);
        };
        let mut ends = [(caller, open.id), (server, accepted)];
        for _ in 0..100 {
            let [(node, id), (other, other_id)] = ends;
            let step = self.processes[node].engine.stream_next(now, id);
            let other = &mut self.processes[other].engine;
            match step {
                StreamStep::Send(bytes) => other.stream_frame(now, other_id, &bytes[4..]),
                StreamStep::Receive => ends.reverse(),
                StreamStep::Close => {
                    return other.stream_closed(now, other_id, StreamEnd::Finished);
                }
            }
        }
        panic!("a stream does not end");
    }

    fn publish(&mut self, node: usize) {
        let (now, Process { engine, publisher, next_review, earlier, events, listed }) =
            (self.now, &mut self.processes[node]);
        let mut named = Vec::new();
        while let Some(event) = engine.poll_event() {
            self.seen.insert(event.name());
            named.extend(event.member().map(Member::id));
            publisher.add_event(event);
        }
        publisher.publish_changes(engine, now);
        let (shown, rebuilt) = (publisher.shared.members(), engine.snapshot(now));
        let essentials =
            |it: &Member| (it.update(now), it.is_serving(), it.unreachable_from().to_vec());
        assert!(
            shown.iter().map(essentials).eq(rebuilt.iter().map(essentials)),
            "{shown:#?} {rebuilt:#?}"
        );
        assert!(named.iter().all(|id| shown.shared(*id) == rebuilt.shared(*id)));
        while let Ok(stamped) = events.try_recv() {
            self.seen.insert(stamped.event.name());
            match &stamped.event {
                Event::Missing(name) => assert!(listed.insert(name.clone())),
                Event::Removed(name) => assert!(listed.remove(name)),
                event => listed.extend(event.member().map(|member| member.name().clone())),
            }
        }
        assert_eq!(
            *listed,
            publisher.shared.read().listing().iter().map(|it| it.name().clone()).collect()
        );
        if now < *next_review {
            return;
        }
        *next_review = now + engine.config().period;
        publisher.snapshots.review();
        publisher.publish_changes(engine, now);
        let (before_review, shown, shared) = (shown, publisher.shared.members(), &publisher.shared);
        if !shown.shares_list_with(&before_review) {
            self.seen.insert("a change without an event");
        }
        assert_eq!(shown, rebuilt);
        assert_eq!(shown.live_len(), shown.live().count());
        assert_eq!(shared.directory.len(), rebuilt.len());
        assert!(rebuilt.iter().all(|it| shared.member(it.name().as_str()).as_ref() == Some(it)));
        let (_, holders) = shared.key_holders();
        assert!(holders.iter().map(|(_, it)| &**it).eq(rebuilt.iter().filter(|it| takes_keys(it))));

        let mut missing: Vec<_> = engine.missing_members().collect();
        missing.sort_by_key(|member| Reverse(member.since()));
        let expired = missing.iter().filter(|it| engine.member(it.id()).is_none()).count();
        assert_eq!(shared.read().missing.members(), missing);
        assert_eq!(shared.read().listing().expired_len(), expired);
        if expired > 0 {
            self.seen.insert("a missing member without a record");
        }

        assert!(earlier.0.iter_shared().map(|it| &**it).eq(&earlier.1), "a snapshot never changes");
        let changed = shown.changed_since(&earlier.0);
        for name in (0..NODES).map(name).filter(|name| !changed.contains(name)) {
            assert_eq!(shown.get(name.as_str()), earlier.0.get(name.as_str()));
        }
        if self.random.random_ratio(1, 20) {
            *earlier = (shown, rebuilt.iter().cloned().collect());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_published_state_equals_a_full_rebuild() {
    let mut seen = BTreeSet::new();
    for seed in 0..headcount_tiers::runs(4, 40) {
        let mut world = World::new(seed);
        for _ in 0..FAULTS {
            let time = Duration::from_millis(world.random.random_range(0..15_000));
            world.run(time);
            world.add_fault();
        }
        world.cuts.clear();
        world.run(FINAL_QUIET);
        seen.append(&mut world.seen);
    }
    let events = [
        "joined",
        "updated",
        "failed",
        "left",
        "forgotten",
        "removed",
        "evicted",
        "recovered",
        "recovery_ended",
        "unreachable",
    ];
    let cases = ["a change without an event", "a missing member without a record"];
    let absent: Vec<_> = events.iter().chain(&cases).filter(|it| !seen.contains(*it)).collect();
    assert!(absent.is_empty(), "the faults never caused {absent:?}");
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_reports_a_member_that_had_failed_before() {
    let mut world = World::new(0);
    world.run(Duration::from_secs(10));
    world.cuts.extend((0..NODES).flat_map(|other| [(4, other), (other, 4)]));
    world.run(Duration::from_secs(22));
    world.processes[0] = world.start(0);
    world.run(Duration::from_secs(3));
    assert!(world.seen.contains("missing") && world.processes[0].listed.contains(&name(4)));
}
