//! The settings that all hosts of a history share.

use headcount::Builder;
use headcount::config::Detector;
use rand::RngExt;
use rand::rngs::Xoshiro256PlusPlus;

#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) size: usize,
    pub(super) detector: Detector,
    pub(super) will: bool,
    /// The seed list consists of this many hosts.
    pub(super) seeds: usize,
}

impl Setup {
    pub(super) fn new(size: usize, detector: Detector) -> Setup {
        Setup { size, detector, will: true, seeds: 0 }
    }

    pub(super) fn draw(rng: &mut Xoshiro256PlusPlus) -> Setup {
        let size = [2, 2, 2, 3, 3, 3, 4, 5, 6][rng.random_range(0..9)];
        let (detector, will) = match rng.random_range(0..8) {
            0 => (Detector::Swim, true),
            1 => (Detector::Lifeguard, true),
            2 => (Detector::Observers, false),
            _ => (Detector::Observers, true),
        };
        Setup { size, detector, will, seeds: [0, 0, 1, size][rng.random_range(0..4)] }
    }

    pub(super) fn configure(self, builder: Builder) -> Builder {
        let seeds = (0..self.seeds).map(|host| format!("127.0.0.{}:7946", host + 1));
        let builder = builder.detector(self.detector).seeds(seeds);
        if self.will { builder } else { builder.will(false) }
    }

    pub(super) fn has_wills(self) -> bool {
        self.will && self.detector == Detector::Observers
    }

    pub(super) fn has_other_seeds(self, host: usize) -> bool {
        (0..self.seeds).any(|seed| seed != host)
    }
}
