//! The lines of a timeline, with equal faults summed up.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use headcount_state::Time;

use super::faults::Setting;
use super::numbers::time;
use super::reactions;
use crate::history::{Change, Episode, History, Origin};

/// Equal faults are summed up if there are at least this many.
const EQUAL_FAULTS_MIN: usize = 3;

/// A line of the timeline of `headcount sim run`; not part of the API.
#[derive(Clone, Debug)]
pub struct TimelineLine {
    /// The time of the fault that the line belongs to.
    pub at: Time,
    /// That time as text, if the line tells the fault itself and not a reaction.
    pub time: Option<String>,
    /// What happened.
    pub text: String,
    /// Whether the line is among the first to be left out.
    pub is_detail: bool,
}

/// All lines. The last line tells the state at `end`.
pub(crate) fn lines(setting: Setting<'_>, history: &History, end: Time) -> Vec<TimelineLine> {
    let heading =
        |at: Time, text: String| TimelineLine { at, time: Some(time(at)), text, is_detail: false };
    let mut lines = Vec::new();
    for (action, episode) in summed_up(setting, &history.episodes) {
        let at = episode.at;
        lines.push(heading(at, action));
        for (topic, reaction) in reactions::in_order(&episode) {
            let is_detail =
                matches!(topic.change, Change::Suspected | Change::Refuted | Change::Unreachable);
            let text = reactions::line(setting, &episode, topic, reaction);
            lines.extend(text.map(|text| TimelineLine { at, time: None, text, is_detail }));
        }
        let text = reactions::convergence(&episode);
        lines.extend(text.map(|text| TimelineLine { at, time: None, text, is_detail: false }));
    }
    lines.push(heading(end, outcome(history)));
    lines
}

/// The state at the end, and what never happened.
fn outcome(history: &History) -> String {
    let views = history.agreement.map_or("the views have not converged", reactions::equal_views);
    let happened = |change: Change| {
        let mut topics = history.episodes.iter().flat_map(|episode| episode.reactions.keys());
        topics.any(|topic| topic.change == change)
    };
    let never = match (happened(Change::Suspected), happened(Change::Failed)) {
        (false, false) => "; no member was ever suspected or declared failed",
        (true, false) => "; no member was ever declared failed",
        (_, true) => "",
    };
    format!("end: {views}{never}")
}

/// The episodes with their actions. Equal faults become one episode, and so do their ends.
fn summed_up(setting: Setting<'_>, episodes: &[Episode]) -> Vec<(String, Episode)> {
    let actions: Vec<String> = episodes.iter().map(|episode| setting.action(episode)).collect();
    let origins = episodes.iter().map(|episode| episode.origin);
    let by_origin: BTreeMap<Origin, &String> = origins.zip(&actions).collect();
    let mut groups: BTreeMap<(Option<&String>, &String), Vec<&Episode>> = BTreeMap::new();
    for (episode, action) in episodes.iter().zip(&actions) {
        let beginning = match episode.origin {
            Origin::FaultEnd(number) => by_origin.get(&Origin::Fault(number)).copied(),
            _ => None,
        };
        groups.entry((beginning, action)).or_default().push(episode);
    }

    let mut summed = Vec::new();
    for ((_, action), group) in groups {
        match &group[..] {
            [first, rest @ ..] if group.len() >= EQUAL_FAULTS_MIN => {
                let mut sum = Episode::clone(first);
                rest.iter().for_each(|episode| absorb(&mut sum, episode));
                let until = time(sum.last_step_at);
                summed.push((format!("{action}, {} times until {until}", group.len()), sum));
            }
            _ => summed.extend(group.iter().map(|one| (action.clone(), Episode::clone(one)))),
        }
    }
    let places: BTreeMap<Origin, usize> =
        episodes.iter().enumerate().map(|(place, episode)| (episode.origin, place)).collect();
    summed.sort_by_key(|(_, episode)| places.get(&episode.origin).copied());
    summed
}

/// Adds a later episode to `sum`.
fn absorb(sum: &mut Episode, later: &Episode) {
    sum.last_step_at = later.last_step_at;
    sum.convergence = later.convergence;
    for (topic, reaction) in &later.reactions {
        match sum.reactions.entry(topic.clone()) {
            Entry::Vacant(vacant) => _ = vacant.insert(reaction.clone()),
            Entry::Occupied(occupied) => {
                let total = occupied.into_mut();
                total.members.extend(&reaction.members);
                total.observers.extend(&reaction.observers);
                total.reports += reaction.reports;
                total.versions += reaction.versions;
                total.last_at = total.last_at.max(reaction.last_at);
                total.delay_min = total.delay_min.min(reaction.delay_min);
                total.delay_max = total.delay_max.max(reaction.delay_max);
            }
        }
    }
}
