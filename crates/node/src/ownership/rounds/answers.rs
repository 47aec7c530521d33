//! The side of the rounds that replies, and what both sides tell each other.

use std::time::Duration;

use headcount_state::MemberId;
use headcount_wire::keys::{KeyHolder, KeyOverride, KeyQuestion, KeyReply};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::peer::Version;
use super::{Rounds, Step};
use crate::published::drops::DropReason;

impl Rounds {
    /// Whether this is the process that is asked, and lists the asker as the question describes it.
    pub(in crate::ownership) fn lists_asker(&self, id: MemberId, question: &KeyQuestion) -> bool {
        self.instance().is_some_and(|instance| instance.as_u64() == question.peer_instance)
            && self.peers.get(&id).is_some_and(|peer| {
                peer.member.life().instance.as_u64() == question.asker_instance
                    && !peer.is_out()
                    && peer.member.is_live()
                    && peer.version() >= question.version.into()
            })
    }

    pub(in crate::ownership) fn take_question(&mut self, id: MemberId, question: &KeyQuestion) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.last_number = peer.last_number.max(question.number);
        if question.serves && peer.is_selected {
            peer.claim = peer.claim.max(Some(question.version.into()));
        }
        // Hidden values must not keep the asker waiting for as long as the doubt lasts.
        if question.waits
            && self.term.is_some()
            && let Some(at) = &mut peer.asked_at
        {
            *at = self.now - Duration::from_micros(question.silence_us);
        }
        peer.has_gone_on &= !question.waits;
        if question.r#override.is_some_and(|told| told.until_us > peer.overrides.heard_us) {
            // Its reply may be older than the override.
            peer.asking.open = None;
        }
        self.hear_override(id, question.r#override);
    }

    /// Whether the asker may get values: a later question would not confirm them.
    pub(in crate::ownership) fn may_give(&self, id: MemberId, question: &KeyQuestion) -> bool {
        let is_latest = self.peers.get(&id).is_some_and(|peer| peer.last_number == question.number);
        is_latest && self.permit.uses_values() && self.lists_asker(id, question)
    }

    /// Whether the entries count for this asker. It may ask for a map or runner with other members.
    pub(in crate::ownership) fn concerns(&self, id: MemberId) -> bool {
        !self.is_selected || self.peers.get(&id).is_some_and(|peer| peer.is_selected)
    }

    /// Whether this process may still confirm a page.
    pub(in crate::ownership) fn may_confirm(&self, id: MemberId, instance: u64) -> bool {
        self.peers
            .get(&id)
            .is_some_and(|it| !it.is_out() && it.member.life().instance.as_u64() == instance)
    }

    /// Adds to the reply of all maps or runners of the group.
    pub(in crate::ownership) fn reply(
        &mut self,
        id: MemberId,
        question: &KeyQuestion,
        reply: &mut KeyReply,
    ) {
        let version = self.version().into();
        reply.is_released &=
            std::mem::replace(&mut reply.version, version).is_none_or(|it| Some(it) == version);
        reply.serves |= self.serves();
        if question.holders_hash != self.holders_hash() {
            let others = self.holders().filter(|(holder, _)| *holder != id);
            reply.holders.extend(
                others.map(|(id, version)| KeyHolder { id: id.as_u64(), version: version.into() }),
            );
        }
        let overrides = reply.r#override.into_iter().chain(self.override_of(id));
        reply.r#override = overrides.max_by_key(|it| it.until_us);
        if reply.is_released
            && let Some(peer) = self.peers.get_mut(&id)
        {
            peer.asked_at = None;
        }
    }

    /// The members that may have entries, each with the last version at which it took keys.
    fn holders(&self) -> impl Iterator<Item = (MemberId, Version)> {
        let peers = self.peers.iter().filter(|(_, peer)| peer.may_have_entries());
        let own = self.serves().then(|| (self.permit.own, self.version()));
        peers.filter_map(|(id, peer)| Some((*id, peer.claim?))).chain(own)
    }

    /// Differs from every peer's hash while this node does not list a holder's version.
    pub(super) fn holders_hash(&self) -> u64 {
        let hash = |(id, claim): (MemberId, Version)| {
            let is_listed = self.peers.get(&id).is_none_or(|peer| peer.version() >= claim);
            let seed = if is_listed { id.as_u64() } else { self.permit.own.as_u64() };
            xxh3_64_with_seed(
                &(u128::from(claim.0) << 32 | u128::from(claim.1)).to_le_bytes(),
                seed,
            )
        };
        self.holders().map(hash).fold(0, u64::wrapping_add)
    }

    pub(super) fn override_of(&self, id: MemberId) -> Option<KeyOverride> {
        let at =
            self.peers.get(&id).filter(|peer| peer.is_selected)?.overridden_at(self.held_at)?;
        let until_us = at.as_micros();
        Some(KeyOverride { until_us, age_us: self.now.as_micros().saturating_sub(until_us) })
    }

    pub(super) fn hear_override(&mut self, id: MemberId, told: Option<KeyOverride>) {
        let Some((peer, told)) = self.peers.get_mut(&id).zip(told) else { return };
        if told.until_us <= peer.overrides.heard_us || !peer.is_selected && peer.claim.is_none() {
            return;
        }
        peer.overrides.heard_us = told.until_us;
        // A release from before the override no longer holds.
        peer.asking.owes_release |=
            !self.has_heard_all && !peer.is_out() && peer.asking.round == self.round;
        let age = Duration::from_micros(told.age_us);
        if self.first_held_at.is_some_and(|at| self.now.since(at) >= age) {
            peer.has_gone_on = true;
            self.steps.push(Step::Outdated(DropReason::Overridden));
        }
        // Also after an earlier override, because the peer may still have the values from then.
        if self.has_heard_all {
            self.begin_round();
        }
    }
}
