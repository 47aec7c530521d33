//! Checks that the own version of a process never falls, and that no node has a larger one.
//!
//! Only its owner raises an incarnation, so no table may hold a larger one than the process itself.
//! The checker reads tables, so it also covers changes without events.

use headcount_state::{Claim, Life, MAX_GENERATION_LEAD, Time};

use crate::checkers::{Finding, NodeId, Violations, text};

/// The largest version that each process had of itself, by process number.
#[derive(Debug, Default)]
pub(crate) struct Incarnations {
    largest: Vec<Option<(Life, u32)>>,
    violations: Violations,
}

impl Incarnations {
    /// Adds a process's record of itself. Ignores claims that are not live, or that are about
    /// another life than `life`.
    pub(crate) fn own_claim(
        &mut self,
        at: Time,
        (process, node): (usize, usize),
        life: Life,
        claim: &Claim,
    ) {
        if claim.life() != life || !claim.is_live() {
            return;
        }
        let current = (life, claim.version.incarnation());
        if self.largest.len() <= process {
            self.largest.resize(process + 1, None);
        }
        // After its clock is corrected, a process gives up a generation that is too far ahead to be
        // admitted. No node may hold that generation afterwards.
        let admitted_max = life.generation.saturating_add(MAX_GENERATION_LEAD);
        let largest = self.largest[process].filter(|(was, _)| was.generation < admitted_max);
        let largest = largest.unwrap_or(current);
        if current < largest {
            let (was, i) = largest;
            self.violations.add(|| {
                let (from, to) = (was.generation, life.generation);
                let j = current.1;
                text!("at {at}, ", NodeId(node), " fell back from {from}/{i} to {to}/{j}")
            });
        }
        self.largest[process] = Some(current.max(largest));
    }

    /// Adds the record that `node` has of a running process.
    pub(crate) fn held_claim(&mut self, at: Time, node: usize, process: usize, claim: &Claim) {
        let Some(largest) = self.largest.get(process).copied().flatten() else { return };
        let version = (claim.life(), claim.version.incarnation());
        if claim.is_live() && version > largest {
            self.violations.add(|| {
                let id = claim.id;
                let (held, i) = (version.0.generation, version.1);
                let (largest, j) = (largest.0.generation, largest.1);
                text!(
                    "at {at}, ",
                    NodeId(node),
                    " has {held}/{i} of ",
                    id,
                    ", whose own version is {largest}/{j}"
                )
            });
        }
    }

    pub(crate) fn finish(&self) -> Finding {
        self.violations.check(
            "incarnations_owned",
            "only a member itself to raise its incarnation, and never to lower it",
            "only a member itself raised its incarnation",
        )
    }
}

#[cfg(test)]
mod tests {
    use headcount_state::{Status, Version};

    use super::*;
    use crate::ground_truth::fixture::{at, life, member};

    fn claim(life: Life, incarnation: u32, status: Status) -> Claim {
        Claim { id: member(1), version: Version::new(life, incarnation, status), over: None }
    }

    fn passes(own: &[(u64, u32)], held: Option<(u32, Status)>) -> bool {
        let mut checker = Incarnations::default();
        for (generation, incarnation) in own {
            let life = Life { generation: *generation, ..life(1) };
            checker.own_claim(at(1), (1, 1), life, &claim(life, *incarnation, Status::Alive));
        }
        if let Some((incarnation, status)) = held {
            checker.held_claim(at(1), 0, 1, &claim(life(1), incarnation, status));
        }
        checker.finish().pass
    }

    #[test]
    fn rising_versions_pass() {
        assert!(passes(&[(100, 0), (100, 2), (101, 0)], Some((7, Status::Alive))));
        assert!(passes(&[(100, 2)], Some((2, Status::Suspect))));
        assert!(passes(&[], Some((7, Status::Alive))));
    }

    #[test]
    fn a_falling_own_version_is_noticed() {
        assert!(!passes(&[(100, 2), (100, 1)], None));
        assert!(!passes(&[(101, 0), (100, 5)], None));
    }

    #[test]
    fn only_a_generation_that_cannot_be_admitted_may_be_given_up() {
        assert!(passes(&[(100 + MAX_GENERATION_LEAD, 0), (100, 0)], None));
        assert!(!passes(&[(99 + MAX_GENERATION_LEAD, 0), (100, 0)], None));
    }

    #[test]
    fn a_larger_incarnation_than_the_owner_has_is_noticed() {
        assert!(!passes(&[(100, 2)], Some((3, Status::Alive))));
        assert!(!passes(&[(100, 2)], Some((3, Status::Suspect))));
    }
}
