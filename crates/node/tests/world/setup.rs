//! The features of a history.

use std::time::Duration;

use headcount::config::Detector;
use headcount::internal::BuilderInternals;
use headcount::{Builder, GossipMode, Node, Serving};
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use crate::SECOND;
use crate::jobs::Mode;

/// A limit of the maps under which a node remembers about 270 deletions.
const TINY_MAPS_BYTES: usize = 40_000;

pub(crate) const CLUSTER: &str = "world";

#[derive(Clone, Debug)]
pub(crate) struct Random(Xoshiro256PlusPlus);

impl Random {
    pub(crate) fn new(seed: u64) -> Random {
        Random(Xoshiro256PlusPlus::seed_from_u64(seed))
    }

    /// A generator whose draws do not move this one.
    pub(crate) fn fork(&mut self) -> Random {
        Random::new(self.0.random())
    }

    pub(crate) fn below(&mut self, end: usize) -> usize {
        self.0.random_range(0..end)
    }

    pub(crate) fn chance(&mut self, probability: f64) -> bool {
        self.0.random_bool(probability)
    }

    pub(crate) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// A time up to one of these.
    pub(crate) fn up_to(&mut self, longest: &[Duration]) -> Duration {
        self.pick(longest).mul_f64(self.0.random())
    }

    pub(crate) fn shuffled(&mut self, count: usize) -> Vec<usize> {
        let mut numbers = Vec::from_iter(0..count);
        numbers.shuffle(&mut self.0);
        numbers
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Seeds {
    /// The first hosts, this many. With one, that is the README's layout.
    Fixed(usize),
    /// One DNS name, which may keep the addresses of stopped hosts.
    Name { lists_stopped: bool },
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Maps {
    Off,
    Tiny,
    /// With entries that need more than one reply.
    Large,
}

#[derive(Clone, Debug)]
pub(crate) struct Setup {
    pub(crate) size: usize,
    pub(crate) seeds: Seeds,
    pub(crate) bootstrap_expect: usize,
    /// For each host, whether it has a state file.
    pub(crate) files: Vec<bool>,
    pub(crate) detection_times: Vec<Duration>,
    pub(crate) detector: Detector,
    pub(crate) will: bool,
    pub(crate) gossip: GossipMode,
    pub(crate) is_encrypted: bool,
    /// The first hosts are the voters.
    pub(crate) voters: usize,
    /// A node serves only once it has the cluster's data.
    pub(crate) waits_for_data: bool,
    pub(crate) maps: Maps,
    /// Also the members' own keys, which share a limit with the messages.
    pub(crate) has_messages: bool,
    pub(crate) has_calls: bool,
    pub(crate) jobs: Option<Mode>,
    pub(crate) has_jobs_from_map: bool,
    pub(crate) has_owned_map: bool,
}

impl Setup {
    /// Hosts with state files, no seeds and no application.
    pub(crate) fn plain(size: usize, detector: Detector) -> Setup {
        Setup {
            size,
            seeds: Seeds::Fixed(0),
            bootstrap_expect: 1,
            files: vec![true; size],
            detection_times: vec![5 * SECOND; size],
            detector,
            will: true,
            gossip: GossipMode::Changes,
            is_encrypted: false,
            voters: 0,
            waits_for_data: false,
            maps: Maps::Off,
            has_messages: false,
            has_calls: false,
            jobs: None,
            has_jobs_from_map: false,
            has_owned_map: false,
        }
    }

    pub(crate) fn draw(random: &mut Random) -> Setup {
        let size = match random.pick(&[2, 2, 2, 3, 3, 3, 3, 4, 4, 5, 5, 0]) {
            0 => 6 + random.below(7),
            size => size,
        };
        let name = Seeds::Name { lists_stopped: random.chance(0.5) };
        let fixed = Seeds::Fixed(random.pick(&[2, 3, size]).min(size));
        let share_with_file = random.pick(&[0.0, 0.6, 1.0, 1.0]);
        let seconds: &[u32] = random.pick(&[&[5][..], &[5], &[5], &[5], &[3], &[3, 5, 5, 10]]);
        let voters = if size >= 3 { random.pick(&[0, 0, 3, size.min(5)]) } else { 0 };
        let alone = Mode::GoOnAloneAfter(SECOND * random.pick(&[0, 10]));
        let mode =
            random.pick(&[Mode::Plain, alone, if voters > 0 { Mode::Quorum } else { Mode::Plain }]);
        let others = [Detector::Swim, Detector::Lifeguard];
        Setup {
            size,
            seeds: random.pick(&[Seeds::Fixed(1), name, fixed]),
            bootstrap_expect: random.pick(&[1, 1, 1, 1, 1, 1, 2, size]),
            files: (0..size).map(|_| random.chance(share_with_file)).collect(),
            detection_times: (0..size).map(|_| SECOND * random.pick(seconds)).collect(),
            detector: if random.chance(0.15) { random.pick(&others) } else { Detector::Observers },
            will: random.chance(0.9),
            gossip: if random.chance(0.25) { GossipMode::Tables } else { GossipMode::Changes },
            is_encrypted: random.chance(0.25),
            voters,
            waits_for_data: random.chance(0.5),
            maps: random.pick(&[
                Maps::Off,
                Maps::Large,
                Maps::Tiny,
                Maps::Tiny,
                Maps::Tiny,
                Maps::Tiny,
            ]),
            has_messages: random.chance(0.3),
            has_calls: random.chance(0.3),
            jobs: random.chance(0.5).then_some(mode),
            has_jobs_from_map: random.chance(0.4),
            has_owned_map: random.chance(0.5),
        }
    }

    /// What the node of a host shares with its sessions.
    pub(crate) fn builder(&self, host: usize) -> Builder {
        let builder = Node::builder(CLUSTER).detector(self.detector).gossip(self.gossip);
        let builder = builder.detection_time(self.detection_times[host]);
        if self.is_encrypted { builder.keys("B".repeat(42) + "A=") } else { builder.plain() }
    }

    /// The settings of a host's node, without its name, seeds and files.
    pub(crate) fn host_builder(&self, host: usize) -> Builder {
        let mut builder = self.builder(host).bootstrap_expect(self.bootstrap_expect);
        if !self.will {
            builder = builder.will(false);
        }
        if self.voters > 0 {
            builder = builder.voters((0..self.voters).map(|voter| format!("n{voter}")));
        }
        if self.maps == Maps::Tiny {
            builder = builder.shared_bytes(TINY_MAPS_BYTES);
        }
        if self.waits_for_data { builder.serving(Serving::Starting) } else { builder }
    }

    pub(crate) fn has_wills(&self) -> bool {
        self.will && self.detector == Detector::Observers
    }
}
