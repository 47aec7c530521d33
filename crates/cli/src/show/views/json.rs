//! The views as JSON.
//!
//! In `headcount sim run --json`, `views` has one such document for each `--at` and for the end.
//! The field `converged` is weaker than `verdict`: it is true if all nodes have the same view, even
//! if that view is out of date.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Serialize, Serializer};

use crate::assessment::{Convergence, Entry, Views, sorted};

/// The JSON form of [`Views`]. Its fields are stable.
#[derive(Serialize)]
struct Document<'a> {
    converged: bool,
    verdict: &'static str,
    /// The convergence in words.
    summary: String,
    /// The view of the first group.
    members: Vec<&'a Entry>,
    /// The largest first.
    groups: Vec<GroupDocument<'a>>,
    silent: Vec<SilentDocument<'a>>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    unreachable_from: &'a BTreeMap<String, BTreeSet<String>>,
}

#[derive(Serialize)]
struct GroupDocument<'a> {
    observers: &'a [&'a str],
    /// Number of members that are alive or suspect.
    live: usize,
    /// The members that this group sees differently from the first group.
    differences: Vec<&'a Entry>,
}

#[derive(Serialize)]
struct SilentDocument<'a> {
    name: &'a str,
    reason: &'a str,
}

impl Serialize for Views {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let rows = self.rows();
        let names = sorted(self.member_names());
        let unknown: Vec<Entry> = names.iter().map(|name| Entry::unknown(name)).collect();
        let first: Vec<Option<&Entry>> =
            names.iter().map(|name| self.entry(rows.first()?, name)).collect();
        let groups = rows.iter().map(|row| {
            let differences = unknown.iter().zip(&first).filter_map(|(unknown, first)| {
                let entry = self.entry(row, &unknown.name);
                (entry != *first).then(|| entry.unwrap_or(unknown))
            });
            let differences = differences.collect();
            GroupDocument { observers: &row.observers, live: row.live_len(), differences }
        });
        let silent = sorted(self.silent().keys()).into_iter();
        let evidence = self.evidence();
        let document = Document {
            converged: self.is_converged(),
            verdict: Convergence::of(evidence).name(),
            summary: self.summary(evidence),
            members: first.iter().flatten().copied().collect(),
            groups: groups.collect(),
            unreachable_from: self.unreachable_from(),
            silent: silent
                .map(|name| SilentDocument { name, reason: &self.silent()[name] })
                .collect(),
        };
        document.serialize(serializer)
    }
}
