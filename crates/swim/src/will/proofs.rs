//! The wills that have proved a death.

use std::collections::BTreeMap;

use headcount_state::{Claim, Life, MemberId, Status, Table, Time};
use headcount_wire::Will;

use crate::lifecycle::{LifeCycle, MemberChange, make_room};

/// At most this many proofs. The oldest makes room.
const PROOFS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Proofs(BTreeMap<MemberId, Proof>);

#[derive(Debug)]
struct Proof {
    will: Will,
    life: Life,
    known_since: Time,
}

impl Proofs {
    /// Whether the will proves a claim that is news to the table.
    ///
    /// The claim must be about the very life that is live there, since anybody can make up an
    /// instance together with its secret. And a secret serves once, since all members know it
    /// afterwards.
    pub(crate) fn check(&self, table: &Table, claim: &Claim, will: &Will) -> bool {
        let is_ended = |held: Claim| {
            held.is_live() && held.life() == claim.life() && held.version < claim.version
        };
        claim.status() == Status::Failed
            && claim.id != table.own_id()
            && table.latest_claim(claim.id).is_some_and(is_ended)
            && self.0.get(&claim.id).is_none_or(|used| used.will != *will)
            && will.instance() == Some(claim.life().instance)
    }

    pub(crate) fn add(&mut self, now: Time, will: Will, life: Life) {
        make_room(&mut self.0, will.member(), PROOFS_MAX, |proof| proof.known_since);
        self.0.insert(will.member(), Proof { will, life, known_since: now });
    }

    /// The proof of a claim.
    pub(crate) fn of(&self, claim: &Claim) -> Option<&Will> {
        let proof = (claim.status() == Status::Failed).then(|| self.0.get(&claim.id))??;
        (proof.life == claim.life()).then_some(&proof.will)
    }

    /// The members that were proven dead after `since`, and are not back.
    pub(crate) fn dead_since(&self, table: &Table, since: Time) -> impl Iterator<Item = MemberId> {
        let recent = self.0.iter().filter(move |(_, proof)| proof.known_since > since);
        recent.filter_map(|(id, _)| self.of(&table.latest_claim(*id)?).map(|_| *id))
    }
}

impl LifeCycle for Proofs {
    fn member_changed(&mut self, change: &MemberChange) {
        let instance = change.claim.life().instance;
        if self.0.get(&change.id).is_some_and(|proof| proof.life.instance != instance) {
            self.0.remove(&change.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::fixture::{after, claim, id, life};

    #[test]
    fn the_latest_256_proofs_are_kept() {
        let mut proofs = Proofs::default();
        for place in 0..=256 {
            proofs.add(after(place as u64), Will::new(id(place), [1; 16]), life(place));
        }
        assert!(
            (0..=256).filter(|place| proofs.of(&claim(*place, Status::Failed)).is_none()).eq([0])
        );
    }
}
