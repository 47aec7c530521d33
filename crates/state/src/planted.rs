//! Planted bugs: a test switches one merge rule off, and shows that a checker notices.

use std::sync::Arc;

use crate::merge::{Change, ChangeKind, Outcome};
use crate::provenance::Provenance;
use crate::table::Table;
use crate::time::Time;
use crate::update::Update;

/// The merge rules that go beyond comparing versions. All hold by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// The owner takes a new generation whenever it learns of a larger life of its name, not only
    /// when it joins.
    pub owner_climbs: bool,
    /// Forgetting a dead member closes its whole generation, not only the version it died with.
    pub forgetting_closes: bool,
    /// A failure is refuted by a new generation. A new incarnation is not enough.
    pub failure_ends_generation: bool,
    /// A dead claim about an unknown member goes into the graveyard and makes no record.
    pub strangers_sink: bool,
    /// In a name conflict the process with the smaller instance gives way.
    pub namesakes_yield: bool,
    /// A displaced process returns when the winner of its name is dead.
    pub loser_returns: bool,
    /// The owner refutes a suspicion with a larger incarnation.
    pub suspicion_refuted: bool,
}

impl Default for Rules {
    fn default() -> Rules {
        Rules {
            owner_climbs: true,
            forgetting_closes: true,
            failure_ends_generation: true,
            strangers_sink: true,
            namesakes_yield: true,
            loser_returns: true,
            suspicion_refuted: true,
        }
    }
}

impl Table {
    /// Drops or restores merge rules, to show that a test notices.
    pub fn set_rules(&mut self, rules: Rules) {
        self.rules = rules;
    }

    /// Makes a record of a dead claim about an unknown member, and so gossips it.
    pub(crate) fn record_unknown_dead(&mut self, now: Time, update: &Update) -> Outcome {
        match &update.attributes {
            None => Outcome::NeedsAttributes,
            Some(attributes) => {
                let attributes = Arc::clone(attributes);
                self.put(now, update.claim, attributes, Provenance::received(now, update));
                Outcome::Changed(Change { id: update.claim.id, kind: ChangeKind::Joined })
            }
        }
    }
}
