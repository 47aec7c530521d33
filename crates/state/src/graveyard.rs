//! Dead claims about members that have no record.

use crate::claim::Status;
use crate::merge::Outcome;
use crate::table::Table;
use crate::time::Time;
use crate::update::Update;

impl Table {
    /// Keeps a dead claim about an unknown member only to refuse late live claims: no record, no
    /// event, no gossip.
    pub(crate) fn cache_unknown_tombstone(&mut self, now: Time, update: &Update) -> Outcome {
        #[cfg(feature = "planted-bugs")]
        if !self.rules.strangers_sink {
            return self.record_unknown_dead(now, update);
        }
        let claim = update.claim;
        // A failure keeps its incarnation, so that the member can still refute it.
        self.cache_tombstone(now, claim, claim.status() != Status::Failed);
        if matches!(claim.status(), Status::Left | Status::Evicted) {
            self.drop_address(claim.id);
        }
        Outcome::Buried
    }
}
