//! Whether a link keeps losing pings. The result is advisory: the failure detector does not use it.
//! The score is a field of each link record, and makes no member unreachable.
//!
//! This is a cumulative sum test (Page, 1954). Its score drifts upward on a link that loses more
//! than a fifth of its pings. With 2 % packet loss in each direction, it reaches the limit less
//! than once in ten million pings.

use crate::config::OBSERVERS;

/// What a lost ping adds to the score. An ack subtracts 1.
const LOSS_WEIGHT: u8 = 4;

/// Only the first lost pings in a row count, because an outage says nothing about the link after
/// it.
const COUNTED_IN_A_ROW: u8 = 3;

/// The score at which a link becomes lossy. It takes at least three separate runs of lost pings.
const LOSSY_SCORE: u8 = 24;

/// This many acks in a row show that a lossy link has healed.
const HEALED_ACKS: u8 = 12;

/// A score ends after this many periods without an ack. An observer pings a member six times in
/// that time.
pub(super) const EXPIRY_PERIODS: u32 = 6 * OBSERVERS as u32;

/// The evidence that one link is lossy.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LossScore {
    score: u8,
    lost_in_a_row: u8,
    acked_in_a_row: u8,
}

impl LossScore {
    pub(crate) fn lost(&mut self) {
        self.acked_in_a_row = 0;
        if self.lost_in_a_row < COUNTED_IN_A_ROW {
            self.lost_in_a_row += 1;
            self.score = (self.score + LOSS_WEIGHT).min(LOSSY_SCORE);
        }
    }

    /// An ack has arrived in time.
    pub(crate) fn acked(&mut self) {
        self.lost_in_a_row = 0;
        self.acked_in_a_row += 1;
        if self.acked_in_a_row == HEALED_ACKS {
            *self = LossScore::default();
        } else if !self.keeps_losing_pings() {
            self.score = self.score.saturating_sub(1);
        }
    }

    pub(crate) fn keeps_losing_pings(self) -> bool {
        self.score == LOSSY_SCORE
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::Xoshiro256PlusPlus;
    use rand::{RngExt, SeedableRng};

    use super::*;

    /// Whether the link is lossy after each ping. `true` in `pings` is a lost ping.
    fn verdicts(pings: impl IntoIterator<Item = bool>) -> impl Iterator<Item = bool> {
        pings.into_iter().scan(LossScore::default(), |score, is_lost| {
            if is_lost {
                score.lost()
            } else {
                score.acked()
            }
            Some(score.keeps_losing_pings())
        })
    }

    /// Pings over a link that loses this share of the packets in each direction.
    fn pings(seed: u64, loss: f64) -> impl Iterator<Item = bool> {
        let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
        std::iter::repeat_with(move || random.random_bool(loss) | random.random_bool(loss))
    }

    #[test]
    fn one_or_two_outages_of_any_length_make_no_lossy_link() {
        for first in 0..=8 {
            for acks in 1..=HEALED_ACKS {
                for second in 0..=8 {
                    let pings = [vec![true; first], vec![false; acks.into()], vec![true; second]];
                    assert!(!verdicts(pings.concat()).any(|it| it), "{first} {acks} {second}");
                }
            }
        }
    }

    #[test]
    fn a_loss_of_2_percent_is_not_reported_in_a_million_pings() {
        assert!(!verdicts(pings(1, 0.02)).take(1_000_000).any(|it| it));
    }

    #[test]
    fn a_loss_of_30_percent_is_reported_within_100_pings_and_ends_after_12_acks() {
        for seed in 0..100 {
            let all = pings(seed, 0.3).take(100).chain([true]).chain([false; 12]);
            let verdicts: Vec<bool> = verdicts(all).skip(100).collect();
            assert_eq!(verdicts, [&[true; 12][..], &[false]].concat(), "seed {seed}");
        }
    }
}
