//! Random schedules: writes, lost and repeated messages, restarts, resumed machines and forgotten
//! members. Readers must see only states that an owner really had, never an earlier one after a
//! later one, and in the end the last. Without any one of the rules some schedule breaks that.
//! Under small limits, deletions must take no room from what lives.

#![expect(clippy::unwrap_used, reason = "a helper's failure is the test's failure")]

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use headcount_state::{Instance, Name, Time};
use headcount_store::{
    Batch, Change, EntryChange, Item, Key, Limits, MapName, MapWatch, Message, Output, Owner,
    Rules, Store, Update, Watch,
};
use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

const MEMBERS: usize = 4;
const STEPS: usize = 300;
const SCHEDULES: u64 = 600;

type Keys = BTreeMap<Key, Bytes>;

struct Node {
    store: Store,
    name: Name,
    owner: Owner,
    /// A copy of the machine, from which it may be resumed.
    copy: Store,
    /// The revision last seen of each process.
    seen: BTreeMap<Owner, u64>,
    watch: Watch,
    watched: BTreeMap<Name, Keys>,
    /// The latest write seen of each entry of the shared maps.
    writes: BTreeMap<(u32, Key), u64>,
    map_watch: MapWatch,
    map_watched: Keys,
}

/// A shared map whose entries live so many seconds.
fn map(lifetime_s: u32) -> MapName {
    MapName { name: "map".into(), lifetime_s }
}

fn entries(store: &Store, map: &MapName) -> Keys {
    let all = store.entries(map);
    all.filter_map(|entry| Some((entry.key.clone(), entry.value.clone()?))).collect()
}

/// A message under way.
#[derive(Clone)]
enum Sent {
    Datagram(Message),
    Request(Message),
    Reply(Message),
}

struct World {
    now: Time,
    random: Xoshiro256PlusPlus,
    rules: Rules,
    limits: Limits,
    nodes: Vec<Node>,
    /// All states that each process ever had.
    past: BTreeMap<Owner, BTreeSet<Keys>>,
    /// Messages under way, with their sender and receiver. They arrive in any order, several times
    /// or never.
    messages: Vec<(usize, usize, Sent)>,
    processes: u64,
    writes: u32,
}

fn keys(store: &Store, member: &Name) -> Keys {
    let all = store.prefix("").filter(|(name, ..)| *name == member);
    all.map(|(_, key, value)| (key.clone(), value.clone())).collect()
}

impl World {
    fn new(seed: u64, rules: Rules, members: usize) -> World {
        World::with_limits(seed, rules, members, Limits::default())
    }

    fn with_limits(seed: u64, rules: Rules, members: usize, limits: Limits) -> World {
        let mut world = World {
            now: Time::ZERO,
            random: Xoshiro256PlusPlus::seed_from_u64(seed),
            rules,
            limits,
            nodes: Vec::new(),
            past: BTreeMap::new(),
            messages: Vec::new(),
            processes: 0,
            writes: 0,
        };
        for index in 0..members {
            let node = world.start(index);
            world.nodes.push(node);
        }
        (0..members).for_each(|index| world.tell_table(index));
        world
    }

    fn any(&mut self) -> usize {
        self.random.random_range(0..self.nodes.len())
    }

    fn start(&mut self, index: usize) -> Node {
        self.processes += 1;
        let name = Name::new(&format!("node-{index}")).unwrap();
        let instance = Instance::from_u64(self.processes).unwrap();
        let owner = Owner { member: name.id(), instance };
        let mut store = Store::new(self.now, &name, instance, self.limits, self.processes);
        store.set_rules(self.rules);
        self.past.insert(owner, BTreeSet::from([Keys::new()]));
        let (copy, watch) = (store.clone(), Watch::new(""));
        store.set_unix_time(self.now, self.now.as_millis());
        Node {
            name,
            store,
            owner,
            copy,
            seen: BTreeMap::new(),
            watch,
            watched: BTreeMap::new(),
            writes: BTreeMap::new(),
            map_watch: MapWatch::new(map(0)),
            map_watched: Keys::new(),
        }
    }

    /// Brings the member table of a node up to date.
    fn tell_table(&mut self, index: usize) {
        let present: Vec<(Name, Instance)> =
            self.nodes.iter().map(|node| (node.name.clone(), node.owner.instance)).collect();
        for (name, instance) in present {
            self.nodes[index].store.set_member(&name, instance, true);
        }
    }

    fn write(&mut self, index: usize) {
        let mut batch = Batch::default();
        for _ in 0..self.random.random_range(1..3) {
            let key = format!("k{}", self.random.random_range(0..5));
            self.writes += 1;
            match self.random.random_bool(0.5) {
                true => batch.set(key, self.writes.to_string()),
                false => batch.delete(key),
            };
        }
        self.nodes[index].store.write(self.now, batch).unwrap();
    }

    fn put(&mut self, index: usize) {
        self.writes += 1;
        let value = self.random.random_bool(0.6).then(|| self.writes.to_string().into());
        let (key, lifetime) = (self.random.random_range(0..3), self.random.random_range(0..2) * 3);
        let (store, now) = (&mut self.nodes[index].store, self.now);
        store.put(now, &map(lifetime), format!("k{key}"), value, None).unwrap();
    }

    /// A member sends all that it has to send.
    fn drain(&mut self, index: usize) {
        self.nodes[index].store.tick(self.now);
        while let Some(output) = self.nodes[index].store.poll_output() {
            let (peer, sent) = match output {
                Output::Tell(peer, message) => (peer, Sent::Datagram(message)),
                Output::Ask(peer, message) => (peer, Sent::Request(message)),
            };
            let to = self.nodes.iter().position(|node| node.owner.member == peer).unwrap();
            self.messages.push((index, to, sent));
        }
    }

    /// A member hears the hash of another one.
    fn heartbeat(&mut self, from: usize, to: usize) {
        if self.nodes[from].store.sum() != self.nodes[to].store.sum() {
            let peer = self.nodes[from].owner.member;
            self.nodes[to].store.differs_from(self.now, peer);
            self.drain(to);
        }
    }

    fn deliver(&mut self, (from, to, sent): (usize, usize, Sent)) {
        let peer = self.nodes[from].owner.member;
        let store = &mut self.nodes[to].store;
        match sent {
            Sent::Datagram(message) => store.hear(self.now, peer, &message),
            Sent::Request(message) => {
                let reply = store.answer_at(self.now, &message);
                self.messages.push((to, from, Sent::Reply(reply)));
            }
            Sent::Reply(message) => store.answered(self.now, peer, Some(&message)),
        }
        self.drain(to);
    }

    /// A message gets lost. The caller notices a lost request or reply.
    fn lose(&mut self, (from, to, sent): (usize, usize, Sent)) {
        let (caller, peer) = match sent {
            Sent::Datagram(_) => return,
            Sent::Request(_) => (from, to),
            Sent::Reply(_) => (to, from),
        };
        let peer = self.nodes[peer].owner.member;
        self.nodes[caller].store.answered(self.now, peer, None);
    }

    /// A machine goes on from its copy.
    fn resume(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        node.store = node.copy.clone();
        // Its connections are gone.
        for peer in self.nodes.iter().map(|node| node.owner.member).collect::<Vec<_>>() {
            self.nodes[index].store.answered(self.now, peer, None);
        }
        let node = &mut self.nodes[index];
        // A resumed machine has forgotten what it read, too.
        (node.seen, node.watch) = (BTreeMap::new(), Watch::new(""));
        node.watched.clear();
        node.writes.clear();
        (node.map_watch, node.map_watched) = (MapWatch::new(map(0)), Keys::new());
    }

    fn step(&mut self) {
        self.step_with(World::write, World::put);
    }

    fn step_with(&mut self, write: fn(&mut World, usize), put: fn(&mut World, usize)) {
        self.now += Duration::from_millis(self.random.random_range(0..200));
        let (a, b) = (self.any(), self.any());
        match self.random.random_range(0..100) {
            0..15 => write(self, a),
            15..20 => put(self, a),
            20..30 => self.drain(a),
            30..40 if a != b => self.heartbeat(a, b),
            40..90 if !self.messages.is_empty() => {
                let at = self.random.random_range(0..self.messages.len());
                match self.random.random_range(0..10) {
                    0 => {
                        let lost = self.messages.swap_remove(at);
                        self.lose(lost);
                    }
                    // Some arrive again later.
                    1..3 => self.deliver(self.messages[at].clone()),
                    _ => {
                        let message = self.messages.swap_remove(at);
                        self.deliver(message);
                    }
                }
            }
            90..94 => self.tell_table(a),
            94 => {
                let node = self.start(a);
                self.nodes[a] = node;
            }
            95 => self.nodes[a].copy = self.nodes[a].store.clone(),
            96 => self.resume(a),
            97 => {
                let member = self.nodes[b].owner.member;
                self.nodes[a].store.remove_member(member);
                if a != b {
                    self.nodes[a].seen.retain(|owner, _| owner.member != member);
                }
            }
            _ => {}
        }
        for node in &self.nodes {
            let own = keys(&node.store, &node.name);
            self.past.get_mut(&node.owner).unwrap().insert(own);
        }
    }

    /// Nothing gets lost any more, and members hear each other's hashes.
    fn settle(&mut self) {
        (0..self.nodes.len()).for_each(|index| self.tell_table(index));
        for _ in 0..40 * self.nodes.len() {
            self.now += Duration::from_millis(300);
            let (a, b) = (self.any(), self.any());
            if a != b {
                self.heartbeat(a, b);
            }
            while let Some(message) = self.messages.pop() {
                self.deliver(message);
            }
        }
    }

    /// The first wrong thing that a reader sees.
    fn check(&mut self) -> Result<(), String> {
        let names: Vec<Name> = self.nodes.iter().map(|node| node.name.clone()).collect();
        for (index, node) in self.nodes.iter_mut().enumerate() {
            for held in node.store.held().filter(|held| held.revision > 0) {
                let Item::Keys(owner) = held.item else { continue };
                let past = &self.past[&owner];
                let name = names.iter().find(|name| name.id() == owner.member);
                let keys = keys(&node.store, name.unwrap());
                if !past.contains(&keys) {
                    return Err(format!("{index} reads what never was: {held:?} {keys:?}"));
                }
                let seen = node.seen.entry(owner).or_default();
                if held.revision < std::mem::replace(seen, held.revision) {
                    return Err(format!("{index} reads an earlier state again: {held:?}"));
                }
            }
            while let Some(change) = node.watch.next(&node.store) {
                match change {
                    Change::Set { member, key, value } => {
                        node.watched.entry(member).or_default().insert(key, value);
                    }
                    Change::Deleted { member, key } => {
                        node.watched.entry(member).or_default().remove(&key);
                    }
                    Change::Reset { member } => drop(node.watched.remove(&member)),
                }
            }
            for map in [map(0), map(3)] {
                for entry in node.store.entries(&map) {
                    let written = entry.written_ms;
                    let latest =
                        node.writes.entry((map.lifetime_s, entry.key.clone())).or_default();
                    if written < std::mem::replace(latest, written) {
                        return Err(format!("{index} reads an overwritten entry again: {entry:?}"));
                    }
                }
            }
            while let Some(change) = node.map_watch.next(&node.store) {
                match change {
                    EntryChange::Set { key, value } => drop(node.map_watched.insert(key, value)),
                    EntryChange::Deleted { key } => drop(node.map_watched.remove(&key)),
                }
            }
            if node.map_watched != entries(&node.store, &map(0)) {
                return Err(format!("{index} watches another map than it reads"));
            }
            for other in &names {
                let watched = node.watched.get(other).cloned().unwrap_or_default();
                if watched != keys(&node.store, other) {
                    return Err(format!("{index} watches something else than it reads"));
                }
            }
        }
        Ok(())
    }

    fn check_equal(&self) -> Result<(), String> {
        let maps = self.nodes.iter().map(|node| entries(&node.store, &map(0)));
        if maps.collect::<BTreeSet<Keys>>().len() > 1 {
            return Err("shared maps differ".to_owned());
        }
        for owner in &self.nodes {
            let own = keys(&owner.store, &owner.name);
            if self.nodes.iter().any(|node| keys(&node.store, &owner.name) != own) {
                return Err("not all hold the last state of its owner".to_owned());
            }
            if owner.store.sum() != self.nodes[0].store.sum() {
                let held = |node: &Node| node.store.held().collect::<Vec<_>>();
                let all: Vec<_> = self.nodes.iter().map(held).collect();
                return Err(format!("equal states have different sums: {all:#?}"));
            }
        }
        Ok(())
    }
}

fn run(seed: u64, rules: Rules) -> Result<(), String> {
    let mut world = World::new(seed, rules, MEMBERS);
    for _ in 0..STEPS {
        world.step();
        world.check()?;
    }
    world.settle();
    world.check()?;
    world.check_equal()
}

/// Few deletions are remembered, so that some are forgotten in each schedule.
fn rules() -> Rules {
    Rules { deletions_kept: 2, ..Rules::default() }
}

#[test]
fn readers_see_only_states_that_the_owner_had_and_converge_on_the_latest() {
    for seed in headcount_tiers::seeds(0..SCHEDULES / 4, SCHEDULES * 4) {
        run(seed, rules()).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
}

#[test]
fn without_any_one_rule_some_schedule_fails() {
    type SwitchOff = fn(&mut Rules);
    let without: [(&str, SwitchOff); 6] = [
        ("one process", |rules| rules.one_process = false),
        ("revisions rise", |rules| rules.revisions_rise = false),
        ("sums match", |rules| rules.sums_match = false),
        ("the owner forgets", |rules| rules.owner_forgets = false),
        ("a resumed owner climbs", |rules| rules.resumed_owner_climbs = false),
        ("the latest write wins", |rules| rules.latest_wins = false),
    ];
    for (name, switch_off) in without {
        let mut rules = rules();
        switch_off(&mut rules);
        let failed = (0..SCHEDULES).any(|seed| run(seed, rules).is_err());
        assert!(failed, "no schedule needs the rule: {name}");
    }
}

/// Room for about ten keys of each member, and ten entries.
const ROOM_BYTES: usize = 500;

impl World {
    /// Sets a key that never existed, or deletes a living one.
    fn new_or_deleted(&mut self, living: Keys) -> (Key, Option<Bytes>) {
        self.writes += 1;
        let value = vec![7; self.random.random_range(0..30)];
        match living.into_keys().nth(self.random.random_range(0..8)) {
            Some(key) => (key, None),
            None => (format!("k{}", self.writes).into(), Some(value.into())),
        }
    }

    /// Writes or deletes a key and an entry. Only a new one may be refused.
    fn churn(&mut self, index: usize) {
        let map = map(self.random.random_range(0..2) * 3);
        let (key, value) = self.new_or_deleted(entries(&self.nodes[index].store, &map));
        let is_new = value.is_some();
        assert!(self.nodes[index].store.put(self.now, &map, key, value, None).is_ok() || is_new);
        match self.new_or_deleted(keys(&self.nodes[index].store, &self.nodes[index].name)) {
            (key, Some(value)) => drop(self.nodes[index].store.set(self.now, key, value)),
            (key, None) => assert!(self.nodes[index].store.delete(self.now, key).is_ok()),
        }
    }
}

/// Whether a write fits that fills the room beside what lives, and none that is a byte longer.
/// `overhead` is what a key takes besides its text and its value.
fn has_exact_room(living: &[Keys], overhead: usize, fits: impl Fn(&str, Bytes) -> bool) -> bool {
    let used = living.iter().flatten().map(|(key, value)| overhead + key.len() + value.len());
    let fits = |bytes| fits("probe", vec![7; bytes].into());
    match ROOM_BYTES.checked_sub(used.sum::<usize>() + overhead + "probe".len()) {
        Some(rest) => fits(rest) && !fits(rest + 1),
        None => !fits(0),
    }
}

#[test]
fn live_entries_can_use_the_full_capacity_after_any_writes_and_deletions() {
    let limits = Limits { member_bytes: ROOM_BYTES, shared_bytes: ROOM_BYTES, ..Limits::default() };
    for seed in 0..SCHEDULES / 20 {
        let mut world = World::with_limits(seed, rules(), MEMBERS, limits);
        for step in 0..2 * STEPS {
            world.step_with(World::churn, World::churn);
            let (Node { store, name, .. }, now) = (&world.nodes[step % MEMBERS], world.now);
            let set = |key: &str, value| store.clone().set(now, key, value).is_ok();
            assert!(has_exact_room(&[keys(store, name)], 32, set), "seed {seed}, step {step}");
            let put =
                |key: &str, value| store.clone().put(now, &map(0), key, Some(value), None).is_ok();
            let living = [0, 3].map(|lifetime_s| entries(store, &map(lifetime_s)));
            assert!(has_exact_room(&living, 32 + "map".len(), put), "seed {seed}, step {step}");
        }
        world.settle();
        assert_eq!(world.check_equal(), Ok(()), "seed {seed}");
    }
}

/// Bytes that a message takes, about.
fn length(sent: &Sent) -> usize {
    let (Sent::Datagram(message) | Sent::Request(message) | Sent::Reply(message)) = sent;
    let updates: usize = message.updates.iter().map(Update::len).sum();
    updates + 40 * (message.held.len() + message.samples.len()) + 12 * message.symbols.len()
}

#[test]
fn a_newcomer_asks_each_member_for_a_part() {
    let (members, mut world) = (20, World::new(1, Rules::default(), 21));
    for node in &mut world.nodes[..members] {
        let value = vec![7; 50_000];
        let store = &mut node.store;
        (0..4).for_each(|key| drop(store.set(Time::ZERO, format!("k{key}"), value.clone())));
    }
    let newcomer = world.start(members);
    world.nodes[members].store.set_member(&newcomer.name, newcomer.owner.instance, false);
    world.settle();
    world.nodes[members] = newcomer;
    world.tell_table(members);
    world.heartbeat(0, members);
    let mut sent = vec![0; members + 1];
    while let Some(message) = world.messages.pop() {
        sent[message.0] += length(&message.2);
        world.deliver(message);
    }
    assert_eq!(world.check_equal(), Ok(()));
    // All keys take 4 MB.
    assert!(sent[..members].iter().all(|bytes| *bytes < 1_100_000), "{sent:?}");
}

#[test]
fn a_value_that_fits_no_datagram_reaches_all() {
    let mut world = World::new(1, Rules::default(), 10);
    world.nodes[3].store.set(Time::ZERO, "large", vec![7; 5_000]).unwrap();
    world.drain(3);
    world.settle();
    assert_eq!(world.check_equal(), Ok(()));
    assert_eq!(world.nodes[9].store.get("node-3", "large").map(Bytes::len), Some(5_000));
}

#[test]
fn a_refresh_does_not_pass_the_keys_of_an_earlier_process_as_fresh() {
    let refresh = |world: &mut World| {
        let request = world.nodes[0].store.refresh_request(world.nodes[1].owner.member).unwrap();
        let reply = world.nodes[1].store.answer_at(world.now, &request);
        let reader = &mut world.nodes[0].store;
        (reader.refreshed(&reply), reader.get("node-1", "key").is_some())
    };
    let mut world = World::new(1, Rules::default(), 2);
    world.nodes[1].store.set(Time::ZERO, "key", "value").unwrap();
    assert_eq!(refresh(&mut world), (true, true));
    world.nodes[1] = world.start(1);
    assert_eq!(refresh(&mut world), (false, true));
    world.tell_table(0);
    assert_eq!(refresh(&mut world), (true, false));
}

impl World {
    /// Members that have caught up, and share a map with this many entries.
    fn with_map(seed: u64, rules: Rules, members: usize, entries: usize) -> World {
        let mut world = World::new(seed, rules, members);
        world.nodes.iter_mut().for_each(|node| node.store.set_complete());
        world.burst(0, 0..entries, Some(10));
        world.run_for(Duration::from_secs(5), |_| true);
        assert!(world.has_equal_sums());
        world
    }

    /// Writes values of this length to the numbered keys, or deletes them. Returns the bytes written,
    /// as the limits count them.
    fn burst(&mut self, index: usize, keys: Range<usize>, value_bytes: Option<usize>) -> usize {
        self.writes += 1;
        let value = value_bytes.map(|bytes| Bytes::from(format!("{:bytes$}", self.writes)));
        let store = &mut self.nodes[index].store;
        let put = |number: usize| {
            let key = format!("k{number}");
            store.put(self.now, &map(0), key.as_str(), value.clone(), None).unwrap();
            32 + "map".len() + key.len() + value_bytes.unwrap_or(0)
        };
        keys.map(put).sum()
    }

    /// Each message takes 10 ms if it `arrives`, and each member sends two heartbeats a second.
    /// Returns the bytes that were sent.
    fn run_for(
        &mut self,
        time: Duration,
        arrives: impl Fn(&(usize, usize, Sent)) -> bool,
    ) -> usize {
        let (end, mut bytes) = (self.now + time, 0);
        while self.now < end {
            self.now += Duration::from_millis(10);
            for message in std::mem::take(&mut self.messages) {
                bytes += length(&message.2);
                if arrives(&message) { self.deliver(message) } else { self.lose(message) }
            }
            for index in 0..self.nodes.len() {
                let peer = self.any();
                if peer != index && self.random.random_bool(0.02) {
                    self.heartbeat(index, peer);
                }
                self.drain(index);
            }
        }
        bytes
    }

    fn has_equal_sums(&self) -> bool {
        self.nodes.iter().all(|node| node.store.sum() == self.nodes[0].store.sum())
    }
}

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_burst_costs_each_peer_at_most_five_times_its_size_and_arrives_within_a_second() {
    for (members, entries) in [(3, 50_000), (12, 10_000)] {
        let mut world = World::with_map(1, Rules::default(), members, entries);
        for (writer, writes, value_bytes) in [(0, 2_000, 10), (1, 8_000, 10), (2, 1_000, 1_000)] {
            let written = world.burst(writer, 0..writes, Some(value_bytes));
            let mut sent = world.run_for(SECOND, |_| true);
            assert!(world.has_equal_sums(), "{members} members, {writes} writes");
            sent += world.run_for(SECOND * 10, |_| true);
            assert!(sent <= 5 * written * (members - 1), "{members}: {sent} B for {written} B");
        }
    }
}

/// The bytes that the repair of a missed burst takes, in multiples of the burst.
fn cost_of_a_missed_burst(rules: Rules) -> usize {
    let mut world = World::with_map(1, rules, 2, 40_000);
    let written = world.burst(0, 0..2_000, Some(10));
    world.run_for(SECOND * 3, |_| false);
    let sent = world.run_for(SECOND * 20, |_| true);
    assert!(world.has_equal_sums());
    sent.div_ceil(written)
}

#[test]
fn a_member_that_has_missed_a_burst_fetches_the_changes_and_does_not_compare_all_entries() {
    assert!(cost_of_a_missed_burst(Rules::default()) <= 5);
    assert!(cost_of_a_missed_burst(Rules { pulls_changes: false, ..Rules::default() }) > 10);
}

#[test]
fn a_difference_that_no_sample_shows_is_repaired_even_under_constant_bursts() {
    let mut world = World::with_map(1, Rules::default(), 2, 3_000);
    // Both get the same entries, except for old ones that lie between the samples.
    let put = |world: &mut World, index: usize, key: String| {
        let store = &mut world.nodes[index].store;
        store.put(world.now, &map(0), key, Some("v".into()), Some(1)).unwrap();
    };
    (0..1_500).for_each(|number| put(&mut world, 0, format!("hidden{number}")));
    for number in 0..20_000 {
        (0..2).for_each(|index| put(&mut world, index, format!("common{number}")));
    }
    world.run_for(SECOND, |_| false);

    let hide_samples = |world: &mut World| {
        for (_, _, Sent::Datagram(message) | Sent::Request(message) | Sent::Reply(message)) in
            &mut world.messages
        {
            message.samples.retain(|sample| sample.after > 20_000);
        }
    };
    for step in 0..4_000 {
        if step % 100 == 0 {
            world.burst(0, 0..300, Some(10));
        }
        hide_samples(&mut world);
        world.run_for(Duration::from_millis(10), |_| true);
    }
    assert_eq!(world.nodes[1].store.map_prefix(&map(0), "hidden", None).count(), 1_500);
}

#[test]
fn bursts_converge_despite_loss_restarts_and_forgotten_deletions() {
    // About 1,500 deletions are remembered.
    let limits = Limits { shared_bytes: 240_000, ..Limits::default() };
    let mut pulls = 0;
    for seed in headcount_tiers::seeds(0..6, 200) {
        let mut world = World::with_limits(seed, rules(), MEMBERS, limits);
        world.nodes.iter_mut().for_each(|node| node.store.set_complete());
        let burst = |world: &mut World, index: usize| {
            let first = world.random.random_range(0..3_000);
            let keys = first..first + world.random.random_range(100..1_500);
            let value_bytes = world.random.random_bool(0.6).then_some(10);
            world.burst(index, keys, value_bytes);
        };
        for _ in 0..STEPS {
            world.step_with(World::write, burst);
            let is_pull =
                |sent: &Sent| matches!(sent, Sent::Request(it) if it.changes_after.is_some());
            pulls += world.messages.iter().filter(|(_, _, sent)| is_pull(sent)).count();
        }
        (0..MEMBERS).for_each(|index| world.tell_table(index));
        world.run_for(SECOND * 60, |_| true);
        assert_eq!(world.check().and(world.check_equal()), Ok(()), "seed {seed}");
    }
    assert!(pulls > 0, "no history has pulled changes");
}
