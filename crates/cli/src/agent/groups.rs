//! What all members know of groups with positions or a pause. Voters tell it by gossip. It decides nothing.

use headcount::text::shell_word;
use headcount::{Node, Problem};
use headcount_arbiter::published_groups;
use headcount_lead::ledger::{Member, Obstacle, Status};

use crate::api::groups::{CandidateView, GroupView};
use crate::show::format::list;

/// The kind of the problem of a paused group.
pub(crate) const PAUSED: &str = "group_paused";

/// The groups that have positions or are paused, sorted by name.
fn statuses(node: &Node) -> impl Iterator<Item = (String, Status)> {
    let groups = published_groups(node).into_iter();
    groups.filter(|(_, it)| it.is_paused || it.rule.is_some())
}

/// The groups that need an operator, and why.
pub(crate) fn problems(node: &Node) -> impl Iterator<Item = (String, Problem)> {
    statuses(node).filter_map(|(group, status)| problem(&group, &status).map(|it| (group, it)))
}

impl GroupView {
    /// All of them, sorted by name.
    pub(crate) fn all(node: &Node) -> Vec<GroupView> {
        statuses(node).map(GroupView::new).collect()
    }

    pub(crate) fn of(node: &Node, group: &str) -> Option<GroupView> {
        GroupView::all(node).into_iter().find(|it| it.group == group)
    }

    fn new((group, status): (String, Status)) -> GroupView {
        let warning = problem(&group, &status).map(|problem| format!("WARNING: {}", problem.text));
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
}

fn problem(group: &str, status: &Status) -> Option<Problem> {
    match status.leader.as_deref() {
        leader if status.is_paused => {
            let (leader, word) = (leader.unwrap_or("nobody"), shell_word(group));
            let text = format!(
                "{group} is PAUSED: {leader} leads, and nothing fails over; end that with `headcount resume {word}`"
            );
            Some(Problem::custom(PAUSED, text))
        }
        Some(leader) => why_no_failover(leader, status).map(|why| {
            let text = format!("{group} cannot fail over if {leader} fails: {why}");
            Problem::custom("no_failover", text)
        }),
        None => why_no_leader(group, status).map(|text| Problem::custom("no_leader", text)),
    }
}

/// Why no host would be promoted if the leader's host failed now, and what to do.
fn why_no_failover(leader: &str, status: &Status) -> Option<String> {
    let rule = status.rule.as_ref()?;
    let is_candidate = |host: &String| status.members.get(host).is_some_and(|it| it.stands);
    let replicas = rule.hosts.iter().filter(|host| *host != leader).cloned();
    let (ready, missing): (Vec<_>, Vec<_>) = replicas.partition(is_candidate);
    // A group without any candidate has the problem `no_follower`.
    if ready.is_empty() {
        return None;
    }
    let needed = if rule.sync > 0 { rule.hosts.len().saturating_sub(rule.sync) } else { 1 };
    if ready.len() < needed {
        return Some(format!(
            "it needs {needed} healthy replicas, and has {}; start `headcount lead` on {}, or see in its log why a \
             hook fails",
            ready.len(),
            list(&missing)
        ));
    }
    let lags = ready.iter().map(|host| status.members[host].lag.unwrap_or_default().bytes);
    let (least, limit) = (lags.min()?, rule.max_lag?);
    (least > limit).then(|| {
        format!(
            "every replica is at least {least} bytes behind, and --max-lag is {limit}; check the replication"
        )
    })
}

fn why_no_leader(group: &str, status: &Status) -> Option<String> {
    let (hosts, word) = (list(&status.waits_for), shell_word(group));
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
        "nobody leads {group}: {why}, or risk lost writes with `headcount lead --group {word} --accept-loss`"
    ))
}
