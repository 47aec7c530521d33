//! The settings of state files without facts: one whole list of bans and one set of parameters.
//!
//! They form one more fact, in which the larger epoch wins. It overrides facts with smaller epochs,
//! and yields to the others. Single facts cannot replace it, because a list lifts a ban by omitting
//! it. Nodes send and store it in the `older_` fields of [`Facts`].

use std::cmp::Reverse;

use headcount_state::MemberId;
use headcount_wire::{Ban, BanFact, Facts, MAX_BANS, Parameters};

/// The latest settings from a file without facts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct WholeList {
    epoch: u32,
    bans: Vec<Ban>,
    /// Files up to 0.1.2 have none, so they may belong to an earlier epoch.
    parameters: Option<Parameters>,
}

impl WholeList {
    pub(super) fn merge(&mut self, facts: &Facts) {
        // Two lists of one epoch differ in what a clock has ended, and that clock may have been
        // wrong.
        let (epoch, bans) = (facts.older_epoch, &facts.older_bans);
        if (epoch, bans.len(), bans) > (self.epoch, self.bans.len(), &self.bans) {
            (self.epoch, self.bans) = (epoch, bans.clone());
        }
        self.parameters = self.parameters.max(facts.older_parameters);
    }

    pub(super) fn epoch(&self) -> u32 {
        self.epoch
    }

    pub(super) fn bans(&self) -> impl Iterator<Item = &Ban> {
        self.bans.iter()
    }

    /// Drops the list if it bans this member. A shorter list of the same epoch would lose against
    /// its own copies.
    pub(super) fn drop_list_with(&mut self, id: MemberId) {
        if self.bans.iter().any(|ban| ban.name.id() == id) {
            *self = WholeList::default();
        }
    }

    pub(super) fn overrides_ban(&self, fact: &BanFact) -> bool {
        fact.epoch < self.epoch
    }

    pub(super) fn parameters_or(&self, set: Option<Parameters>) -> Option<Parameters> {
        self.parameters.filter(|listed| set.is_none_or(|set| set.epoch < listed.epoch)).or(set)
    }

    pub(super) fn list(&self) -> Facts {
        settings(self.epoch, self.bans.clone(), self.parameters)
    }
}

/// The settings of a file without facts, as facts. Of too many bans, those that last longest stay.
pub(crate) fn settings(epoch: u32, mut bans: Vec<Ban>, parameters: Option<Parameters>) -> Facts {
    if bans.len() > MAX_BANS {
        bans.sort_by_key(|ban| Reverse(ban.until_ms));
        bans.truncate(MAX_BANS);
    }
    Facts { older_epoch: epoch, older_bans: bans, older_parameters: parameters, ..Facts::default() }
}
