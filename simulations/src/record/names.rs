//! Names of nodes and members.

use std::collections::BTreeMap;

use headcount_state::MemberId;

#[derive(Clone, Debug, Default)]
pub(crate) struct Names {
    nodes: Vec<(String, MemberId)>,
    members: BTreeMap<MemberId, String>,
}

impl Names {
    /// `nodes` are labels and names.
    pub(crate) fn of<'a>(nodes: impl Iterator<Item = (&'a str, &'a str)>) -> Names {
        let mut names = Names::default();
        nodes.for_each(|(label, name)| names.add(label, name));
        names
    }

    pub(super) fn add(&mut self, label: &str, name: &str) {
        self.nodes.push((label.to_owned(), MemberId::of(name)));
        self.members.insert(MemberId::of(name), name.to_owned());
    }

    pub(crate) fn node(&self, node: usize) -> String {
        let known = self.nodes.get(node).map(|(label, _)| label.clone());
        known.unwrap_or_else(|| format!("node {node}"))
    }

    pub(super) fn member_at(&self, node: usize) -> Option<MemberId> {
        self.nodes.get(node).map(|(_, member)| *member)
    }

    /// The name of a member; its id in hexadecimal if no node ever had it.
    pub(crate) fn member(&self, id: MemberId) -> String {
        self.members.get(&id).cloned().unwrap_or_else(|| format!("{:016x}", id.as_u64()))
    }
}
