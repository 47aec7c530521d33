//! What the nodes reported after a fault, in plain words.

use super::faults::{Setting, conditions};
use super::numbers::{duration, time};
use crate::checkers::wording::plural;
use crate::history::{Agreement, Change, Episode, Origin, Reaction, Topic, Why};

/// The reactions of an episode, in the order of their first reports.
pub(super) fn in_order(episode: &Episode) -> Vec<(&Topic, &Reaction)> {
    let mut reactions: Vec<_> = episode.reactions.iter().collect();
    reactions.sort_by_key(|(_, reaction)| reaction.first_at);
    reactions
}

/// The line of a reaction. `None` for refutations that share the line of their suspicions.
pub(super) fn line(
    setting: Setting<'_>,
    episode: &Episode,
    topic: &Topic,
    reaction: &Reaction,
) -> Option<String> {
    let names = setting.names(reaction.members.keys());
    let what = match topic.change {
        Change::Suspected => {
            let after = duration(reaction.delay_min);
            let outcome = if is_all_refuted(episode) { ", and refuted it" } else { "" };
            let when = match is_repeated(episode) {
                true => format!("as early as {after} after {}", onset(setting, episode)),
                false => format!("after {after}"),
            };
            return Some(format!("{names} suspected {when}{outcome}"));
        }
        Change::Refuted if is_all_refuted(episode) => return None,
        Change::Refuted => return Some(format!("{names} refuted a suspicion")),
        Change::Unreachable => "unreachable".to_owned(),
        Change::Failed => {
            let times = match reaction.versions > reaction.members.len() as u64 {
                true => format!(" {} times in all", reaction.versions),
                false => String::new(),
            };
            let why = explanation(episode, topic).map(|why| format!(" ({why})"));
            format!("declared failed{times}{}", why.unwrap_or_default())
        }
        Change::Recovered => "back".to_owned(),
        Change::Left => "left".to_owned(),
        Change::Joined => "joined".to_owned(),
        Change::Restarted => "back with a new process".to_owned(),
    };
    Some(format!("{names} {what}: {}", spread(setting, episode, topic, reaction)))
}

/// Whether the suspicions of an episode ended with refutations, and none with a failure.
fn is_all_refuted(episode: &Episode) -> bool {
    let of = |change: Change| episode.reactions.get(&Topic::of(change));
    let Some((suspected, refuted)) = of(Change::Suspected).zip(of(Change::Refuted)) else {
        return false;
    };
    let failures = episode.reactions.iter().filter(|(topic, _)| topic.change == Change::Failed);
    let mut failed = failures.flat_map(|(_, reaction)| reaction.members.keys());
    suspected.members.keys().eq(refuted.members.keys())
        && suspected.last_at <= refuted.last_at
        && !failed.any(|member| suspected.members.contains_key(member))
}

/// Why a running member was declared failed. `None` for other topics.
pub(super) fn explanation(episode: &Episode, topic: &Topic) -> Option<String> {
    let is_over = matches!(episode.origin, Origin::FaultEnd(_));
    let until = if is_over { " until then" } else { "" };
    let conditions = conditions(&topic.kinds);
    Some(match topic.why? {
        Why::Partition | Why::Member => format!("not dead, but {conditions}{until}"),
        Why::Observer => format!("not dead, but the reporter was {conditions}"),
        Why::AllNodes => format!("not dead, but on a faulty network{until}"),
        Why::OtherNodes => "not dead, and only indirectly affected by this fault".to_owned(),
        Why::NoFault => "not dead, and no recent fault explains it".to_owned(),
    })
}

/// When the views became equal, if they did in this episode.
pub(super) fn convergence(episode: &Episode) -> Option<String> {
    let convergence = episode.convergence?;
    let views = equal_views(convergence.agreement);
    let again = if episode.at.as_micros() == 0 { "" } else { " again" };
    let delay = duration(convergence.delay);
    Some(match is_repeated(episode) {
        true => {
            format!(
                "{views}{again} at {}, within {delay} of the preceding step",
                time(convergence.at)
            )
        }
        false => format!("{views}{again} within {delay}"),
    })
}

pub(super) fn equal_views(agreement: Agreement) -> &'static str {
    match agreement {
        Agreement::All => "all views equal",
        Agreement::EachSide => "views on each side equal",
        Agreement::Healthy => "views of healthy nodes equal",
    }
}

/// Names the nodes that reported a change, and the delays of their first and last reports.
fn spread(setting: Setting<'_>, episode: &Episode, topic: &Topic, reaction: &Reaction) -> String {
    let first = duration(reaction.delay_min);
    let last = duration(reaction.delay_max);
    let names = setting.names(&reaction.observers);
    let count = reaction.observers.len() as u64;
    let is_short = !names.contains(' ') || count == 2;
    let are_members = reaction.observers.iter().eq(reaction.members.keys());
    let who = if is_short && !are_members { names } else { plural(count, "node") };
    let range = if first == last { first.clone() } else { format!("{first} to {last}") };

    if is_repeated(episode) {
        let step = match topic.change {
            Change::Left => "each leave",
            Change::Joined | Change::Restarted => "each start",
            Change::Failed if topic.why.is_none() => "each stop",
            Change::Failed | Change::Unreachable => onset(setting, episode),
            _ => match setting.kind(episode) {
                "freeze" => "a pause ended",
                "partition" => "a heal",
                _ => "the preceding step",
            },
        };
        format!("{who} knew {range} after {step}")
    } else if count == 1 || first == last {
        format!("{who} knew after {range}")
    } else {
        format!("the first of {who} knew after {first}, the last after {last}")
    }
}

/// The step of a repeated fault from which suspicions and failures count.
fn onset(setting: Setting<'_>, episode: &Episode) -> &'static str {
    match (episode.origin, setting.kind(episode)) {
        (Origin::FaultEnd(_), _) => "the fault ended",
        (_, "freeze") => "a pause began",
        (_, "partition") => "a partition began",
        (_, "churn" | "crash" | "restart" | "leave" | "rolling_deploy") => "a stop",
        _ => "the fault struck",
    }
}

fn is_repeated(episode: &Episode) -> bool {
    episode.last_step_at > episode.at
}
