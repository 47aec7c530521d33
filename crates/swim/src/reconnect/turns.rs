//! The rates at which candidates are contacted.

use rand::RngExt;

use crate::shared::context::Context;

/// Each candidate is pinged once in this many rounds, or more often if there are few.
pub(super) const PING_ROUNDS: usize = 15;

/// Each candidate is tried over a stream once in this many rounds.
pub(super) const STREAM_ROUNDS: usize = 64;

/// At most this many candidates of one kind are contacted at those rates.
pub(super) const CANDIDATES_MAX: usize = 105;

/// The pings in one round for this many candidates.
pub(super) fn pings(candidates: usize) -> usize {
    candidates.min(CANDIDATES_MAX).div_ceil(PING_ROUNDS)
}

/// Gives candidates their turns, at a rate that may be less than one per round.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Turns {
    /// The share of a turn that is left over from earlier rounds. It starts at random, so that
    /// nodes differ.
    credit: Option<f64>,
    /// The number of the next seed, or the id from which the next lost member is searched.
    pub(super) cursor: u64,
}

impl Turns {
    /// The number of turns in this round, so that each candidate gets one in this many rounds.
    pub(super) fn due(&mut self, cx: &mut Context<'_>, candidates: usize, rounds: usize) -> usize {
        if candidates == 0 {
            return 0;
        }
        let credit = self.credit.get_or_insert_with(|| {
            self.cursor = cx.rng.random();
            cx.rng.random()
        });
        *credit +=
            (candidates as f64 / rounds as f64).min(CANDIDATES_MAX as f64 / STREAM_ROUNDS as f64);
        let due = *credit as usize;
        *credit -= due as f64;
        due
    }
}
