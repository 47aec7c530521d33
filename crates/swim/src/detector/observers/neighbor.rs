//! The common neighbor: a member that reaches both sides of a cut, and is asked in investigations
//! besides the observers.
//!
//! If only a few members reach both sides, most members have none of them as an observer. Nobody
//! would vouch for such a member, and the other side would suspect it again after each refutation.
//!
//! Without any common neighbor, only a refutation saves the member, so its observers forward the
//! suspicion to it.
//!
//! Two members with neither a link nor a common neighbor keep suspecting each other, and may fail
//! briefly.
//!
//! # Rules
//! - The member that last vouched across a cut is asked too. Without one, random members are.
//!   - Why: No observer may reach both sides.
//!   - Test: `no_work_crosses_a_cut_between_zones_of_30_members` of the simulator.
//! - While reachable members keep vouching, random members are asked once in ten periods, and the
//!   last two vouchers in between.
//!   - Why: Among many cuts, every investigation would ask random members.
//!   - Test: `searches_are_ten_periods_apart_only_while_members_keep_vouching`.
//! - An observer that reaches a suspect, but not the accuser, forwards the suspicion to the
//!   suspect.
//!   - Why: Gossip may spend all its copies on cut links.
//!   - Test: `the_members_of_a_chain_refute_in_time`.

use std::time::Duration;

use headcount_state::{MemberId, Time};
use headcount_wire::Finding;

use crate::detector::FailureDetector;
use crate::detector::records::MemberRecord;
use crate::detector::records::investigation::Stage;
use crate::detector::records::link::LinkRecord;
use crate::optional_time::OptionalTime;
use crate::shared::context::Context;
use crate::shared::outbox::{GOSSIP, Outgoing};

/// The random members that are asked about an unreachable member, in search of a common neighbor.
const CANDIDATES: usize = 8;

/// The latest voucher is asked for this many periods after its last vouch.
const KEPT_PERIODS: u32 = 60;

/// While members keep vouching, searches are this many periods apart. Among many cuts, no single
/// member reaches all sides, so every investigation would search. In between, the earlier voucher
/// is asked instead.
const SEARCH_GAP_PERIODS: u32 = 10;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CommonNeighbor {
    /// The latest voucher: the member that last vouched for a member that is silent here, and when.
    voucher: Option<(MemberId, Time)>,
    /// The previous voucher, however long ago it vouched. It may be the common neighbor of another
    /// cut.
    earlier_voucher: Option<MemberId>,
    /// When the latest voucher last found a member silent too.
    missed: Option<Time>,
    /// When random members were last asked.
    searched: Option<Time>,
}

/// The members to query in addition to the observers.
struct Plan {
    vouchers: [Option<MemberId>; 2],
    /// The vouchers may not be enough, so random members should be asked too.
    needs_search: bool,
}

impl CommonNeighbor {
    /// `witness` has answered a query about the member behind `link`.
    pub(in crate::detector) fn note_answer(
        &mut self,
        now: Time,
        witness: MemberId,
        link: &LinkRecord,
        finding: Finding,
    ) {
        match finding {
            Finding::Vouch if link.is_silent() => {
                let replaced = self.voucher.replace((witness, now)).map(|(id, _)| id);
                self.earlier_voucher =
                    replaced.filter(|id| *id != witness).or(self.earlier_voucher);
            }
            Finding::Confirm if self.voucher.is_some_and(|(id, _)| id == witness) => {
                self.missed = Some(now)
            }
            _ => {}
        }
    }

    fn plan(&self, now: Time, period: Duration, is_unconfirmed: impl Fn(MemberId) -> bool) -> Plan {
        let lately = now - period * KEPT_PERIODS;
        let CommonNeighbor { voucher, earlier_voucher, missed, searched } = *self;
        let known = voucher.filter(|(_, at)| *at >= lately).map(|(id, _)| id);
        let gap_start = now - period * SEARCH_GAP_PERIODS;
        let is_too_soon =
            searched.is_after(gap_start) && voucher.is_some_and(|(_, at)| at > gap_start);
        let has_missed = missed.is_at_or_after(lately);

        let needs_search = known.is_none_or(is_unconfirmed) || (has_missed && !is_too_soon);
        let earlier = earlier_voucher.filter(|_| has_missed && !needs_search);
        Plan { vouchers: [known, earlier], needs_search }
    }
}

impl FailureDetector {
    /// Forwards a suspicion to the suspect if the accuser is unreachable. Gossip may spend all its
    /// copies on cut links.
    pub(in crate::detector) fn forward_suspicion(
        &self,
        cx: &mut Context<'_>,
        subject: MemberId,
        accuser: Option<MemberId>,
    ) {
        if accuser.is_some_and(|id| self.is_unreachable(id))
            && self.watch.subjects.contains(&subject)
            && !self.is_unreachable(subject)
            && !self.links.spares_network(cx, &self.timing)
            && let Some(address) = cx.table.peer_address(subject)
        {
            // Every datagram to a suspect carries its suspicion.
            cx.send(Outgoing::new(address, Some(subject), GOSSIP).without_gossip_if(true));
        }
    }

    /// The members to ask in this stage in addition to those that are `chosen`.
    pub(super) fn neighbors_to_ask(
        &mut self,
        cx: &mut Context<'_>,
        subject: MemberId,
        stage: Stage,
        chosen: &[MemberId],
    ) -> Vec<MemberId> {
        if !matches!(stage, Stage::Rest | Stage::Last) {
            return Vec::new();
        }

        let Plan { vouchers, needs_search } =
            self.common_neighbor.plan(cx.now, self.timing.period, |id| self.is_unconfirmed(id));
        let may_ask =
            |id: &MemberId| *id != subject && !chosen.contains(id) && !self.is_unconfirmed(*id);
        let known: Vec<MemberId> = vouchers.into_iter().flatten().filter(may_ask).collect();

        let mut neighbors = Vec::new();
        if needs_search
            && stage == Stage::Rest
            && self.records.get(subject).is_unreachable()
            && !self.links.spares_network(cx, &self.timing)
        {
            let mut excluded = self.records.select(MemberRecord::is_unreachable);
            excluded.extend(chosen.iter().chain(&known));
            cx.peers.sample(cx.rng, CANDIDATES, &excluded, &mut neighbors);
            self.common_neighbor.searched = Some(cx.now);
        }
        neighbors.extend(known);
        neighbors
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::detector::records::link_state::LinkFault;
    use crate::shared::fixture::{START, after, id, shared_state};

    #[test]
    fn searches_are_ten_periods_apart_only_while_members_keep_vouching() {
        let mut shared = shared_state(40);
        let mut detector = FailureDetector::new(&shared.config, START);
        detector.records.entry(id(1)).state.measurement_failed(START, LinkFault::Loss, true);
        (0..2).for_each(|_| detector.records.entry(id(1)).link.unanswered());
        let link = *detector.records.link(id(1));
        detector.common_neighbor.note_answer(START, id(3), &link, Finding::Vouch);
        let searches = (0..28).filter(|second: &u64| {
            let now = after(second * 1_000);
            if *second <= 15 {
                detector.common_neighbor.note_answer(now, id(2), &link, Finding::Vouch);
            }
            detector.common_neighbor.note_answer(now, id(2), &link, Finding::Confirm);
            let asked = detector.neighbors_to_ask(&mut shared.at(now), id(1), Stage::Rest, &[]);
            let is_search = asked.len() == CANDIDATES + 1;
            assert!(is_search || asked == [id(2), id(3)], "{asked:?}");
            is_search
        });
        assert_eq!(Vec::from_iter(searches), [0, 10, 20, 25, 26, 27]);
    }
}
