//! How the time for writes and deletions grows with the number of keys. A peer and its readers
//! follow every change. The times depend on the CPU's caches, so this asserts nothing. The test
//! `cost` bounds the work by counting it.
//!
//! ```text
//! cargo bench -p headcount-store --bench scaling
//! ```

#![allow(clippy::print_stdout, reason = "a program for the terminal")]
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "it measures wall time")]

use std::hint::black_box;
use std::time::{Duration, Instant};

use headcount_state::{Instance, Name, Time};
use headcount_store::{Limits, MapName, MapWatch, Message, Store, Update, Watch};

const SIZES: [u64; 2] = [10_000, 100_000];

/// The fastest of this many runs counts, because other processes can only slow a run down.
const RUNS: usize = 5;

/// A member that writes, and a peer with a watch.
struct Pair {
    owner: Store,
    peer: Store,
    watch: Watch,
}

impl Pair {
    fn new() -> Pair {
        let [owner, peer] = ["owner", "peer"].map(|name| Name::new(name).expect("a name"));
        let instance = Instance::from_u64(1).expect("not zero");
        let limits = Limits { member_bytes: 16 << 20, ..Limits::default() };
        let store = |name| Store::new(Time::ZERO, name, instance, limits, 1);
        let mut pair = Pair { owner: store(&owner), peer: store(&peer), watch: Watch::new("") };
        pair.peer.set_member(&owner, instance, true);
        pair
    }

    /// The peer fetches what it lacks, and its watch reads the changes.
    fn follow(&mut self) {
        let request = Message { held: self.peer.held().collect(), ..Message::default() };
        for update in self.owner.answer_at(Time::ZERO, &request).updates {
            if let Update::Keys(delta) = update {
                self.peer.receive(&delta);
            }
        }
        while black_box(self.watch.next(&self.peer)).is_some() {}
    }

    fn set(&mut self, number: u64) {
        self.owner.set(Time::ZERO, key(number), "value").expect("within the limits");
    }
}

fn key(number: u64) -> String {
    format!("key/{number:06}")
}

/// Readers hold the keys during each write, as those of `watch_serving` do.
fn set_keys(count: u64) -> Duration {
    let (mut pair, start) = (Pair::new(), Instant::now());
    for number in 0..count {
        let held = [&pair.owner, &pair.peer].map(|store| store.keys_of(pair.owner.owner()));
        pair.set(number);
        pair.follow();
        black_box(held);
    }
    start.elapsed()
}

/// The peer follows after every 1,500 deletions.
fn delete_keys(count: u64) -> Duration {
    let mut pair = Pair::new();
    (0..count).for_each(|number| pair.set(number));
    pair.follow();
    let start = Instant::now();
    for number in 0..count {
        pair.owner.delete(Time::ZERO, key(number)).expect("a valid key");
        if number % 1_500 == 0 || number + 1 == count {
            pair.follow();
        }
    }
    start.elapsed()
}

/// The entries of a shared map expire one by one, and a watch reads each deletion.
fn expire_entries(count: u64) -> Duration {
    let (mut store, map) = (Pair::new().owner, MapName { name: "map".into(), lifetime_s: 1 });
    for ms in 1..=count {
        store.put(Time::ZERO, &map, key(ms), Some("value".into()), Some(ms)).expect("allowed");
    }
    let mut watch = MapWatch::new(map);
    while watch.next(&store).is_some() {}
    let start = Instant::now();
    for ms in 1..=count {
        store.tick(Time::from_millis(1_000 + ms));
        assert!(watch.next(&store).is_some());
    }
    start.elapsed()
}

fn main() {
    report("set keys", set_keys);
    report("delete keys", delete_keys);
    report("expire entries", expire_entries);
}

fn report(name: &str, run: fn(u64) -> Duration) {
    let fastest = |count| (0..RUNS).map(|_| run(count)).min().unwrap_or_default();
    let [small, large] = SIZES.map(fastest);
    let (ratio, [few, many]) = (large.div_duration_f64(small), SIZES);
    println!("{name:<15} {few}: {small:>8.1?}   {many}: {large:>8.1?}   ratio {ratio:.1}");
}
