//! What only releases up to 0.1.3 need. They have one list of bans and one set of parameters, and
//! replace both by those of a larger epoch.
//!
//! Their settings form one more fact, in which the larger epoch wins. It overrides facts with
//! smaller epochs, and yields to the others.

use std::cmp::Reverse;
use std::time::Duration;

use headcount_state::sort::sort_by_key;
use headcount_state::{Instance, Life, MemberId, Status, Table, Update};
use headcount_wire::{
    Ban, BanFact, FACTS_VERSION, Facts, FactsMessage, Heartbeat, Hello, MAX_BANS, Parameters,
};

use crate::facts::confirmation::ESTABLISHED_AFTER;

/// Older members forget a missing member only if it is banned. This is long enough for all of them
/// to notice.
pub(crate) const FORGET_BAN: Duration = Duration::from_secs(60);

/// The latest settings from an older member or file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct OlderSettings {
    epoch: u32,
    bans: Vec<Ban>,
    /// Files up to 0.1.2 have none, so they may belong to an earlier epoch.
    parameters: Option<Parameters>,
}

impl OlderSettings {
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
            *self = OlderSettings::default();
        }
    }

    pub(super) fn overrides_ban(&self, fact: &BanFact) -> bool {
        fact.epoch < self.epoch
    }

    pub(super) fn parameters_or(&self, set: Option<Parameters>) -> Option<Parameters> {
        self.parameters.filter(|older| set.is_none_or(|set| set.epoch < older.epoch)).or(set)
    }

    pub(super) fn list(&self) -> Facts {
        settings(self.epoch, self.bans.clone(), self.parameters)
    }
}

/// The settings of an older member or file, as facts.
pub(crate) fn settings(epoch: u32, bans: Vec<Ban>, parameters: Option<Parameters>) -> Facts {
    Facts {
        older_epoch: epoch,
        older_bans: within_limit(bans),
        older_parameters: parameters,
        ..Facts::default()
    }
}

/// The bans that fit the list of an older release: those that last longest.
pub(crate) fn within_limit(mut bans: Vec<Ban>) -> Vec<Ban> {
    if bans.len() > MAX_BANS {
        sort_by_key(&mut bans, |ban| Reverse(ban.until_ms));
        bans.truncate(MAX_BANS);
    }
    bans
}

/// Translates the hello of an older member. Its settings count if their epoch is larger than
/// `known_epoch`.
pub(crate) fn message(heartbeat: &Heartbeat, hello: &Hello, known_epoch: u32) -> FactsMessage {
    let newer = hello.parameters.filter(|parameters| parameters.epoch > known_epoch);
    let facts =
        newer.map(|it| settings(it.epoch, hello.bans.clone(), Some(it))).unwrap_or_default();
    FactsMessage { is_established: is_established(heartbeat), facts, ..FactsMessage::default() }
}

pub(crate) fn is_established(heartbeat: &Heartbeat) -> bool {
    heartbeat.vitals.is_some_and(|vitals| vitals.uptime >= ESTABLISHED_AFTER)
}

pub(crate) fn is_older(table: &Table, id: MemberId) -> bool {
    table.get(id).is_some_and(|record| record.attributes.protocol.max < FACTS_VERSION)
}

pub(crate) fn is_any_live(table: &Table) -> bool {
    table.live().any(|record| record.attributes.protocol.max < FACTS_VERSION)
}

/// The life of a member from an older state file, which has no claims. Every real claim supersedes
/// it.
pub(crate) fn unknown_life() -> Option<Life> {
    Some(Life { generation: 0, instance: Instance::from_u64(1)? })
}

/// Whether an update at a join names a missing member. Release 0.1.3 sends them after its table.
pub(crate) fn lists_missing(update: &Update) -> bool {
    update.claim.status() == Status::Failed && update.attributes.is_some()
}

/// Whether such an update is too old or too vague for the table.
pub(crate) fn only_lists_missing(table: &Table, update: &Update) -> bool {
    let is_old = update.age >= table.limits().tombstone_ttl && table.get(update.claim.id).is_none();
    lists_missing(update) && (is_old || update.claim.life().generation == 0)
}
