//! The output of `headcount owner` for people.

use std::collections::{BTreeMap, BTreeSet};

use headcount::view::MemberView;
use headcount::view::View;
use headcount_state::is_control;

use super::selection::Selection;
use super::{Placement, name};
use crate::assessment::State;
use crate::show::format::{list, plural};
use crate::show::names::ranges;
use crate::show::summary;
use crate::show::table::{Cell, fold};
use crate::show::terminal::Terminal;

/// A list of the members in one state is at most this wide. Thousands of members can be down.
const NAMES_WIDTH: usize = 48;

/// The node's doubt, the owners, and the members that they are chosen from. `flags` make a
/// suggested command reach the same node.
pub(super) fn screen(
    view: &View,
    selection: &Selection<'_>,
    keys: &[Placement<'_>],
    flags: &str,
    terminal: &Terminal,
) -> String {
    let doubt = &view.doubt;
    let mut lines = vec![summary::heading(view, terminal)];
    lines.extend(doubt.iter().map(|doubt| summary::doubt_line(doubt, view, terminal)));
    if !selection.is_empty() {
        lines.push(format!("\n{}\n", table(keys, terminal)));
    }

    lines.push(terminal.wrap(&selected(selection, &view.node), 2));
    lines.extend(states(selection).iter().map(|line| terminal.wrap(line, 4)));
    let advice = match selection.tags {
        [] => "without --tag, agents and other services get keys too",
        _ => "other tags give other owners",
    };
    lines.push(terminal.wrap(&format!("the selection must equal the service's: {advice}"), 2));

    if doubt.is_some() {
        lines.push(terminal.reflow(&format!("next: headcount doctor{flags}"), 2));
    } else if selection.is_empty() {
        lines.push(terminal.reflow(&format!("next: headcount members --all --wide{flags}"), 2));
    }
    lines.join("\n")
}

/// No key and no name is cut, and a pipe gets one line for each key.
fn table(keys: &[Placement<'_>], terminal: &Terminal) -> String {
    let has_replicas = keys.iter().any(|placement| placement.replicas.len() > 1);
    let columns = if has_replicas { 3 } else { 2 };
    let header = ["key", "owner", "replicas"].map(str::to_owned);
    let rows = keys.iter().map(|Placement { key, owner, replicas }| {
        [printable(key), owner.unwrap_or_default().to_owned(), replicas.join(", ")]
    });
    let cells = |row: [String; 3]| row.into_iter().take(columns).map(Cell::from).collect();
    let width = if terminal.height.is_some() { terminal.width } else { usize::MAX };
    fold([header].into_iter().chain(rows).map(cells).collect(), &Terminal { width, ..*terminal })
}

/// Names every member that takes keys.
fn selected(selection: &Selection<'_>, node: &str) -> String {
    let tags: Vec<String> = selection.tags.iter().map(|tag| printable(tag)).collect();
    let with_tags = if tags.is_empty() { String::new() } else { format!(" with {}", list(&tags)) };
    if selection.is_empty() {
        return format!("no key has an owner: {node} sees no live, serving member{with_tags}");
    }
    let count = plural(selection.assignment.members().len() as u64, "member");
    let names = ranges(selection.assignment.members().map(name), usize::MAX);
    format!("selected {count}{with_tags}, as {node} sees the cluster: {names}")
}

/// A line for each state that costs a member its keys, or that seems to but does not.
fn states(selection: &Selection<'_>) -> Vec<String> {
    let holders: BTreeSet<&str> = selection.assignment.members().map(name).collect();
    let mut names_by_state: BTreeMap<(bool, &str), Vec<&str>> = BTreeMap::new();
    for member in &selection.members {
        if let Some(state) = notable_state(member) {
            let takes_keys = holders.contains(member.name.as_str());
            names_by_state.entry((takes_keys, state)).or_default().push(&member.name);
        }
    }

    let line = |((takes_keys, state), names): ((bool, &str), Vec<&str>)| {
        let result = if takes_keys { "but still selected" } else { "so not selected" };
        format!("  {}, {result}: {}", state.replace('_', " "), ranges(names, NAMES_WIDTH))
    };
    names_by_state.into_iter().map(line).collect()
}

/// `None` for a member that works normally, or has left.
fn notable_state(member: &MemberView) -> Option<&str> {
    match State::of(member) {
        State::Left => None,
        State::Down => Some(State::Down.word()),
        _ if member.serving != "serving" => Some(&member.serving),
        State::Suspect => Some(State::Suspect.word()),
        _ if member.unreachable => Some("unreachable"),
        _ => member.recovering.then_some("recovering"),
    }
}

/// Quotes and escapes a text that would be invisible, look like another, or control the terminal.
fn printable(text: &str) -> String {
    let is_special = |char: char| is_control(char) || char.is_whitespace() || char == '"';
    if text.is_empty() || text.contains(is_special) { format!("{text:?}") } else { text.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::{member, view};

    #[test]
    fn members_keep_their_keys_while_they_are_live_and_serving() {
        let serving = |name: &str, status: &str, serving: &str| MemberView {
            serving: serving.to_owned(),
            ..member(name, status)
        };
        let view = view(vec![
            member("a", "alive"),
            member("b", "suspect"),
            MemberView { recovering: true, ..member("c", "alive") },
            MemberView { unreachable: true, ..member("d", "alive") },
            member("e", "failed"),
            member("f", "left"),
            serving("g", "suspect", "draining"),
            serving("h", "alive", "starting"),
            serving("i", "alive", "not_serving"),
        ]);
        let tags = ["role=api".to_owned()];
        let selection = Selection::of(&view, &tags).unwrap();
        assert_eq!(
            selected(&selection, "a"),
            "selected 4 members with role=api, as a sees the cluster: a, b, c, d"
        );
        assert_eq!(
            states(&selection),
            [
                "  down, so not selected: e",
                "  draining, so not selected: g",
                "  not serving, so not selected: i",
                "  starting, so not selected: h",
                "  recovering, but still selected: c",
                "  suspect, but still selected: b",
                "  unreachable, but still selected: d",
            ]
        );
    }
}
