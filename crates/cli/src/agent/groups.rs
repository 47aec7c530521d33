//! What all members know of groups with positions or a pause. Voters tell it by gossip. It decides nothing.

use std::collections::BTreeMap;

use headcount::{Node, Problem};
use headcount_lead::ledger::{Member, Obstacle, Status};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::format::list;

/// The prefix of the voters' keys.
const PREFIX: &str = "ledger/";

const WARNING: &str = "WARNING: ";

/// A group whose members tell their positions, or that is paused.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct GroupView {
    /// Name of the group.
    pub(crate) group: String,
    /// The member that holds its seat.
    pub(crate) leader: Option<String>,
    /// Nothing fails over until `headcount resume`.
    pub(crate) paused: bool,
    /// The hosts that have not told their position since the seat is vacant.
    pub(crate) waits_for: Vec<String>,
    /// Why the group needs an operator, and what to do.
    pub(crate) warning: Option<String>,
    /// The candidates that the voters have heard, sorted by name.
    pub(crate) members: Vec<CandidateView>,
}

/// A member that runs `headcount lead`.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct CandidateView {
    /// Name of the member.
    pub(crate) member: String,
    /// It could take the seat.
    pub(crate) stands: bool,
    /// The timeline of its last position.
    pub(crate) timeline: Option<u64>,
    /// The offset of its last position.
    pub(crate) offset: Option<u64>,
    /// It lacks at least this much of what the leader has.
    pub(crate) lag_bytes: Option<u64>,
    /// The oldest write that it lacks is at least this old.
    pub(crate) lag_seconds: Option<f64>,
}

/// Tells all members what this voter knows, if that has changed.
pub(crate) fn publish(node: &Node, groups: BTreeMap<String, Status>) {
    for (group, mut status) in groups {
        status.values.clear();
        let (key, text) =
            (format!("{PREFIX}{group}"), serde_json::to_string(&status).unwrap_or_default());
        if node.store().get(node.name(), &key).is_none_or(|known| known != text) {
            // A full store costs only the display.
            let _ = node.store().set(key, text);
        }
    }
}

impl GroupView {
    pub(crate) const COLUMNS: [&str; 5] = ["group", "member", "role", "position", "lag"];

    /// All of them, sorted by name.
    pub(crate) fn all(node: &Node) -> Vec<GroupView> {
        let mut told: Vec<(String, Status)> = Vec::new();
        for (_, key, value) in node.store().prefix(PREFIX) {
            let status = serde_json::from_slice(&value).ok();
            told.extend(status.map(|status| (key[PREFIX.len()..].to_owned(), status)));
        }
        // The last one of each group counts. Only the voter that leads the others knows members.
        told.sort_by_key(|(_, status)| (!status.members.is_empty(), status.version));
        let groups = told.into_iter().collect::<BTreeMap<_, _>>().into_iter();
        groups.filter(|(_, it)| it.is_paused || it.rule.is_some()).map(GroupView::new).collect()
    }

    pub(crate) fn of(node: &Node, group: &str) -> Option<GroupView> {
        GroupView::all(node).into_iter().find(|it| it.group == group)
    }

    fn new((group, status): (String, Status)) -> GroupView {
        let warning = trouble(&group, &status).map(|text| format!("{WARNING}{text}"));
        let Status { leader, is_paused: paused, waits_for, members, .. } = status;
        let members = members.into_iter().map(|(member, Member { stands, position, lag, .. })| {
            CandidateView {
                member,
                stands,
                timeline: position.map(|it| it.timeline),
                offset: position.map(|it| it.offset),
                lag_bytes: lag.map(|it| it.bytes),
                lag_seconds: lag.map(|it| it.time.as_secs_f64()),
            }
        });
        GroupView { group, leader, paused, waits_for, warning, members: members.collect() }
    }

    pub(crate) fn problem(&self) -> Option<Problem> {
        let text = self.warning.as_ref()?.trim_start_matches(WARNING).to_owned();
        Some(if self.paused {
            Problem::custom("group_paused", text)
        } else {
            Problem::custom("no_leader", text)
        })
    }

    /// A row of [`GroupView::COLUMNS`] for each member.
    pub(crate) fn rows(&self) -> impl Iterator<Item = Vec<String>> {
        self.members.iter().map(|it| {
            let role = match it.stands {
                _ if self.leader.as_ref() == Some(&it.member) => "leader",
                _ if self.paused => "paused",
                true => "can lead",
                false => "cannot lead",
            };
            let position =
                it.timeline.zip(it.offset).map(|(timeline, offset)| format!("{timeline}:{offset}"));
            let lag = it
                .lag_bytes
                .zip(it.lag_seconds)
                .map(|(bytes, seconds)| format!("{bytes} B, {seconds:.1} s"));
            let [position, lag] = [position, lag].map(|it| it.unwrap_or_else(|| "-".to_owned()));
            vec![self.group.clone(), it.member.clone(), role.to_owned(), position, lag]
        })
    }
}

fn trouble(group: &str, status: &Status) -> Option<String> {
    if status.is_paused {
        let leader = status.leader.as_deref().unwrap_or("nobody");
        return Some(format!(
            "{group} is PAUSED: {leader} leads, and nothing fails over; end that with `headcount resume {group}`"
        ));
    }
    let hosts = list(&status.waits_for);
    let why = match status.obstacle? {
        Obstacle::NoFounder => format!(
            "it is new, and none of {hosts} is a healthy primary; start `headcount lead` on the primary"
        ),
        Obstacle::TooFew(count) if count < status.waits_for.len() => {
            format!("it waits for the position of {count} of {hosts}; start them")
        }
        Obstacle::TooFew(_) => format!("it waits for the position of {hosts}; start them"),
        Obstacle::Behind => {
            "all candidates exceed --max-lag; bring the last leader back".to_owned()
        }
        _ => "no candidate has enough data; see why --check fails on the most up-to-date host"
            .to_owned(),
    };
    Some(format!(
        "nobody leads {group}: {why}, or risk lost writes with `headcount lead --group {group} --accept-loss`"
    ))
}
