//! Selects the peers to which a node forwards news at once.
//!
//! Random peers alone reach most members in O(log n) hops, but four copies miss one member in
//! fifty. Copies to the next members in id order leave no such gaps.

use headcount_state::MemberId;
use rand::Rng;

use crate::Peers;

/// The successors that get a copy. The second one bridges a lost datagram or a dead member.
const SUCCESSORS: usize = 2;

/// How many members in id order are searched for successors that are not suspected.
const SEARCHED_MAX: usize = 32;

impl Peers {
    /// `copies` distinct peers, or all if there are fewer: the first of `successors` that are not
    /// suspected, and then random peers. At least half of the targets are random.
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::fixture::{member, seeded};

    /// The targets of member 0 with the peers 1 to `count`, of which member 2 is suspected.
    fn targets(count: u64, copies: usize, seed: u64) -> Vec<MemberId> {
        let (mut peers, rng) = (Peers::new(member(0)), &mut seeded(seed));
        (1..=count).for_each(|number| _ = peers.insert(member(number), rng));
        peers.news_targets(rng, copies, (1..=count).map(member), |id| id == member(2))
    }

    #[test]
    fn up_to_half_of_the_copies_go_to_the_next_two_unsuspected_members() {
        for (copies, successors) in [(1, &[][..]), (2, &[1]), (3, &[1]), (4, &[1, 3]), (6, &[1, 3])]
        {
            let draws: Vec<Vec<MemberId>> = (0..20).map(|seed| targets(50, copies, seed)).collect();
            let constant =
                (1..=50).filter(|it| draws.iter().all(|draw| draw.contains(&member(*it))));
            assert_eq!(constant.collect::<Vec<u64>>(), successors, "{copies} copies");
            assert!(draws.iter().all(|draw| BTreeSet::from_iter(draw).len() == copies));
        }
    }

    #[test]
    fn in_a_small_cluster_each_peer_gets_one_copy() {
        assert_eq!(targets(3, 4, 1), [1, 3, 2].map(member));
        assert_eq!(targets(0, 4, 1), []);
    }
}
