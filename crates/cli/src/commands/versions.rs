//! Version vectors for `headcount view --versions` and the prompt of `local`: that of one node, and
//! a comparison of many.
//!
//! With `--json`, `view` has the node's own vector in `versions`, and with `--census` the
//! comparison in `vectors`.

use std::collections::BTreeSet;

use headcount::view::MemberVersion;
use headcount_state::VectorOrder;
use serde::Serialize;

use crate::assessment::natural;
use crate::assessment::versions::{self, Versions};
use crate::show::format::plural;
use crate::show::names::ranges;
use crate::show::table::fit;
use crate::show::terminal::Terminal;

/// The titles of [`cells`].
const TITLES: [&str; 4] = ["generation", "incarnation", "status", "attributes"];

/// The text lists at most this many vectors, and as many members.
const LISTED_MAX: usize = 20;

/// Longer lists of nodes are cut.
const NAMES_WIDTH: usize = 24;

/// One version vector, with a row for each member.
pub(crate) fn table(versions: &Versions, terminal: &Terminal) -> String {
    let mut entries = Vec::from_iter(versions);
    entries.sort_by(|(one, _), (other, _)| natural(one).cmp(&natural(other)));
    let rows = entries
        .into_iter()
        .map(|(name, version)| [name.clone()].into_iter().chain(cells(version)).collect());
    fit(["member"].into_iter().chain(TITLES), rows, terminal)
}

/// The version vectors of many nodes. All are compared with that of the first node.
#[derive(Default)]
pub(crate) struct VectorCensus {
    /// Each distinct vector with its nodes, so that the memory does not grow with the square of the
    /// cluster's size.
    vectors: Vec<(Versions, Vec<String>)>,
    silent: BTreeSet<String>,
}

/// How the vectors of a census relate.
#[derive(Serialize)]
pub(crate) struct Comparison<'a> {
    /// The node to which each order refers.
    reference: &'a str,
    /// The members whose versions differ.
    differing: Vec<&'a str>,
    groups: Vec<Group<'a>>,
    silent: &'a BTreeSet<String>,
}

/// Nodes with equal vectors.
#[derive(Serialize)]
struct Group<'a> {
    nodes: BTreeSet<&'a str>,
    order: &'static str,
    /// Only those of the differing members.
    versions: Versions,
}

impl VectorCensus {
    pub(crate) fn add(&mut self, node: &str, versions: Versions) {
        match self.vectors.iter_mut().find(|(known, _)| *known == versions) {
            Some((_, nodes)) => nodes.push(node.to_owned()),
            None => self.vectors.push((versions, vec![node.to_owned()])),
        }
    }

    pub(crate) fn add_silent(&mut self, node: &str) {
        self.silent.insert(node.to_owned());
    }

    pub(crate) fn compare(&self) -> Comparison<'_> {
        let differing = self.differing();
        let mut groups: Vec<Group<'_>> = Vec::new();
        for (all, nodes) in &self.vectors {
            let entry = |name: &&str| Some(((*name).to_owned(), all.get(*name)?.clone()));
            let versions = Versions::from_iter(differing.iter().filter_map(entry));
            let nodes = nodes.iter().map(String::as_str);
            if let Some(group) = groups.iter_mut().find(|group| group.versions == versions) {
                group.nodes.extend(nodes);
                continue;
            }
            let reference = groups.first().map_or(&versions, |first| &first.versions);
            let order = match versions::compare(&versions, reference, &differing) {
                Some(VectorOrder::Equal) => "equal",
                Some(VectorOrder::Before) => "behind",
                Some(VectorOrder::After) => "ahead",
                Some(VectorOrder::Concurrent) => "concurrent",
                None => "unknown",
            };
            groups.push(Group { nodes: nodes.collect(), order, versions });
        }
        let first = self.vectors.first().and_then(|(_, nodes)| nodes.first());
        Comparison {
            reference: first.map_or("", String::as_str),
            differing,
            groups,
            silent: &self.silent,
        }
    }

    /// A member that is live in no view does not count, because its tombstones expire at different
    /// times.
    fn differing(&self) -> Vec<&str> {
        let entries = self.vectors.iter().flat_map(|(versions, _)| versions);
        let live: BTreeSet<&str> = entries
            .filter(|(_, version)| versions::is_live(version))
            .map(|(name, _)| &**name)
            .collect();
        let differs = |name: &&str| {
            let mut versions = self.vectors.iter().map(|(versions, _)| versions.get(*name));
            versions.next().is_some_and(|first| versions.any(|other| other != first))
        };
        let mut differing: Vec<&str> = live.into_iter().filter(differs).collect();
        differing.sort_by(|one, other| natural(one).cmp(&natural(other)));
        differing
    }
}

impl Comparison<'_> {
    pub(crate) fn text(&self, terminal: &Terminal) -> String {
        let mut lines = vec![terminal.wrap(&self.summary(), 2)];
        if !self.differing.is_empty() {
            let orders = self.groups.iter().take(LISTED_MAX).map(|group| {
                vec![ranges(group.nodes.iter().copied(), NAMES_WIDTH), group.order.to_owned()]
            });
            lines.push(fit(
                ["nodes".to_owned(), format!("compared with {}", self.reference)],
                orders,
                terminal,
            ));
            let rows = self.differing.iter().take(LISTED_MAX).flat_map(|member| self.rows(member));
            let titles = ["member", "seen by"].into_iter().chain(TITLES);
            lines.extend([String::new(), fit(titles, rows, terminal)]);
        }
        for (count, noun) in
            [(self.groups.len(), "more vector"), (self.differing.len(), "more member")]
        {
            if count > LISTED_MAX {
                lines.push(format!("and {}", plural((count - LISTED_MAX) as u64, noun)));
            }
        }
        lines.join("\n")
    }

    fn summary(&self) -> String {
        let nodes = plural(self.groups.iter().map(|group| group.nodes.len() as u64).sum(), "node");
        let mut text =
            format!("{} among {nodes}", plural(self.groups.len() as u64, "version vector"));
        if !self.differing.is_empty() {
            text += &format!(": they differ in {}", plural(self.differing.len() as u64, "member"));
        } else if !self.groups.is_empty() {
            text += ": equal";
        }
        if !self.silent.is_empty() {
            text += &format!(
                "; no vector from {}",
                ranges(self.silent.iter().map(String::as_str), NAMES_WIDTH)
            );
        }
        text
    }

    /// A row for each version of a member, with the nodes that hold it.
    fn rows(&self, member: &str) -> Vec<Vec<String>> {
        let mut holders: Vec<(Option<&MemberVersion>, BTreeSet<&str>)> = Vec::new();
        for group in &self.groups {
            let version = group.versions.get(member);
            match holders.iter_mut().find(|(known, _)| *known == version) {
                Some((_, nodes)) => nodes.extend(&group.nodes),
                None => holders.push((version, group.nodes.clone())),
            }
        }
        let unknown = || ["-", "-", "unknown", "-"].map(str::to_owned);
        let rows = holders.into_iter().map(|(version, nodes)| {
            let cells = version.map_or_else(unknown, cells);
            [member.to_owned(), ranges(nodes, NAMES_WIDTH)].into_iter().chain(cells).collect()
        });
        rows.collect()
    }
}

fn cells(version: &MemberVersion) -> [String; 4] {
    let MemberVersion { generation, incarnation, status, attributes, .. } = version;
    [
        generation.to_string(),
        incarnation.to_string(),
        status.clone(),
        attributes.counter.to_string(),
    ]
}

/// A version in words.
pub(super) fn describe(version: &MemberVersion) -> String {
    let [generation, incarnation, status, attributes] = cells(version);
    format!("generation {generation}, incarnation {incarnation}, {status}, attributes {attributes}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Each record is a name, a status and a counter of attribute changes.
    fn versions(records: &[(&str, &str, u32)]) -> Versions {
        let entries = records.iter().map(|&(name, status, counter)| {
            let version = json!({
                "generation": 7, "instance": "1", "incarnation": 0, "status": status,
                "attributes": {"generation": 7, "instance": "1", "counter": counter, "digest": 0},
            });
            (name.to_owned(), serde_json::from_value(version).unwrap())
        });
        entries.collect()
    }

    #[test]
    fn each_vector_is_ordered_against_the_first() {
        let mut census = VectorCensus::default();
        census.add("n1", versions(&[("a", "alive", 1), ("b", "alive", 1)]));
        census.add("n2", versions(&[("a", "alive", 1)]));
        census.add("n3", versions(&[("a", "alive", 1), ("b", "failed", 1)]));
        census.add("n4", versions(&[("a", "alive", 1), ("b", "failed", 0)]));
        let expected = "\
4 version vectors among 4 nodes: they differ in 1 member
nodes  compared with n1
n1     equal
n2     behind
n3     ahead
n4     concurrent

member  seen by  generation  incarnation  status   attributes
b       n1       7           0            alive    1
b       n2       -           -            unknown  -
b       n3       7           0            failed   1
b       n4       7           0            failed   0";
        assert_eq!(census.compare().text(&Terminal::PLAIN), expected);
    }

    #[test]
    fn old_tombstones_do_not_count_and_silent_nodes_are_named() {
        let mut census = VectorCensus::default();
        census.add("n1", versions(&[("a", "alive", 1), ("b", "left", 0)]));
        census.add("n2", versions(&[("a", "alive", 1), ("c", "failed", 0)]));
        census.add_silent("n3");
        let expected = "1 version vector among 2 nodes: equal; no vector from n3";
        assert_eq!(census.compare().text(&Terminal::PLAIN), expected);
    }
}
