//! Whether a member is protected from a verdict although some of its links are cut. The rules and
//! their limits are in `crates/swim/src/detector/observers/link_test.rs`.
//!
//! | verdict | the member is protected if |
//! |---|---|
//! | `link` | a fifth of the accuser's live hosts have an intact link to it; half, if the accuser asks only a sample |
//! | `silent` | the accuser has an intact link to it, or has a path through one other member and asks all members |
//!
//! Only nodes whose other faults are negligible count, because other faults have their own excuses
//! (`harm/`).

use headcount_state::{Reason, Time};
use headcount_swim::{Engine, Member};

use crate::checkers::harm::Harms;
use crate::ground_truth::GroundTruth;
use crate::record::{EventKind, ObservedEvent};

/// Up to this many members besides the accused one, all vote in a link test.
const ALL_VOTE_MAX: usize = 33;

/// Up to this many members besides the accused one, all observe it.
const ALL_OBSERVE_MAX: usize = 8;

/// A node's own verdict. Processes are given by their numbers.
#[derive(Clone, Debug)]
pub(crate) struct Verdict {
    reason: Reason,
    accuser: usize,
    accused: usize,
    /// The accuser's live hosts except the accused one, including the accuser itself.
    members: Vec<usize>,
}

impl Verdict {
    /// `None` unless the event reports a verdict on a host, and `engine` has reached that verdict
    /// itself.
    pub(crate) fn of(
        truth: &GroundTruth,
        event: &ObservedEvent,
        engine: &Engine,
    ) -> Option<Verdict> {
        let subject = event.subject.filter(|_| event.kind == EventKind::Failed)?;
        let table = engine.table();
        if table.get(subject)?.accuser != Some(table.own_id())
            || engine.member(subject)?.is_session()
        {
            return None;
        }
        let is_host = |member: &Member| member.is_live() && !member.is_session();
        let members = engine.members().filter(is_host);
        Some(Verdict {
            reason: event.reason?,
            accuser: event.process,
            accused: truth.only_process(event.life?.instance)?,
            members: members.filter_map(|member| truth.number(member.life().instance)).collect(),
        })
    }

    /// Whether the links that were intact during all of `from..=to` rule this verdict out.
    pub(crate) fn is_ruled_out(
        &self,
        truth: &GroundTruth,
        harms: &Harms,
        (from, to): (Time, Time),
    ) -> bool {
        let sound_node = |number: usize| {
            let process = truth.process(number)?;
            let has_run = process.started <= from && process.ended.is_none();
            (has_run && harms.has_only_cuts(truth, process.node, (from, to)))
                .then_some(process.node)
        };
        let Some(accused) = sound_node(self.accused) else { return false };
        let is_intact = |a: usize, b: usize| !truth.was_cut(a, b, from, to);
        let sound = self.members.iter().filter_map(|number| sound_node(*number));
        let mut neighbors = sound.filter(|node| is_intact(*node, accused));
        match self.reason {
            Reason::Link => {
                let share = if self.members.len() <= ALL_VOTE_MAX { 5 } else { 2 };
                neighbors.count() * share >= self.members.len().max(1)
            }
            Reason::Silent => sound_node(self.accuser).is_some_and(|accuser| {
                let asks_all = self.members.len() <= ALL_OBSERVE_MAX;
                neighbors.any(|node| node == accuser || (asks_all && is_intact(accuser, node)))
            }),
            Reason::Refused => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::harm;
    use crate::ground_truth::Cause;
    use crate::ground_truth::fixture::{at, cluster};
    use crate::network::Scope;

    /// Node 0 accuses node 1, whose links to the nodes below `first_intact` are cut.
    fn verdict(reason: Reason, nodes: usize, first_intact: usize) -> (Verdict, GroundTruth) {
        let mut truth = cluster(nodes);
        truth.cut_begins(at(10), 7, Scope::Between((0..first_intact).collect(), vec![1]));
        let members = (0..nodes).filter(|node| *node != 1).collect();
        (Verdict { reason, accuser: 0, accused: 1, members }, truth)
    }

    fn is_ruled_out((verdict, truth): &(Verdict, GroundTruth)) -> bool {
        verdict.is_ruled_out(truth, &harm::fixture(), (at(15), at(30)))
    }

    #[test]
    fn intact_links_protect_a_member_as_far_as_the_manual_promises() {
        for (reason, nodes, intact, is_protected) in [
            (Reason::Link, 6, 1, true),
            (Reason::Link, 6, 0, false),
            (Reason::Link, 7, 1, false),
            (Reason::Link, 34, 7, true),
            (Reason::Link, 34, 6, false),
            (Reason::Link, 35, 16, false),
            (Reason::Link, 35, 17, true),
            (Reason::Silent, 9, 1, true),
            (Reason::Silent, 9, 0, false),
            (Reason::Silent, 10, 8, false),
            (Reason::Silent, 10, 10, true),
        ] {
            let case = verdict(reason, nodes, nodes - intact);
            assert_eq!(is_ruled_out(&case), is_protected, "{reason:?}, {intact} of {nodes}");
        }
    }

    #[test]
    fn a_lossy_neighbor_protects_nobody_and_a_distant_one_only_from_the_verdict_link() {
        for reason in [Reason::Link, Reason::Silent] {
            let (mut lossy, mut distant) = (verdict(reason, 5, 4), verdict(reason, 5, 4));
            lossy.1.trouble_begins(at(10), Cause::Fault(1), &[4]);
            distant.1.cut_begins(at(10), 8, Scope::Between(vec![4], vec![0]));
            assert_eq!([&lossy, &distant].map(is_ruled_out), [false, reason == Reason::Link]);
        }
    }
}
