//! What the engine gives to a state file, and takes from one.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use headcount_state::{Attributes, Claim, Life, MemberId, Name, Status, Time, Update, Version};
use headcount_wire::{Ban, Facts, PROTOCOL, Parameters};

use crate::engine::Engine;
use crate::engine::upkeep::missing::unknown_life;
use crate::facts::members::lists_missing;
use crate::facts::whole_list;
use crate::shared::hosts::is_session;

/// At most this many lives that ended are kept for the next start.
const ENDED_LIVES_MAX: usize = 256;

/// All that an engine keeps across a restart.
#[derive(Clone, Debug, Default)]
pub struct Stored {
    /// The bans, the parameters, and the members that have left or returned.
    pub facts: StoredFacts,
    /// The facts may be those of another cluster, so all of them are unconfirmed.
    pub is_foreign: bool,
    /// The live hosts and the missing members. One that does not appear after the restart counts as
    /// missing, unless the cluster has kept running.
    pub members: Vec<StoredMember>,
    /// The lives that ended lately.
    pub ended: Vec<(MemberId, Life)>,
    /// Each replaced member with its failed life and its successor.
    pub replacements: Vec<(MemberId, Life, MemberId)>,
    /// The engine had this node's name, so this node replaces no missing member.
    pub has_own_name: bool,
}

/// The facts of a state file.
#[derive(Clone, Debug, Default)]
pub struct StoredFacts {
    /// The epoch of `ordinary`.
    pub epoch: u32,
    /// The facts that this node sends to its peers.
    pub ordinary: Facts,
    /// The unconfirmed facts, which yield to those of an established cluster.
    pub doubtful: Facts,
}

impl StoredFacts {
    /// The settings of a state file without facts: its bans, their epoch, and the parameters if an
    /// operator has set them.
    pub fn of_settings(epoch: u32, bans: Vec<Ban>, parameters: Option<Parameters>) -> StoredFacts {
        let ordinary = whole_list::settings(epoch, bans, parameters);
        StoredFacts { epoch, ordinary, doubtful: Facts::default() }
    }
}

/// A member of a state file.
#[derive(Clone, Debug)]
pub struct StoredMember {
    /// Its name.
    pub name: Name,
    /// Its address.
    pub address: SocketAddr,
    /// Its zone.
    pub zone: String,
    /// Its last known version. The status does not matter.
    pub version: Option<Version>,
    /// For how long it has been missing. `None` if it is live.
    pub missing_for: Option<Duration>,
}

impl Engine {
    /// What a state file must hold now.
    pub fn stored(&self, now: Time) -> Stored {
        let table = &self.shared.table;
        let settings = &self.facts.settings;
        let returns_and_leaves = self.facts.members.returns_and_leaves(now).collect();
        let recalled = self.recalled(now).filter(|update| !lists_missing(update)).collect();
        let facts = StoredFacts {
            epoch: settings.epoch(),
            ordinary: Facts { members: returns_and_leaves, ..settings.ordinary().list() },
            doubtful: Facts { members: recalled, ..settings.unconfirmed().list() },
        };

        let missing = self.missing_members().map(|member| StoredMember {
            name: member.name().clone(),
            address: member.address(),
            zone: member.zone().to_owned(),
            version: Some(Version::new(member.life(), member.incarnation(), member.status())),
            missing_for: Some(now.since(member.since())),
        });
        let hosts = table.live().filter(|record| {
            record.claim.id != table.own_id() && !is_session(table, record.attributes)
        });
        let hosts = hosts.map(|record| StoredMember {
            name: record.attributes.name.clone(),
            address: record.attributes.address,
            zone: record.attributes.zone.clone(),
            version: Some(record.claim.version),
            missing_for: None,
        });

        Stored {
            facts,
            is_foreign: false,
            members: missing.chain(hosts).collect(),
            ended: table.ended_lives().take(ENDED_LIVES_MAX).collect(),
            replacements: self.view.replacements.decisions().collect(),
            has_own_name: true,
        }
    }

    /// Takes what an earlier run has stored. Call it on a new engine.
    pub fn restore(&mut self, now: Time, stored: Stored) {
        let Stored { facts, is_foreign, members, ended, replacements, has_own_name } = stored;
        if is_foreign {
            for doubtful in [facts.ordinary, facts.doubtful] {
                self.restore_facts(now, StoredFacts { doubtful, ..StoredFacts::default() });
            }
        } else {
            self.restore_facts(now, facts);
            for (id, life) in ended {
                self.shared.table.remember_ended(now, id, life);
            }
        }

        if has_own_name {
            self.view.replacements.rule_out(self.shared.own.id);
        }
        members.into_iter().for_each(|member| self.restore_member(member));
        replacements.into_iter().for_each(|it| self.view.replacements.restore_decision(it));
    }

    fn restore_member(&mut self, member: StoredMember) {
        let StoredMember { name, address, zone, version, missing_for } = member;
        let age = missing_for.unwrap_or_default();
        let Some(life) = version.map(|it| it.life()).or(unknown_life()) else { return };
        let version = Version::new(life, version.map_or(0, |it| it.incarnation()), Status::Failed);
        let claim = Claim { id: name.id(), version, over: None };
        let attributes = Attributes { zone, ..Attributes::new(name, address, life, PROTOCOL) };
        // Peers would refuse the whole frame that has invalid attributes.
        if attributes.check().is_ok() {
            let attributes = Some(Arc::new(attributes.with_digest()));
            self.facts.confirmation.recalled.push(Update {
                attributes,
                age,
                ..Update::claim(claim)
            });
            self.view.replacements.restore(claim.id, age.is_zero());
        }
    }

    fn restore_facts(&mut self, now: Time, stored: StoredFacts) {
        let StoredFacts { epoch, ordinary, doubtful: unconfirmed } = stored;
        let clocks = self.clocks(now);
        self.facts.settings.restore(clocks, epoch, &ordinary, &unconfirmed);
        self.enforce_settings(now);
        ordinary.members.iter().for_each(|update| self.merge_member_fact(now, update));
        self.facts.confirmation.recalled.extend(unconfirmed.members);
        self.update_timers(now);
    }
}
