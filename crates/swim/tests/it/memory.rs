//! Memory stays bounded while members join and leave all the time.

use std::time::Duration;

use crate::net::{self, Net, address, config};
use headcount_state::{Instance, Life, Status, Time, Update};
use headcount_swim::{Engine, Event};
use headcount_wire::Body;

const CYCLE: Duration = Duration::from_millis(100);

/// A member with a new name.
fn newcomer(number: u64) -> Update {
    let life = Life { generation: 1, instance: Instance::from_u64(number + 1).expect("not zero") };
    let address = ([10, 9, (number >> 8) as u8, number as u8], 7946).into();
    let name = format!("newcomer-{number}");
    net::update(net::attributes(&name, address, life, 0), 0, Status::Alive)
}

struct Watched {
    engine: Engine,
    warnings: Vec<&'static str>,
    sent: u64,
}

impl Watched {
    /// Fires due timers. Everything that the engine sends is counted and lost.
    fn tick(&mut self, now: Time) {
        if self.engine.poll_timeout().is_some_and(|at| at <= now) {
            self.engine.tick(now);
        }
        while let Some(transmit) = self.engine.poll_transmit(now) {
            self.sent += transmit.bytes.len() as u64;
        }
        while self.engine.poll_stream().is_some() {}
        while let Some(event) = self.engine.poll_event() {
            if let Event::NearlyFull { what, .. } = event {
                self.warnings.push(what);
            }
        }
    }

    fn receive(&mut self, now: Time, sender: &Engine, update: Update) {
        let cluster = sender.config().cluster;
        let datagram = net::datagram(sender, cluster, &Body::Gossip { table: None }, &[update]);
        self.engine.receive(now, address(1), &datagram);
        self.tick(now);
    }
}

#[test]
fn members_that_join_and_leave_take_bounded_memory() {
    // The thorough run has the default limits.
    let scale = if headcount_tiers::thorough() { 1 } else { 2 };
    let cycles = 100_000 / scale;
    let mut config = config();
    config.limits.graves /= scale as usize;
    let mut net = Net::converged(2, &config);
    let sender = net.kill(1);
    let mut now = net.now;
    let mut watched = Watched { engine: net.kill(0), warnings: Vec::new(), sent: 0 };
    let ttl = watched.engine.config().limits.tombstone_ttl;
    let recent = (ttl.as_millis() / CYCLE.as_millis()) as usize;
    let mut bytes_before = 0;
    for number in 0..cycles {
        let joins = newcomer(number);
        let leaves = Update::claim(joins.claim.with_status(Status::Left));
        watched.receive(now, &sender, joins);
        watched.receive(now, &sender, leaves);
        now += CYCLE;
        assert!(watched.engine.table().len() <= recent + 8, "{}", watched.engine.table().len());
        if number == cycles * 3 / 4 {
            bytes_before = watched.engine.heap_bytes();
        }
    }
    let full = watched.engine.table().occupancy();
    assert_eq!(full.graves, watched.engine.config().limits.graves, "the oldest graves made room");
    assert!(
        watched.engine.heap_bytes() <= bytes_before + bytes_before / 20,
        "memory no longer grows"
    );
    assert_eq!(watched.warnings, ["graveyard"], "reported once");

    // New members can still join.
    let last = newcomer(cycles);
    watched.receive(now, &sender, last.clone());
    assert!(watched.engine.member(last.claim.id).is_some_and(|member| member.is_live()));
    watched.receive(now, &sender, Update::claim(last.claim.with_status(Status::Left)));

    // After all records have expired, the node sends no more than one that never had them.
    now += ttl + ttl;
    watched.tick(now);
    let live = watched.engine.table().len();
    assert!(live <= 2, "{live}");
    let before = watched.sent;
    for _ in 0..600 {
        now += CYCLE;
        watched.tick(now);
    }
    let per_second = (watched.sent - before) as f64 / 60.0;
    assert!(per_second < 200.0, "{per_second}");
}
