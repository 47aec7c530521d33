//! The part of a node's history that an inspector gets.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{MemberReport, ReportView};
use crate::handle::Node;

/// A reply has the reports of at most this many members.
const MEMBERS_MAX: usize = 1_024;

/// The reliability report of a node, with events. It may only gain fields.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HistoryDocument {
    /// Lists the members with the latest events. Its totals cover all members.
    pub report: ReportView,
    /// Number of members that were asked for, and that `report` does not list.
    pub omitted: usize,
    /// The reasons of the latest failures of the listed members, oldest first.
    pub failures: Vec<FailureView>,
}

/// Why a member was declared failed.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct FailureView {
    /// The name of the member.
    pub name: String,
    /// The time of its `failed` event in the reliability report, in Unix milliseconds.
    pub at_ms: u64,
    /// `silent` (no answer), `refused` (port closed) or `link` (packet loss).
    pub reason: String,
    /// The time from the member's last ack until the failure, in seconds.
    pub last_ack_s: f64,
}

impl HistoryDocument {
    /// The history of the member with this name, or of all members if it is empty. Takes long in a
    /// large cluster.
    pub(crate) fn of(node: &Node, name: &str) -> HistoryDocument {
        let mut report = ReportView::new(node.name(), &node.reliability());
        report.members.retain(|member| name.is_empty() || member.name == name);
        let mut report = report.with_events(&node.history());
        let omitted = keep_latest(&mut report.members);
        let mut listed = BTreeSet::new();
        listed.extend(report.members.iter().map(|member| member.name.as_str()));
        let mut failures = FailureView::all(node);
        failures.retain(|failure| listed.contains(failure.name.as_str()));
        HistoryDocument { failures, report, omitted }
    }
}

impl FailureView {
    /// The latest failures that a node has recorded, oldest first.
    pub fn all(node: &Node) -> Vec<FailureView> {
        let failures = node.failure_evidence().into_iter();
        Vec::from_iter(failures.map(|(at_ms, name, evidence)| FailureView {
            name: name.to_string(),
            at_ms,
            reason: evidence.reason.to_string(),
            last_ack_s: evidence.last_ack_age.as_secs_f64(),
        }))
    }
}

/// Keeps the members with the latest events. Returns the number of the others.
fn keep_latest(members: &mut Vec<MemberReport>) -> usize {
    let omitted = members.len().saturating_sub(MEMBERS_MAX);
    if omitted > 0 {
        members.sort_by_key(|member| Reverse(member.events.last().map(|event| event.at_ms)));
        members.truncate(MEMBERS_MAX);
        members.sort_by(|one, other| one.name.cmp(&other.name));
    }
    omitted
}

#[cfg(test)]
mod tests {
    use headcount_analytics::{History, What};
    use headcount_state::Name;

    use super::*;

    #[test]
    fn a_large_history_is_cut_to_the_members_with_the_latest_events() {
        let mut history = History::default();
        for number in 0..1_100 {
            let name = Name::new(&format!("m{number:04}")).unwrap();
            history.record(number, name.id(), &name, None, What::Joined);
        }
        let mut members =
            ReportView::new("a", &history.report(2_000)).with_events(&history).members;
        assert_eq!(keep_latest(&mut members), 76);
        assert_eq!((members.len(), members[0].name.as_str()), (1_024, "m0076"));
    }
}
