//! One simulated node: a host with an address, and its process while one runs.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headcount_seal::{Key, KeyList, Keyring, Sealer};
use headcount_state::{Instance, KeyIds, Life, MemberId, Name, Serving, Tags, Time};
use headcount_store::Store;
use headcount_swim::{Config, Engine, Identity, Will};

use crate::simulation::clock::ProcessClock;
use crate::simulation::frozen_processes::Freeze;
use crate::simulation::slow_processes::Slowness;
use crate::util::random::derive;

/// Wall-clock time at which every scenario begins, in Unix milliseconds: 1 January 2030.
pub(crate) const EPOCH_MS: u64 = 1_893_456_000_000;

/// A host. Its process, if any, has a memory of its own.
///
/// Fields that every event reads come first: with thousands of nodes, memory access dominates the
/// cost of an event.
#[derive(Debug)]
#[repr(C, align(64))]
pub(crate) struct Node {
    /// Set while the process is frozen, or still reads its backlog.
    pub(crate) freeze: Option<Box<Freeze>>,
    pub(crate) slowness: Option<Box<Slowness>>,
    pub(crate) address: SocketAddr,
    /// Until this time, a proxy in front of the host refuses datagrams.
    pub(crate) closed_until: Time,
    pub(crate) running: Option<Running>,
    /// Its label in scenarios.
    pub(crate) label: String,
    pub(crate) name: Name,
    /// Configuration of its engines. Only the cluster id may differ between nodes.
    pub(crate) config: Arc<Config>,
    /// Number of processes started so far.
    pub(crate) starts: u64,
    /// How far the wall clock is behind.
    pub(crate) clock_behind: Duration,
    /// How far the wall clock has jumped.
    pub(crate) jumped_us: i64,
    /// Drift of the monotonic clock in parts per million; positive is fast.
    pub(crate) fast_ppm: i64,
    /// The life and the will of the latest process when it started.
    pub(crate) life: Option<(Life, Will)>,
    /// The next process resumes from a snapshot with this life and will.
    pub(crate) resumes: Option<(Life, Will)>,
    /// Its own seeds, if they differ from the common ones.
    pub(crate) seeds: Option<Vec<SocketAddr>>,
    /// Addresses of live members that the last process knew.
    pub(crate) kept: Vec<SocketAddr>,
    /// Whether the next process uses these addresses as seeds.
    pub(crate) uses_kept: bool,
    /// The host is down: connection attempts time out instead of being refused.
    pub(crate) silent: bool,
}

#[derive(Debug)]
#[repr(C)]
pub(crate) struct Running {
    /// Its next wake-up. Other queued wake-ups are ignored.
    pub(crate) wake: Option<Time>,
    /// Its number among all processes.
    pub(crate) process: usize,
    pub(crate) clock: ProcessClock,
    /// When the occupancy of its engine is sampled next.
    pub(crate) inspection: Time,
    /// The table hash when the process's own record was last inspected.
    pub(crate) sync: u64,
    /// Whether the process was in rejoin back-off at that inspection.
    pub(crate) backs_off: bool,
    /// It is leaving, and waits for acknowledgements.
    pub(crate) leaving: bool,
    /// Encrypts its datagrams, if the scenario wants that.
    pub(crate) sealer: Option<Box<Sealer>>,
    pub(crate) engine: Engine,
    /// The keys of all members, if the scenario has any.
    pub(crate) store: Option<Box<Store>>,
    /// Its requests without a reply, by peer.
    pub(crate) calls: BTreeMap<MemberId, u64>,
}

impl Running {
    pub(crate) fn new(engine: Engine, process: usize, clock: ProcessClock, now: Time) -> Running {
        let wake = None;
        let inspection = now;
        let sync = 0;
        let backs_off = false;
        let leaving = false;
        Running {
            engine,
            process,
            clock,
            wake,
            leaving,
            inspection,
            sync,
            backs_off,
            sealer: None,
            store: None,
            calls: BTreeMap::new(),
        }
    }

    /// Encrypts datagrams from now on, with the key that all nodes share.
    pub(crate) fn seal(&mut self) {
        let keys = vec![Key::from_bytes([1; Key::BYTES])];
        let keyring =
            Keyring::new(self.engine.config().cluster, &KeyList { keys, ..KeyList::default() });
        self.sealer = Some(Box::new(Sealer::new(keyring, self.engine.table().own_id())));
    }
}

impl Node {
    pub(crate) fn new(label: String, name: Name, address: SocketAddr, config: Arc<Config>) -> Node {
        Node {
            label,
            name,
            config,
            address,
            running: None,
            closed_until: Time::ZERO,
            starts: 0,
            clock_behind: Duration::ZERO,
            jumped_us: 0,
            fast_ppm: 0,
            life: None,
            resumes: None,
            seeds: None,
            kept: Vec::new(),
            uses_kept: false,
            slowness: None,
            freeze: None,
            silent: false,
        }
    }

    /// Makes the engine of a new process on this host, which is node number `index`.
    pub(crate) fn boot(
        &mut self,
        index: usize,
        seed: u64,
        now: Time,
        with_will: bool,
    ) -> Result<(Engine, Instance), String> {
        self.starts += 1;
        let number = ((index as u64) << 32) | self.starts;
        let drawn = derive(seed, "instance", number);
        let will = Will::new(self.name.id(), u128::from(drawn).to_le_bytes());
        let instance = if with_will { will.instance() } else { Instance::from_u64(drawn) };
        let instance = instance.ok_or("it drew no instance; use another seed")?;

        let generation = self.unix_ms(now);
        let (life, will) = self.resumes.take().unwrap_or((Life { generation, instance }, will));
        self.life = Some((life, will));

        let own = Identity {
            name: self.name.clone(),
            address: self.address,
            life,
            tags: Tags::new(),
            zone: String::new(),
            serving: Serving::Serving,
            keys: KeyIds::PLAIN,
        };

        let seed = derive(seed, "engine", number);
        let engine = Engine::new(Arc::clone(&self.config), own, seed, now);
        let mut engine = engine.map_err(|error| error.to_string())?;
        if with_will {
            engine.enable_wills(will);
        }
        Ok((engine, life.instance))
    }

    /// The time on the wall clock of the host.
    fn unix_ms(&self, now: Time) -> u64 {
        let behind_ms = u64::try_from(self.clock_behind.as_millis()).unwrap_or(u64::MAX);
        let right = (EPOCH_MS + now.as_millis()).saturating_sub(behind_ms);
        right.saturating_add_signed(self.jumped_us / 1_000)
    }

    /// Whether datagrams to this address reach its process, if one runs.
    pub(crate) fn is_open(&self, address: SocketAddr, now: Time) -> bool {
        self.address == address && now >= self.closed_until
    }

    /// What the node sends on the network instead of `datagram`. `None`: nothing.
    pub(crate) fn seal(&mut self, datagram: &Bytes) -> Option<Bytes> {
        let sealer = self.running.as_mut().and_then(|running| {
            Some((running.engine.table().own_life().instance, running.sealer.as_mut()?))
        });
        let Some((instance, sealer)) = sealer else { return Some(datagram.clone()) };
        sealer.seal(instance, datagram).map(Bytes::copy_from_slice)
    }

    pub(crate) fn is_impaired(&self) -> bool {
        self.freeze.is_some() || self.slowness.is_some()
    }

    /// Whether it has a process that is not leaving.
    pub(crate) fn is_member(&self) -> bool {
        self.running.as_ref().is_some_and(|running| !running.leaving)
    }

    /// Lets the wall clock jump, and sets the drift of the monotonic clock.
    pub(crate) fn set_clocks(&mut self, now: Time, jump_us: i64, fast_ppm: i64) {
        self.jumped_us = self.jumped_us.saturating_add(jump_us);
        self.fast_ppm = fast_ppm;
        let unix_ms = self.unix_ms(now);
        if let Some(running) = self.running.as_mut() {
            running.clock.set_rate(now, fast_ppm);
            if jump_us != 0 {
                running.engine.set_wall_clock(running.clock.local(now), unix_ms);
            }
        }
    }

    /// Sets the seeds of the running process and of later ones.
    pub(crate) fn set_seeds(&mut self, seeds: Vec<SocketAddr>) {
        if let Some(running) = self.running.as_mut() {
            running.engine.set_seeds(seeds.clone());
        }
        self.seeds = Some(seeds);
    }

    /// The seeds of the next process: its own ones or else the common ones, and the addresses that
    /// its host kept.
    pub(crate) fn seeds(&self, of_all: &[SocketAddr]) -> Vec<SocketAddr> {
        let mut seeds: Vec<SocketAddr> = Vec::new();
        let kept = self.kept.iter().filter(|_| self.uses_kept);
        for seed in self.seeds.as_deref().unwrap_or(of_all).iter().chain(kept) {
            if *seed != self.address && !seeds.contains(seed) {
                seeds.push(*seed);
            }
        }
        seeds
    }
}
