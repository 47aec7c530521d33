//! Which nodes are faulty, and whose reports count.

use std::collections::BTreeSet;

/// By default, the nodes that a fault has affected are faulty, and all other nodes are observers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Roles {
    faulty: Option<BTreeSet<usize>>,
    blind: BTreeSet<usize>,
}

impl Roles {
    /// Only these nodes are faulty.
    pub(super) fn faulty(nodes: impl IntoIterator<Item = usize>) -> Roles {
        Roles { faulty: Some(nodes.into_iter().collect()), blind: BTreeSet::new() }
    }

    /// These nodes are healthy but have a bad path to faulty ones. Their reports do not count.
    pub(super) fn blind(self, nodes: impl IntoIterator<Item = usize>) -> Roles {
        Roles { blind: nodes.into_iter().collect(), ..self }
    }

    /// Whether a node is faulty. `faulted` are the nodes that faults have affected so far.
    pub(super) fn is_faulty(&self, node: usize, faulted: &BTreeSet<usize>) -> bool {
        self.faulty.as_ref().unwrap_or(faulted).contains(&node)
    }

    /// Whether the reports of a node count.
    pub(super) fn watches(&self, node: usize, faulted: &BTreeSet<usize>) -> bool {
        !self.blind.contains(&node) && !self.is_faulty(node, faulted)
    }

    /// Number of faulty nodes, if faults have affected `faulted` nodes.
    pub(super) fn faulty_count(&self, faulted: usize) -> usize {
        self.faulty.as_ref().map_or(faulted, BTreeSet::len)
    }

    /// Number of observers among `nodes`, if faults have affected `faulted` nodes.
    pub(super) fn watching(&self, nodes: usize, faulted: usize) -> usize {
        nodes - self.blind.len() - self.faulty_count(faulted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn affected_nodes_are_faulty_unless_roles_name_others() {
        let faulted = BTreeSet::from([1, 2]);
        let plain = Roles::default();
        assert!(plain.is_faulty(1, &faulted) && !plain.watches(1, &faulted));
        assert!(plain.watches(0, &faulted));
        assert_eq!((plain.faulty_count(2), plain.watching(5, 2)), (2, 3));
        let named = Roles::faulty([0]).blind([1]);
        assert!(named.is_faulty(0, &faulted) && !named.is_faulty(1, &faulted));
        assert!(!named.watches(1, &faulted) && named.watches(2, &faulted));
        assert_eq!((named.faulty_count(2), named.watching(5, 2)), (1, 3));
    }
}
