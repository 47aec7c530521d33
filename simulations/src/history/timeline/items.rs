//! The items of `timeline` in `headcount sim run --json`.
//!
//! There is an item for the start, for each fault, and for the end of each lasting fault. A fault
//! that repeats, such as a rolling deploy, has one item, whose delays range over all its steps.
//!
//! | field | meaning |
//! |---|---|
//! | `at_s` | when the item begins |
//! | `kind` | `start`, `hang_up` or the kind of the fault |
//! | `ends` | whether the fault ends here |
//! | `text` | the line for people |
//! | `views_equal_at_s` | when the views became equal; `null` if they never differed, or still differed at the next item |
//! | `reactions[].event` | `suspected`, `refuted`, `unreachable`, `failed`, `recovered`, `left`, `joined` or `restarted` |
//! | `reactions[].members` | the members that the event is about |
//! | `reactions[].why` | a text for people if the members were declared failed while they ran, otherwise `null` |
//! | `reactions[].observers`, `reports` | how many nodes reported the event, and how often in all; for `joined` and `restarted`, only nodes that started before the member count |
//! | `reactions[].first_at_s`, `last_at_s` | the times of the first and the last report |
//! | `reactions[].min_delay_s`, `max_delay_s` | the shortest and the longest time from a step of the fault to a report |

use serde::Serialize;

use super::faults::Setting;
use super::reactions;
use crate::history::{Change, Episode, Origin};

/// The start of the cluster, or the beginning or the end of a fault.
#[derive(Serialize)]
pub(crate) struct Item {
    at_s: f64,
    kind: &'static str,
    ends: bool,
    text: String,
    reactions: Vec<Reports>,
    views_equal_at_s: Option<f64>,
}

/// The reports of one change, about members with the same fate.
#[derive(Serialize)]
struct Reports {
    event: &'static str,
    members: Vec<String>,
    /// Only for running members that were declared failed.
    why: Option<String>,
    observers: usize,
    reports: u64,
    first_at_s: f64,
    last_at_s: f64,
    min_delay_s: f64,
    max_delay_s: f64,
}

pub(crate) fn item(setting: Setting<'_>, episode: &Episode) -> Item {
    let reactions = reactions::in_order(episode).into_iter().map(|(topic, reaction)| Reports {
        event: event_name(topic.change),
        members: setting
            .labels_of(reaction.members.keys())
            .into_iter()
            .map(str::to_owned)
            .collect(),
        why: reactions::explanation(episode, topic),
        observers: reaction.observers.len(),
        reports: reaction.reports,
        first_at_s: reaction.first_at.as_secs_f64(),
        last_at_s: reaction.last_at.as_secs_f64(),
        min_delay_s: reaction.delay_min.as_micros() as f64 / 1e6,
        max_delay_s: reaction.delay_max.as_micros() as f64 / 1e6,
    });
    Item {
        at_s: episode.at.as_secs_f64(),
        kind: setting.kind(episode),
        ends: matches!(episode.origin, Origin::FaultEnd(_)),
        text: setting.action(episode),
        reactions: reactions.collect(),
        views_equal_at_s: episode.convergence.map(|sample| sample.at.as_secs_f64()),
    }
}

fn event_name(change: Change) -> &'static str {
    match change {
        Change::Suspected => "suspected",
        Change::Refuted => "refuted",
        Change::Unreachable => "unreachable",
        Change::Failed => "failed",
        Change::Recovered => "recovered",
        Change::Left => "left",
        Change::Joined => "joined",
        Change::Restarted => "restarted",
    }
}
