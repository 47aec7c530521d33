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

    /// Puts names into the text of a checker, which knows a node only as `node 3`, and a member only by its id.
    pub(crate) fn fill_in(&self, text: &str) -> String {
        let mut parts = text.split("node ");
        let mut named = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let rest = part.trim_start_matches(|char: char| char.is_ascii_digit());
            match part[..part.len() - rest.len()].parse() {
                Ok(node) => named += &format!("{}{rest}", self.node(node)),
                Err(_) => named += &format!("node {part}"),
            }
        }
        self.members.iter().fold(named, |text, (id, name)| text.replace(&id.to_string(), name))
    }

    pub(super) fn add(&mut self, label: &str, name: &str) {
        self.nodes.push((label.to_owned(), MemberId::of(name)));
        self.members.insert(MemberId::of(name), name.to_owned());
    }

    pub(super) fn node(&self, node: usize) -> String {
        let known = self.nodes.get(node).map(|(label, _)| label.clone());
        known.unwrap_or_else(|| format!("node {node}"))
    }

    pub(super) fn member_at(&self, node: usize) -> Option<MemberId> {
        self.nodes.get(node).map(|(_, member)| *member)
    }

    /// The name of a member; its id in hexadecimal if no node ever had it.
    pub(super) fn member(&self, id: MemberId) -> String {
        self.members.get(&id).cloned().unwrap_or_else(|| format!("{:016x}", id.as_u64()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indices_and_ids_become_names() {
        let names = Names::of([("n0", "n0"), ("n0#2", "n0"), ("n1", "n1")].into_iter());
        let text = format!("node 1 holds {}, as no node but node 2 does", MemberId::of("n1"));
        assert_eq!(names.fill_in(&text), "n0#2 holds n1, as no node but n1 does");
    }
}
