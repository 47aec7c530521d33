//! The missing members that this process [inherits](crate::inheritance) from a peer or from a state file.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use headcount_state::{
    Attributes, AttributesVersion, Claim, Instance, KeyIds, Life, Name, Serving, Status, Tags,
    Time, Update, Version,
};
use headcount_wire::PROTOCOL;

use crate::engine::Engine;
use crate::inheritance::RECALLED_GENERATION;
use crate::member::Member;

impl Engine {
    /// Starts with the live and the missing members of an earlier run: the name, address and zone of each, and for how
    /// long it has been missing. Those that do not appear count as missing, unless a peer has kept running. Call it on a
    /// new engine.
    #[doc(hidden)]
    pub fn restore_members(
        &mut self,
        now: Time,
        members: impl IntoIterator<Item = (Name, SocketAddr, String, Duration)>,
    ) {
        let member = |(name, address, zone, age): (Name, SocketAddr, String, Duration)| {
            let life = Life { generation: RECALLED_GENERATION, instance: Instance::from_u64(1)? };
            let version = Version::new(life, 0, Status::Failed);
            let claim = Claim { id: name.id(), version, over: None };
            let attributes = Attributes {
                version: AttributesVersion::new(life, 0),
                name,
                address,
                serving: Serving::Serving,
                zone,
                tags: Tags::new(),
                protocol: PROTOCOL,
                unreachable: Vec::new(),
                keys: KeyIds::PLAIN,
            };
            // Peers would refuse the whole frame that has invalid attributes.
            attributes.check().ok()?;
            let attributes = Some(Arc::new(attributes.with_digest()));
            Member::reported(&Update { attributes, age, ..Update::claim(claim) }, now)
        };
        self.inheritance.recall(members.into_iter().filter_map(member).collect());
    }

    /// Whether the members of [`Engine::restore_members`] still have time to appear.
    #[doc(hidden)]
    pub fn awaits_restored_members(&self) -> bool {
        self.inheritance.is_recalling()
    }

    /// Whether this node has learned which members were missing before it started.
    #[doc(hidden)]
    pub fn knows_missing_members(&self) -> bool {
        self.inheritance.is_complete(self.ground.peers.is_empty())
    }

    /// Counts the members of the state file as missing, if they have had `patience` to appear.
    pub(super) fn miss_recalled(&mut self, now: Time, patience: Duration) {
        if let Some(members) = self.inheritance.take_recalled(now, patience) {
            self.inherit(now, members);
        }
    }

    /// Replaces the missing members whose failures this process has not seen itself.
    pub(super) fn inherit(&mut self, now: Time, members: Vec<Member>) {
        for id in self.ground.lost.drop_inherited() {
            self.leases.forget_member(&self.ground.config, id);
        }
        for member in members {
            let (id, table) = (member.id(), &self.ground.table);
            let is_expired = now.since(member.since()) >= self.ground.config.missing_ttl;
            // A record tells more than a list.
            let is_known = id == table.own_id() || table.get(id).is_some();
            if !is_expired && !is_known && !self.settings.is_banned(id) {
                self.ground.lost.inherit(member);
                self.leases.count_missing(&mut self.ground.at(now), id);
            }
        }
    }

    /// Whether an update only lists a missing member. Such a claim is too old or too vague for the table.
    pub(super) fn only_lists_missing(&self, update: &Update) -> bool {
        let is_old = update.age >= self.ground.config.limits.tombstone_ttl
            && self.ground.table.get(update.claim.id).is_none();
        let is_recalled = update.claim.life().generation == RECALLED_GENERATION;
        update.claim.status() == Status::Failed
            && update.attributes.is_some()
            && (is_old || is_recalled)
    }
}
