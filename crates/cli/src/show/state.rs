//! The state of a member in words and signs, for commands and the page.

use headcount::internal::SESSION_TAG;
use headcount::view::{AccusationView, ClaimView, MemberView, View};

use crate::assessment::{State, Transition, is_damped};
use crate::show::format::{age, list};
use crate::show::table::Cell;
use crate::show::terminal::Colour;

/// The remark on a member that publishes `starting` because of flap damping.
pub(crate) const DAMPED: &str = "damped after repeated failures";

/// What to do about a suspect member.
pub(crate) const SUSPECT_ADVICE: &str =
    "wait some seconds; it refutes the suspicion, or is declared down";

impl State {
    pub(crate) fn word(self) -> &'static str {
        match self {
            State::Down => "down",
            State::Suspect => "suspect",
            State::Impaired | State::Up => "up",
            State::Left => "left",
        }
    }

    pub(crate) fn sign(self) -> char {
        match self {
            State::Down => '✗',
            State::Suspect | State::Impaired => '?',
            State::Up => '●',
            State::Left => '○',
        }
    }

    pub(crate) fn colour(self) -> Option<Colour> {
        Some(match self {
            State::Down => Colour::Red,
            State::Suspect | State::Impaired => Colour::Yellow,
            State::Up => Colour::Green,
            State::Left => Colour::Grey,
        })
    }

    /// A text in the colour of the state.
    pub(crate) fn cell(self, text: impl Into<String>) -> Cell {
        Cell { text: text.into(), colour: self.colour() }
    }

    /// The sign and the name of a member.
    pub(crate) fn name(self, name: &str) -> Cell {
        self.cell(format!("{} {name}", self.sign()))
    }
}

/// Why a member is suspect or failed, in the words of events and the log.
pub(crate) fn reason(accusation: &AccusationView) -> String {
    match accusation.reason.as_deref() {
        Some("refused") => "its process is gone".to_owned(),
        Some("silent") => accusation
            .last_ack_s
            .filter(|seconds| *seconds > 0.0)
            .map_or("it is silent".to_owned(), |seconds| format!("silent for {seconds:.1} s")),
        Some("link") => "its link loses too much".to_owned(),
        Some(other) => other.to_owned(),
        None => "reason unknown".to_owned(),
    }
}

/// Why this member is suspect or failed. The process behind a session may still run when its node
/// is stopped.
pub(crate) fn reason_of(member: &MemberView, accusation: &AccusationView) -> String {
    match accusation.reason.as_deref() {
        Some("refused") if member.tags.contains_key(SESSION_TAG) => {
            "its session expired, or its agent is gone".to_owned()
        }
        _ => reason(accusation),
    }
}

/// The members that accuse another.
pub(crate) fn accusers(accusation: &AccusationView) -> Vec<String> {
    let mut names = accusation.confirmed_by.clone();
    names.extend(accusation.by.clone().filter(|by| !accusation.confirmed_by.contains(by)));
    names.sort();
    names
}

/// What a claim in the history of a member says. `before` is the previous claim.
pub(crate) fn happened(
    member: &MemberView,
    claim: &ClaimView,
    before: Option<&ClaimView>,
) -> String {
    let accusation = claim.accusation.as_ref();
    match Transition::of(claim, before) {
        Transition::WasUp => "was up".to_owned(),
        Transition::Suspected => format!("suspected{}", accused(member, accusation)),
        Transition::Refuted => "refuted the suspicion".to_owned(),
        Transition::DeclaredDown => format!("declared down{}", accused(member, accusation)),
        Transition::Restarted => "restarted".to_owned(),
        Transition::Returned => "returned".to_owned(),
        Transition::Left => "left the cluster".to_owned(),
    }
}

fn accused(member: &MemberView, accusation: Option<&AccusationView>) -> String {
    let Some(accusation) = accusation else {
        return String::new();
    };
    let names = accusers(accusation);
    let by = if names.is_empty() { String::new() } else { format!(" by {}", list(&names)) };
    format!("{by}: {}", reason_of(member, accusation))
}

/// What is special about a live member: where it is, and what limits it.
pub(crate) fn remarks(member: &MemberView, view: &View) -> String {
    let serving = match member.serving.as_str() {
        "serving" => None,
        "starting" if is_damped(&member.name, view) => Some(DAMPED.to_owned()),
        other => Some(other.replace('_', " ")),
    };
    let zone = Some(member.zone.clone()).filter(|zone| !zone.is_empty());
    let conditions = member.conditions().into_iter().map(str::to_owned);
    conditions.chain(serving).chain(zone).collect::<Vec<_>>().join(", ")
}

/// The attributes of a member in words.
pub(crate) fn attributes(member: &MemberView) -> [String; 4] {
    let tags: Vec<String> = member.tags.iter().map(|(key, tag)| format!("{key}={tag}")).collect();
    [
        format!("at {}", member.address),
        member.serving.replace('_', " "),
        if member.zone.is_empty() { "no zone".to_owned() } else { format!("zone {}", member.zone) },
        if tags.is_empty() { "no tags".to_owned() } else { format!("tags {}", tags.join(" ")) },
    ]
}

/// The state, its reason and its witnesses in one sentence.
pub(crate) fn sentence(member: &MemberView) -> String {
    let state = State::of(member);
    let MemberView { name, since_s, accusation, .. } = member;
    let since = age(*since_s);
    let why = match (state, accusation) {
        (State::Down | State::Suspect, Some(accusation)) => {
            let names = accusers(accusation);
            let who = match names.as_slice() {
                [] => String::new(),
                names => format!(", reported by {}", list(names)),
            };
            format!(": {}{who}", reason_of(member, accusation))
        }
        (State::Impaired, _) => format!(": {}", member.conditions().join(", ")),
        _ => String::new(),
    };
    match state {
        State::Left => format!("{name} left {since} ago"),
        _ => format!("{name} has been {} for {since}{why}", state.word()),
    }
}
