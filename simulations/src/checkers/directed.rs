//! Which faults with `from` and `to` apply to the same link. A round trip between two sites meets
//! no fault of a third.

use std::collections::{BTreeMap, BTreeSet};

use headcount_state::MemberId;

use crate::ground_truth::Cause;
use crate::scenario::{Scenario, members_of};

/// For each such fault, by its number: whether a node is among its senders, and among its
/// receivers.
type Site = BTreeMap<usize, [bool; 2]>;

#[derive(Clone, Debug)]
pub(super) struct DirectedFaults {
    of_nodes: Vec<Site>,
    sites: BTreeSet<Site>,
}

impl DirectedFaults {
    pub(super) fn new(scenario: &Scenario) -> DirectedFaults {
        let mut of_nodes = vec![Site::new(); scenario.most_nodes()];
        let numbered =
            (0..).zip(&scenario.faults).filter_map(|(at, it)| Some((at, it.as_extra()?)));
        for (number, fault) in numbered.filter(|(_, fault)| fault.kind.is_directed()) {
            let members = |labels: &Vec<String>| {
                BTreeSet::from_iter(labels.iter().flat_map(|label| members_of(label)))
            };
            let ends = [&fault.from, &fault.to].map(|labels| labels.as_ref().map(members));
            for (node, site) in of_nodes.iter_mut().enumerate() {
                let id = MemberId::of(&format!("n{node}"));
                site.insert(
                    number,
                    ends.each_ref().map(|end| end.as_ref().is_none_or(|end| end.contains(&id))),
                );
            }
        }
        DirectedFaults { sites: of_nodes.iter().cloned().collect(), of_nodes }
    }

    /// For each site, whether a fault of `node` applies to its links to that site. Faults without a
    /// direction always do.
    pub(super) fn links_of(&self, node: usize) -> impl Iterator<Item = impl Fn(Cause) -> bool> {
        let own = self.of_nodes.get(node);
        self.sites.iter().map(move |peer| {
            move |cause: Cause| match cause.fault().and_then(|it| own?.get(&it).zip(peer.get(&it)))
            {
                Some((&[sends, receives], &[peer_sends, peer_receives])) => {
                    (sends && peer_receives) || (peer_sends && receives)
                }
                None => true,
            }
        })
    }
}
