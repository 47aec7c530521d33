//! The view with its overview and its words. The scripts of the page draw these, and judge nothing
//! themselves.

use headcount::view::{MemberView, View};
use serde::Serialize;

use crate::api::groups::GroupView;
use crate::assessment::{Counts, State, is_sure, is_unreachable, successor};
use crate::show::overview::Overview;
use crate::show::state::{SUSPECT_ADVICE, accusers, happened, reason_of};
use crate::show::summary::agreement;

/// A larger bound on the share of members that differ says nothing.
const BOUND_MAX: f64 = 0.25;

/// What the page shows. It changes with the scripts, and is no part of the API.
#[derive(Serialize)]
pub(crate) struct PageView {
    verdict: Overview,
    /// Whether the node's view can be trusted.
    sure: bool,
    counts: Counts,
    agreement: String,
    /// One for each member, in their order.
    words: Vec<Words>,
    /// The table of `headcount leaders` with positions and lag. Its first row is the head.
    groups: Vec<Vec<String>>,
    #[serde(flatten)]
    view: View,
}

/// The descriptions of a member, worded as in the commands.
#[derive(Serialize)]
struct Words {
    look: State,
    unreachable: bool,
    replaced: bool,
    conditions: Vec<String>,
    reason: Option<String>,
    accusers: Vec<String>,
    advice: Option<&'static str>,
    /// One for each claim in its history.
    history: Vec<String>,
}

impl PageView {
    pub(crate) fn new(view: View, groups: &[GroupView]) -> PageView {
        let head = GroupView::COLUMNS.map(str::to_owned).to_vec();
        PageView {
            groups: [head].into_iter().chain(groups.iter().flat_map(GroupView::rows)).collect(),
            verdict: Overview::of(&view),
            sure: is_sure(&view),
            counts: Counts::of(&view),
            agreement: agreement_with_bound(&view),
            words: view.members.iter().map(|member| Words::of(member, &view)).collect(),
            view,
        }
    }
}

fn agreement_with_bound(view: &View) -> String {
    if !is_sure(view) {
        return "what it knows of the cluster may be out of date".to_owned();
    }
    let heard = agreement(view.agree, view.of, view);
    match view.differing_at_most.filter(|share| *share > 0.0 && *share <= BOUND_MAX) {
        Some(share) => {
            format!("{heard}; at most {} % of all differ (95 % sure)", (share * 100.0).ceil())
        }
        None => heard,
    }
}

impl Words {
    fn of(member: &MemberView, view: &View) -> Words {
        let look = State::in_view(member, view);
        let accusation = member.accusation.as_ref();
        let before = [None].into_iter().chain(member.history.iter().map(Some));
        let claims = member.history.iter().zip(before);
        let replaced = successor(member, view).map(|name| format!("replaced by {name}"));
        Words {
            look,
            unreachable: is_unreachable(member, view),
            replaced: replaced.is_some(),
            conditions: member
                .conditions()
                .into_iter()
                .map(str::to_owned)
                .chain(replaced)
                .collect(),
            reason: accusation.map(|it| reason_of(member, it)),
            accusers: accusation.map(accusers).unwrap_or_default(),
            advice: (look == State::Suspect).then_some(SUSPECT_ADVICE),
            history: claims.map(|(claim, before)| happened(member, claim, before)).collect(),
        }
    }
}
