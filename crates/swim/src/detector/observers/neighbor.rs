//! The common neighbor: a member that reaches both sides of a cut, and is asked in investigations besides the observers.
//!
//! If only a few members reach both sides, most members have none of them as an observer. Nobody would vouch for such a
//! member, and the other side would suspect it again after each refutation.
//!
//! Without any common neighbor, only a refutation saves the member, so its observers forward the suspicion to it.

use headcount_state::{MemberId, Time};
use headcount_wire::Finding;

use super::investigation::Stage;
use crate::detector::FailureDetector;
use crate::detector::record::MemberRecord;
use crate::shared::context::Context;
use crate::shared::outbox::{GOSSIP, Outgoing};

/// The random members that are asked about an unreachable member, in search of a common neighbor.
const CANDIDATES: usize = 8;

/// A common neighbor is asked for this many periods after its last vouch.
const KEPT_PERIODS: u32 = 60;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CommonNeighbor {
    /// The member that last vouched for a member that is silent here, and when.
    voucher: Option<(MemberId, Time)>,
    /// When such a voucher last found a member silent too.
    missed: Option<Time>,
}

impl FailureDetector {
    /// `witness` has answered a query about `subject`.
    pub(in crate::detector) fn note_neighbor(
        &mut self,
        now: Time,
        witness: MemberId,
        subject: MemberId,
        finding: Finding,
    ) {
        let neighbor = &mut self.common_neighbor;
        match finding {
            Finding::Vouch if self.records.link(subject).is_silent() => {
                neighbor.voucher = Some((witness, now))
            }
            Finding::Confirm if neighbor.voucher.is_some_and(|(id, _)| id == witness) => {
                neighbor.missed = Some(now)
            }
            _ => {}
        }
    }

    /// Forwards a suspicion to the suspect if the accuser is unreachable. Gossip may spend all its copies on cut links.
    pub(in crate::detector) fn forward_suspicion(
        &self,
        cx: &mut Context<'_>,
        subject: MemberId,
        accuser: Option<MemberId>,
    ) {
        if accuser.is_some_and(|id| self.is_unreachable(id))
            && self.watch.subjects.contains(&subject)
            && !self.is_unreachable(subject)
            && !self.spares_network(cx)
            && let Some(address) = cx.table.peer_address(subject)
        {
            // Every datagram to a suspect carries its suspicion.
            cx.send(Outgoing::new(address, Some(subject), GOSSIP).without_gossip_if(true));
        }
    }

    /// The members to ask in this stage in addition to those that are `chosen`.
    pub(super) fn neighbors_to_ask(
        &self,
        cx: &mut Context<'_>,
        subject: MemberId,
        stage: Stage,
        chosen: &[MemberId],
    ) -> Vec<MemberId> {
        if !matches!(stage, Stage::Rest | Stage::Last) {
            return Vec::new();
        }
        let lately = cx.now - self.timing.period * KEPT_PERIODS;
        let CommonNeighbor { voucher, missed } = self.common_neighbor;
        let known = voucher.filter(|(_, at)| *at >= lately).map(|(id, _)| id);
        let needs_search = known.is_none_or(|id| self.is_doubted(id)) || missed >= Some(lately);
        let known =
            known.filter(|id| *id != subject && !chosen.contains(id) && !self.is_doubted(*id));
        let mut neighbors = Vec::new();
        if needs_search
            && stage == Stage::Rest
            && self.records.get(subject).is_unreachable()
            && !self.spares_network(cx)
        {
            let mut excluded = self.records.select(MemberRecord::is_unreachable);
            excluded.extend(chosen.iter().chain(&known));
            cx.peers.sample(cx.rng, CANDIDATES, &excluded, &mut neighbors);
        }
        neighbors.extend(known);
        neighbors
    }
}
