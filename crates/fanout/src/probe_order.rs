//! The probe order: a shuffled round-robin over all peers.
//!
//! SWIM (Das et al., DSN 2002, section 4.3) iterates over a shuffled list of the members, and
//! shuffles it again after each pass. So every member is probed at least once in any 2n - 1
//! periods, if the n members stay the same. In the worst case a member is first in one pass and
//! last in the next, with 2n - 2 other probes between. Independent draws, as in section 3 of the
//! paper, have no such bound.
//!
//! Shuffling the whole list at once would take O(n) at the start of each pass. Instead, each probe
//! runs one step of the Fisher-Yates shuffle. The distribution is the same:
//!
//! ```text
//!   0            probed            n
//!   +--------------+---------------+
//!   | probed in    | not yet       |   next probe: swap a random member from the right to the
//!   | this pass    | probed        |   border, and move the border by one
//!   |              |               |   border at the end: back to 0, a new pass
//!   +--------------+---------------+
//! ```
//!
//! A new member gets a random position in the whole list, as in the paper. Left of the border it
//! waits for the next pass.
//!
//! If new members always went to the right, a cluster with more than one join per period would
//! never finish a pass, and never probe the members on the left again. With random positions,
//! steady churn does not change the expected length of a pass.

use headcount_state::MemberId;
use rand::{Rng, RngExt};

use crate::indexed::IndexedSet;

/// The order of probes: every member exactly once per pass, each pass in a new random order.
///
/// All operations take about constant time.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProbeOrder {
    members: IndexedSet,
    /// The first `probed` members have had their turn in this pass.
    probed: usize,
}

impl ProbeOrder {
    /// Adds a member at a random position. Its first probe comes in this pass or the next one.
    /// Returns false if it is known.
    pub(crate) fn insert<R: Rng + ?Sized>(&mut self, id: MemberId, rng: &mut R) -> bool {
        let last = self.members.len();
        if !self.members.push(id) {
            return false;
        }
        if rng.random_range(0..=last) < self.probed {
            self.members.swap(self.probed, last);
            self.probed += 1;
        }
        true
    }

    /// Removes a member without changing the turns of the others. Returns false if it was unknown.
    pub(crate) fn remove(&mut self, id: MemberId) -> bool {
        let Some(mut position) = self.members.position_of(id) else { return false };
        if position < self.probed {
            self.probed -= 1;
            self.members.swap(position, self.probed);
            position = self.probed;
        }
        self.members.swap_remove(position);
        true
    }

    /// Starts a new pass.
    pub(crate) fn restart(&mut self) {
        self.probed = 0;
    }

    /// The next member to probe. `None` if there are no members.
    pub(crate) fn next<R: Rng + ?Sized>(&mut self, rng: &mut R) -> Option<MemberId> {
        let count = self.members.len();
        if count == 0 {
            return None;
        }
        if self.probed == count {
            self.probed = 0;
        }
        self.members.swap(self.probed, rng.random_range(self.probed..count));
        self.probed += 1;
        self.members.get(self.probed - 1)
    }

    /// All members, in an order that callers should ignore.
    pub(crate) fn members(&self) -> &IndexedSet {
        &self.members
    }

    /// Allocates memory for exactly this many more members.
    pub(crate) fn reserve(&mut self, more: usize) {
        self.members.reserve(more);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::fixture::{CountingRng, chi_square, member, seeded};
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn order<R: Rng>(numbers: impl IntoIterator<Item = u64>, rng: &mut R) -> ProbeOrder {
        let mut order = ProbeOrder::default();
        for number in numbers {
            order.insert(member(number), rng);
        }
        order
    }

    fn probes<R: Rng>(order: &mut ProbeOrder, count: usize, rng: &mut R) -> Vec<MemberId> {
        (0..count).map_while(|_| order.next(rng)).collect()
    }

    #[derive(Clone, Copy, Debug)]
    enum Step {
        Insert(u64),
        Remove(u64),
        Probe,
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let step = prop_oneof![
            (0..12u64).prop_map(Step::Insert),
            (0..12u64).prop_map(Step::Remove),
            Just(Step::Probe),
            Just(Step::Probe),
        ];
        vec(step, 0..300)
    }

    /// How long a member has waited since its last probe, or since it joined.
    struct Wait {
        /// Other members that were present while it waited. Each of them may be probed once before
        /// it in this pass, and once in the next one.
        others: usize,
        /// Probes of other members while it waited.
        probes: usize,
    }

    proptest! {
        #[test]
        fn every_pass_probes_each_member_once_and_within_2n_minus_1_periods(
            n in 1..40u64,
            passes in 2..6usize,
            seed: u64,
        ) {
            let mut rng = seeded(seed);
            let mut order = order(0..n, &mut rng);
            let members: Vec<MemberId> = (0..n).map(member).collect();
            let n = members.len();
            let trace = probes(&mut order, n * passes, &mut rng);
            for pass in trace.chunks(n) {
                let mut pass = pass.to_vec();
                pass.sort();
                prop_assert_eq!(&pass, &members);
            }
            for window in trace.windows(2 * n - 1) {
                let probed: BTreeSet<&MemberId> = window.iter().collect();
                prop_assert_eq!(probed.len(), n);
            }
        }

        /// Without churn this bound is the known one: 2n - 2 other probes.
        #[test]
        fn under_churn_a_member_waits_for_at_most_two_probes_of_each_other_member(
            steps in steps(),
            seed: u64,
        ) {
            let mut rng = seeded(seed);
            let mut order = ProbeOrder::default();
            let mut waits: BTreeMap<MemberId, Wait> = BTreeMap::new();
            for step in steps {
                match step {
                    Step::Insert(number) => {
                        let id = member(number);
                        prop_assert_eq!(order.insert(id, &mut rng), !waits.contains_key(&id));
                        if !waits.contains_key(&id) {
                            waits.values_mut().for_each(|wait| wait.others += 1);
                            waits.insert(id, Wait { others: waits.len(), probes: 0 });
                        }
                    }
                    Step::Remove(number) => {
                        let id = member(number);
                        prop_assert_eq!(order.remove(id), waits.remove(&id).is_some());
                        prop_assert!(!order.members.contains(id));
                    }
                    Step::Probe => {
                        let Some(probed) = order.next(&mut rng) else {
                            prop_assert!(waits.is_empty());
                            continue;
                        };
                        prop_assert!(waits.contains_key(&probed));
                        waits.values_mut().for_each(|wait| wait.probes += 1);
                        waits.insert(probed, Wait { others: waits.len() - 1, probes: 0 });
                    }
                }
                prop_assert_eq!(order.members.len(), waits.len());
                for (id, wait) in &waits {
                    prop_assert!(order.members.contains(*id));
                    prop_assert!(wait.probes <= 2 * wait.others);
                }
            }
        }

        /// A new member to the left of the border counts as probed.
        #[test]
        fn under_churn_every_pass_probes_each_member_that_stays_exactly_once(
            steps in steps(),
            seed: u64,
        ) {
            let mut rng = seeded(seed);
            let mut order = ProbeOrder::default();
            let mut members = BTreeSet::new();
            let mut done = BTreeSet::new();
            for step in steps {
                match step {
                    Step::Insert(number) => {
                        let id = member(number);
                        let before = order.probed;
                        if order.insert(id, &mut rng) {
                            members.insert(id);
                            if order.probed > before {
                                done.insert(id);
                            }
                        }
                    }
                    Step::Remove(number) => {
                        order.remove(member(number));
                        members.remove(&member(number));
                        done.remove(&member(number));
                    }
                    Step::Probe => {
                        if done == members {
                            done.clear();
                        }
                        let next = order.next(&mut rng);
                        prop_assert_eq!(next.is_none(), members.is_empty());
                        if let Some(probed) = next {
                            prop_assert!(members.contains(&probed));
                            prop_assert!(done.insert(probed), "probed twice in one pass");
                        }
                    }
                }
            }
        }
    }

    #[test]
    fn the_longest_wait_is_2n_minus_2_other_probes() {
        let n = 4;
        let mut rng = seeded(1);
        let mut order = order(0..n as u64, &mut rng);
        let mut last_at = BTreeMap::new();
        let mut longest = 0;
        for (at, id) in probes(&mut order, 4_000, &mut rng).into_iter().enumerate() {
            if let Some(before) = last_at.insert(id, at) {
                longest = longest.max(at - before - 1);
            }
        }
        assert_eq!(longest, 2 * n - 2);
    }

    #[test]
    fn every_order_of_a_pass_is_equally_likely() {
        // Removed members must not influence the order.
        let mut rng = seeded(2);
        let mut order = order(0..6, &mut rng);
        probes(&mut order, 3, &mut rng);
        order.remove(member(4));
        order.remove(member(5));
        while order.probed < order.members.len() {
            order.next(&mut rng);
        }

        let mut counts: BTreeMap<Vec<MemberId>, u32> = BTreeMap::new();
        for _ in 0..12_000 {
            *counts.entry(probes(&mut order, 4, &mut rng)).or_default() += 1;
        }
        let counts: Vec<u32> = counts.into_values().collect();
        // 23 degrees of freedom: 49.7 is exceeded by chance for one seed in a thousand.
        assert!(chi_square(&counts, &[1.0 / 24.0; 24]) < 49.7, "{counts:?}");
    }

    #[test]
    fn a_new_member_gets_a_random_position_in_the_whole_list() {
        let mut rng = seeded(3);
        let mut counts = [0; 16];
        for _ in 0..20_000 {
            let mut order = order(0..9, &mut rng);
            probes(&mut order, 3, &mut rng);
            order.insert(member(9), &mut rng);
            let turns = probes(&mut order, 16, &mut rng);
            counts[turns.iter().position(|&id| id == member(9)).unwrap()] += 1;
        }
        // Seven of ten positions are in this pass, at the turns 0 to 6. With the other three, the
        // member waits for six turns, and then has any of the ten turns of the next pass.
        let mut expected = [0.03; 16];
        expected[..6].fill(0.1);
        expected[6] = 0.1 + 0.03;
        // 15 degrees of freedom: 37.7 is exceeded by chance for one seed in a thousand.
        assert!(chi_square(&counts, &expected) < 37.7, "{counts:?}");
    }

    #[test]
    fn staying_members_are_still_probed_while_two_others_are_replaced_per_period() {
        let (staying, replaced, probes) = (50, 50, 20_000);
        let n = usize::try_from(staying + replaced).unwrap();
        let mut rng = seeded(4);
        let mut order = order(0..staying + replaced, &mut rng);
        let mut last_at: BTreeMap<MemberId, usize> = (0..staying).map(|m| (member(m), 0)).collect();
        let mut oldest = staying;
        for at in 0..probes {
            for _ in 0..2 {
                order.remove(member(oldest));
                order.insert(member(oldest + replaced), &mut rng);
                oldest += 1;
            }
            let probed = order.next(&mut rng).unwrap();
            last_at.entry(probed).and_modify(|last| *last = at);
            assert!(last_at.values().all(|last| at - last < 3 * n), "starved at {at}");
        }
    }

    #[test]
    fn the_same_seed_gives_the_same_order() {
        let trace = |seed| {
            let mut rng = seeded(seed);
            let mut order = order(0..100, &mut rng);
            probes(&mut order, 300, &mut rng)
        };
        assert_eq!(trace(5), trace(5));
        assert_ne!(trace(5), trace(6));
    }

    #[test]
    fn a_probe_among_100_000_members_takes_one_random_number_even_between_passes() {
        let mut rng = CountingRng::new(7);
        let mut order = order(0..100_000, &mut rng);
        probes(&mut order, 99_500, &mut rng);
        let before = rng.draws;
        assert_eq!(probes(&mut order, 1_000, &mut rng).len(), 1_000);
        // Exact uniformity sometimes takes a second number.
        assert!((1_000..1_010).contains(&(rng.draws - before)), "{}", rng.draws - before);
    }
}
