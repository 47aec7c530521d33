//! Checks the reconnection that `docs/detection.md` promises, for the detection time D.
//!
//! Members that list each other form a group. If all running members are connected, and a member of
//! one group has a seed or a lost member in another, the two merge: within 12 D where datagrams
//! pass, and within 60 D over streams. The times count from the last step of any fault.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::Time;

use crate::checkers::completeness::Survivor;
use crate::checkers::link_history::LinkState;
use crate::checkers::{Finding, Metrics, NodeId, Violations, text};
use crate::network::Path;

/// The bounds, in detection times.
const BY_DATAGRAMS: u32 = 12;
pub(crate) const BY_STREAMS: u32 = 60;

#[derive(Debug)]
pub(crate) struct Reconnection {
    detection_time: Duration,
    /// Since when datagrams have passed between all members, and since when datagrams or streams
    /// have.
    connected: [Option<Time>; 2],
    violations: Violations,
    /// Number of samples in which the promise applied.
    applied: u64,
}

impl Reconnection {
    pub(crate) fn new(detection_time: Duration) -> Reconnection {
        let violations = Violations::default();
        Reconnection { detection_time, connected: [None; 2], violations, applied: 0 }
    }

    /// `disturbed` is the last step of a fault. `candidates` gives the nodes at the seeds and lost
    /// members of a node.
    pub(crate) fn sampled(
        &mut self,
        (now, disturbed): (Time, Time),
        survivors: &[Survivor],
        path: impl Fn(usize, usize) -> Path,
        candidates: impl Fn(usize) -> Vec<usize>,
    ) {
        let is_well =
            |it: &Survivor| !it.impaired && !it.backs_off && it.cluster == survivors[0].cluster;
        let mut passes = [survivors.len() >= 2 && survivors.iter().all(is_well); 2];
        for (place, a) in survivors.iter().enumerate() {
            for b in &survivors[..place] {
                let Path { udp, tcp } = path(a.node, b.node);
                passes[0] &= udp == LinkState::Sound;
                passes[1] &= udp.min(tcp) == LinkState::Sound;
            }
        }

        let mut is_due = false;
        for (way, times) in [BY_DATAGRAMS, BY_STREAMS].into_iter().enumerate() {
            self.connected[way] = self.connected[way].or(Some(now)).filter(|_| passes[way]);
            let since = self.connected[way].map(|at| at.max(disturbed));
            is_due |= since.is_some_and(|since| now.since(since) >= self.detection_time * times);
        }
        if !is_due {
            return;
        }

        self.applied += 1;
        let groups = groups(survivors);
        for (node, group) in &groups {
            let is_apart = |other: &usize| groups.get(other).is_some_and(|it| it != group);
            if let Some(other) = candidates(*node).into_iter().find(is_apart) {
                self.violations.add(|| {
                    text!(
                        "at {now}, ",
                        NodeId(*node),
                        " knows the address of ",
                        NodeId(other),
                        ", and their groups are still apart"
                    )
                });
            }
        }
    }

    pub(crate) fn finish(&self, metrics: &mut Metrics) -> Finding {
        metrics.insert("groups_merge_samples".to_owned(), self.applied as f64);
        let check = self.violations.check(
            "groups_merge",
            "groups of members to merge once they are connected",
            "connected groups merged in time",
        );
        check.skipped_if(self.applied == 0, "the members were never all connected for long enough")
    }
}

/// The group of each node, named by one of its nodes.
fn groups(survivors: &[Survivor]) -> BTreeMap<usize, usize> {
    let lists = |a: &Survivor, b: &Survivor| {
        // Clones of one snapshot cannot be told apart.
        a.listed.iter().any(|it| it.process.is_none_or(|process| process == b.process))
    };
    let mut groups = BTreeMap::new();
    for first in survivors {
        let mut open = vec![first];
        let group = *groups.entry(first.node).or_insert(first.node);
        while let Some(a) = open.pop().filter(|_| group == first.node) {
            for b in survivors {
                if !groups.contains_key(&b.node) && lists(a, b) && lists(b, a) {
                    groups.insert(b.node, group);
                    open.push(b);
                }
            }
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::completeness::tests::survivors;
    use crate::ground_truth::fixture::at;

    /// Whether the check passes after two pairs have stayed apart for this long.
    fn passes(secs: u64, udp: LinkState, candidates: &[usize]) -> bool {
        let mut all = survivors(4);
        for survivor in &mut all {
            let pair = survivor.node / 2;
            survivor.listed.retain(|it| it.process.is_some_and(|process| process / 2 == pair));
        }
        let mut checker = Reconnection::new(Duration::from_secs(5));
        for secs in [0, secs] {
            let path = |_, _| Path { udp, tcp: LinkState::Sound };
            let candidates = |node| if node == 0 { candidates.to_vec() } else { Vec::new() };
            checker.sampled((at(secs), Time::ZERO), &all, path, candidates);
        }
        checker.finish(&mut Metrics::new()).pass
    }

    #[test]
    fn groups_must_merge_if_one_knows_an_address_in_the_other() {
        use LinkState::{Cut, Sound};
        assert!(passes(59, Sound, &[3]) && !passes(60, Sound, &[3]));
        assert!(passes(299, Cut, &[3]) && !passes(300, Cut, &[3]));
        assert!(passes(300, Sound, &[1]));
    }
}
