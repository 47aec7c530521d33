//! The table of `headcount members`.

use headcount::view::VitalsView;
use headcount::view::{MemberView, View};

use crate::assessment::vitals;
use crate::assessment::{State, is_damped, is_sure, is_unreachable, successor};
use crate::filter::Filter;
use crate::show::format::{age, plural};
use crate::show::state::{DAMPED, accusers, reason_of, remarks};
use crate::show::table::{Cell, fit_cells, fold};
use crate::show::terminal::Terminal;

/// At most this many members of one state are listed unless the user asks for more.
const ROWS_MAX: usize = 20;

/// Longer lists of names become a number.
const NAMES_WIDTH: usize = 24;

const WIDE_TITLES: [&str; 12] = [
    "  name",
    "status",
    "since",
    "address",
    "round trip",
    "zone",
    "serving",
    "tags",
    "uptime",
    "load",
    "generation",
    "remarks",
];

/// Which members to list.
pub(super) enum Selection<'a> {
    /// Those that are not up, and some of the others.
    Troubled,
    All,
    Matching(&'a Filter),
}

impl Selection<'_> {
    /// The selected members, the most urgent first. Among those that are down or have left, the
    /// latest is first. Replaced members follow the others that are down.
    fn of<'v>(&self, view: &'v View) -> Vec<(State, &'v MemberView)> {
        // A node whose view cannot be trusted does not list itself.
        let sure = is_sure(view);
        let shown = view.members.iter().filter(|member| sure || member.name != view.node);
        let selected = shown.filter(|member| match self {
            Selection::Troubled => State::of(member) != State::Left,
            Selection::All => true,
            Selection::Matching(filter) => filter.matches(member),
        });
        let mut members: Vec<_> =
            selected.map(|member| (State::in_view(member, view), member)).collect();
        members.sort_by_cached_key(|(state, member)| {
            let age_ms = (!state.is_live()).then_some((member.since_s * 1e3) as u64);
            (*state, member.name != view.node, successor(member, view).is_some(), age_ms)
        });
        members
    }
}

/// The members of a view, those in trouble first. `None` if there are none to list.
pub(super) fn members(
    view: &View,
    selection: &Selection<'_>,
    wide: bool,
    terminal: &Terminal,
) -> Option<String> {
    let members = selection.of(view);
    let rows_max = match selection {
        Selection::Troubled => ROWS_MAX,
        Selection::All | Selection::Matching(_) => usize::MAX,
    };

    let mut rows = Vec::new();
    if wide {
        rows.push(WIDE_TITLES.map(Cell::from).to_vec());
    }

    let mut more = Vec::new();
    for group in members.chunk_by(|(one, _), (other, _)| one == other) {
        let shown = group.iter().take(rows_max);
        rows.extend(shown.map(|(state, member)| match wide {
            true => wide_row(*state, member, vitals(&member.name, view), view),
            false => row(*state, member, view),
        }));
        if group.len() > rows_max {
            more.push(format!("{} more {}", group.len() - rows_max, group[0].0.word()));
        }
    }
    if rows.len() == usize::from(wide) {
        return matches!(selection, Selection::Matching(_)).then(|| "no member matches".to_owned());
    }

    let mut text = match (wide, terminal.height) {
        (false, _) => fit_cells(&rows, terminal),
        (true, Some(_)) => fold(rows, terminal),
        // Programs get one whole line per member.
        (true, None) => fit_cells(&rows, &Terminal { width: usize::MAX, ..*terminal }),
    };
    if !more.is_empty() {
        let more = format!("  and {}: add --all", more.join(", "));
        text += &format!("\n{}", terminal.wrap(&more, 2));
    }
    Some(text)
}

fn row(state: State, member: &MemberView, view: &View) -> Vec<Cell> {
    let (remarks, who) = remarks_and_accusers(state, member, view);
    let since = age(member.since_s);
    vec![
        state.name(&member.name),
        state.cell(state.word()),
        since.into(),
        remarks.into(),
        who.into(),
    ]
}

fn remarks_and_accusers(state: State, member: &MemberView, view: &View) -> (String, String) {
    if let Some(successor) = successor(member, view) {
        return (format!("replaced by {successor}"), String::new());
    }
    match (state, &member.accusation) {
        (State::Down | State::Suspect, Some(accusation)) => {
            let names = accusers(accusation);
            let joined = names.join(" ");
            let who = match names.len() {
                0 => String::new(),
                1 => format!("reported by {joined}"),
                _ if joined.len() <= NAMES_WIDTH => format!("reported by {joined}"),
                count => format!("reported by {}", plural(count as u64, "member")),
            };
            (reason_of(member, accusation), who)
        }
        _ if !is_sure(view) => (remarks(member, view), "last known".to_owned()),
        _ => {
            let own = if member.name == view.node { "this node" } else { "" };
            (remarks(member, view), own.to_owned())
        }
    }
}

fn wide_row(state: State, member: &MemberView, vitals: VitalsView, view: &View) -> Vec<Cell> {
    let contact = view.contacts.iter().find(|contact| contact.name == member.name);
    let latency = contact.and_then(|contact| contact.link.as_ref()?.latency_ms);
    let tags = member.tags.iter().map(|(key, value)| format!("{key}={value}"));
    let remarks = match remarks_and_accusers(state, member, view) {
        (why, who) if !who.is_empty() && matches!(state, State::Down | State::Suspect) => {
            format!("{why}; {who}")
        }
        (why, _) if matches!(state, State::Down | State::Suspect) => why,
        _ if is_damped(&member.name, view) => DAMPED.to_owned(),
        (_, own) if member.conditions().is_empty() => own,
        _ => member.conditions().join(", "),
    };
    vec![
        state.name(&member.name),
        state.cell(state.word()),
        age(member.since_s).into(),
        member.address.to_string().into(),
        latency.map_or_else(String::new, |ms| format!("{ms:.2} ms")).into(),
        member.zone.as_str().into(),
        serving(member, view).into(),
        tags.collect::<Vec<_>>().join(" ").into(),
        vitals.uptime_s.map_or_else(String::new, |seconds| age(seconds as f64)).into(),
        vitals.load.map_or_else(String::new, |percent| format!("{percent} %")).into(),
        member.generation.to_string().into(),
        remarks.into(),
    ]
}

/// What a member last said about itself counts only while it is live and can be reached.
fn serving(member: &MemberView, view: &View) -> String {
    if !State::of(member).is_live() {
        String::new()
    } else if member.unreachable || is_unreachable(member, view) {
        "unknown".to_owned()
    } else {
        member.serving.replace('_', " ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::{accused, member, view};

    fn shown(view: &View, selection: &Selection<'_>, wide: bool) -> String {
        members(view, selection, wide, &Terminal::PLAIN).expect("some members")
    }

    #[test]
    fn trouble_comes_first_with_its_reason_and_witnesses() {
        let members = vec![
            member("n1", "alive"),
            member("n2", "alive"),
            accused("n4", "suspect"),
            accused("n5", "failed"),
        ];
        let text = shown(&view(members), &Selection::Troubled, false);
        let expected = "✗ n5  down     12 min  silent for 4.7 s  reported by n1 n2 n3\n\
                        ? n4  suspect  12 min  silent for 4.7 s  reported by n1 n2 n3\n\
                        ● n1  up       12 min  eu-1              this node\n\
                        ● n2  up       12 min  eu-1";
        assert_eq!(text, expected);
    }

    #[test]
    fn a_large_cluster_shows_some_of_each_state() {
        let many = |status: &str, count: usize| {
            let status = status.to_owned();
            (0..count).map(move |number| member(&format!("{status}-{number:04}"), &status))
        };
        let large =
            view(many("alive", 990).chain(many("failed", 21)).chain(many("left", 3)).collect());
        let text = shown(&large, &Selection::Troubled, false);
        assert_eq!(text.lines().count(), 2 * ROWS_MAX + 1);
        assert!(text.ends_with("\n  and 1 more down, 970 more up: add --all"), "{text}");
        assert_eq!(shown(&large, &Selection::All, false).lines().count(), 990 + 21 + 3);
    }

    #[test]
    fn every_line_fits() {
        let long = "a-name-that-is-far-longer-than-any-screen-".repeat(5);
        let members = vec![member("n1", "alive"), member(&long, "alive"), accused(&long, "failed")];
        for (width, wide) in [(40, false), (80, false), (80, true), (200, true)] {
            let terminal = Terminal { width, height: Some(24), colour: false };
            let text = super::members(&view(members.clone()), &Selection::All, wide, &terminal);
            let text = text.expect("some members");
            assert!(text.contains("127.0.0.1:7946") == wide, "{width}: {text}");
            assert!(!wide || text.contains("silent for 4.7 s"), "{width}: {text}");
            assert!(text.lines().all(|line| line.chars().count() <= width), "{width}: {text}");
        }
    }

    #[test]
    fn a_node_outside_its_cluster_shows_nobody_as_up_for_sure() {
        let outside =
            View { joined: false, ..view(vec![member("n1", "alive"), member("n2", "alive")]) };
        let text = shown(&outside, &Selection::All, false);
        assert!(text.starts_with("? n2  up") && !text.contains("n1"), "{text}");
    }

    #[test]
    fn only_a_live_and_reachable_member_is_shown_as_serving() {
        let cut = MemberView { unreachable: true, ..member("n4", "alive") };
        let members =
            vec![member("n1", "alive"), accused("n2", "failed"), member("n3", "left"), cut];
        for row in shown(&view(members), &Selection::All, true).lines().skip(1) {
            assert_eq!(row.contains("serving"), row.starts_with("● n1"), "{row}");
        }
    }
}
