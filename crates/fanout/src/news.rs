//! Selects the peers to which a node forwards news at once.
//!
//! Random peers alone reach most members in O(log n) hops, but four copies miss one member in fifty. Copies to the
//! next members in id order leave no such gaps.

use headcount_state::MemberId;
use rand::Rng;

use crate::Peers;

/// The successors that get a copy. The second one bridges a lost datagram or a dead member.
const SUCCESSORS: usize = 2;

/// How many members in id order are searched for successors that are not suspected.
const SEARCHED_MAX: usize = 32;

impl Peers {
    /// `copies` distinct peers, or all if there are fewer: the first of `successors` that are not suspected, and then
    /// random peers. At least half of the targets are random. For the engine, and no part of the API.
    #[doc(hidden)]
    pub fn news_targets<R: Rng + ?Sized>(
        &self,
        rng: &mut R,
        copies: usize,
        successors: impl Iterator<Item = MemberId>,
        is_suspected: impl Fn(MemberId) -> bool,
    ) -> Vec<MemberId> {
        let successors = successors.take(SEARCHED_MAX).filter(|id| !is_suspected(*id));
        let mut targets: Vec<MemberId> = successors.take(SUCCESSORS.min(copies / 2)).collect();
        let mut random = Vec::new();
        self.sample(rng, copies - targets.len(), &targets, &mut random);
        targets.append(&mut random);
        targets
    }
}
