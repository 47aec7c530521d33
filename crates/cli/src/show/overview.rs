//! The verdict on a view, and its words. Commands and the agent's page both show this one.
//!
//! It depends on nothing but the view, so that a command can judge the view of an older agent.

use headcount::text::shell_operand;
use headcount::view::{MemberView, View};
use serde::Serialize;

use crate::assessment::{Counts, Distrust, State, having, partition, unreachable_in};
use crate::show::format::{list, plural};

/// A verdict names at most this many members of one state.
const NAMES_MAX: usize = 3;

/// The most serious finding in a view.
#[derive(Debug, Serialize)]
pub(crate) struct Verdict {
    /// The state whose colour it has: down, suspect or up.
    pub(crate) tone: State,
    pub(crate) text: String,
    /// The command that tells more.
    #[serde(skip)]
    pub(crate) next: Option<String>,
}

impl Verdict {
    pub(crate) fn of(view: &View) -> Verdict {
        if let Some(distrust) = Distrust::of(view) {
            return Verdict { tone: State::Down, text: distrust.sentence(view), next: None };
        }
        match Counts::of(view) {
            Counts { all, unreachable: 0, suspect: 0, down: 0, .. } => Verdict::all_up(view, all),
            counts => Verdict::trouble(view, counts),
        }
    }

    fn trouble(view: &View, Counts { unreachable, suspect, down, .. }: Counts) -> Verdict {
        let tone = if down > 0 { State::Down } else { State::Suspect };
        let parts = [(State::Down, down), (State::Suspect, suspect)].into_iter();
        let parts = parts.filter(|(_, count)| *count > 0);
        let word = |state: State| match (state, partition(view)) {
            (State::Down, Some(_)) => "listed as down",
            _ => state.word(),
        };
        let mut parts: Vec<_> =
            parts.map(|(state, count)| who_is(having(view, state), word(state), count)).collect();
        parts.extend(
            (unreachable > 0).then(|| who_is(unreachable_in(view), "unreachable", unreachable)),
        );
        if partition(view).is_some() {
            let text = format!("Probably a network partition: {}", parts.join("; "));
            return Verdict { tone: State::Down, text, next: Some("headcount doctor".to_owned()) };
        }
        let next = match having(view, tone).chain(unreachable_in(view)).next() {
            Some(member) if down <= 1 => {
                format!("headcount explain {}", shell_operand(&member.name))
            }
            _ => "headcount health".to_owned(),
        };
        Verdict { tone, text: parts.join("; "), next: Some(next) }
    }

    fn all_up(view: &View, all: usize) -> Verdict {
        let text = match all {
            1 => format!("{} is up, and the only member", view.node),
            2 => "Both members are up".to_owned(),
            _ => format!("All {all} members are up"),
        };
        let (flaw, command) = if !view.problems.is_empty() {
            (format!("with {}", plural(view.problems.len() as u64, "problem")), "doctor".to_owned())
        } else if let Some(member) = having(view, State::Impaired).next() {
            let name = &member.name;
            let conditions = member.conditions().join(", ");
            (
                format!("but {name} needs attention: {conditions}"),
                format!("explain {}", shell_operand(name)),
            )
        } else if view.agree < view.of {
            // The text omits the disagreement, because the convergence verdict is shown beside it.
            let next = Some("headcount view --census".to_owned());
            return Verdict { tone: State::Suspect, text, next };
        } else {
            return Verdict { tone: State::Up, text, next: None };
        };
        let next = Some(format!("headcount {command}"));
        Verdict { tone: State::Suspect, text: format!("{text}, {flaw}"), next }
    }
}

/// Names or counts the members of one state. The view may list fewer than `count`.
fn who_is<'a>(members: impl Iterator<Item = &'a MemberView>, state: &str, count: usize) -> String {
    let members: Vec<&MemberView> = members.collect();
    let what = format!("{} {state}", if count == 1 { "is" } else { "are" });
    let all_listed = members.len() == count;
    if all_listed && count <= NAMES_MAX {
        let names: Vec<String> = members.iter().map(|member| member.name.clone()).collect();
        return format!("{} {what}", list(&names));
    }
    let text = format!("{} {what}", plural(count as u64, "member"));
    let zone = members.first().map_or("", |member| &member.zone);
    let one_zone = all_listed && !zone.is_empty() && members.iter().all(|it| it.zone == zone);
    if one_zone { format!("{text}, all in zone {zone}") } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::assessment::is_sure;
    use crate::show::summary::heading;
    use crate::show::summary::tests::{member, problem, view};
    use crate::show::terminal::Terminal;

    /// The view of n1, which also lists these members.
    fn with(others: &[(&str, &str)]) -> View {
        let all = [("n1", "alive")].iter().chain(others);
        view(all.map(|(name, status)| member(name, status)).collect())
    }

    fn well() -> View {
        with(&[("n2", "alive")])
    }

    fn troubled(kind: &str) -> View {
        View { problems: vec![problem(kind, None, ["it is wrong", "mend it"])], ..well() }
    }

    #[test]
    fn distrust_reads_the_same_in_the_verdict_and_on_the_terminal() {
        for (view, title, what) in [
            (View { joined: false, ..well() }, "NOT JOINED", "is not part of"),
            (troubled("stalled"), "STALLED", "does not keep up with"),
            (troubled("isolated"), "ISOLATED", "has no contact with any other member of"),
            (troubled("not_reached"), "NOT REACHED", "is reached by no member of"),
        ] {
            let Verdict { tone, text, next } = Verdict::of(&view);
            assert_eq!(text, format!("n1 {what} the cluster shop"));
            assert_eq!((tone, next, is_sure(&view)), (State::Down, None, false));
            let shown = heading(&view, &Terminal::PLAIN);
            assert!(shown.starts_with(&format!("{title}  {text}\n")), "{shown}");
        }
    }

    #[test]
    fn the_verdict_and_its_next_step_name_the_most_serious_problem() {
        use State::{Down, Suspect, Up};
        let mut recovering = well();
        recovering.members[1].recovering = true;
        let mixed = with(&[("b", "suspect"), ("c", "failed")]);
        let zone = with(&["b", "c", "d", "e"].map(|name| (name, "failed")));
        let last = View { problems: troubled("isolated").problems, ..with(&[("b", "failed")]) };
        let cut_off = View {
            problems: troubled("cut_off").problems,
            ..with(&[("b", "failed"), ("c", "failed")])
        };
        let split = View { agree: 1, ..well() };
        for (view, tone, end, next) in [
            (well(), Up, "Both members are up", None),
            (with(&[("b", "left")]), Up, "n1 is up, and the only member", None),
            (recovering, Suspect, "up, but n2 needs attention: recovering", Some("explain n2")),
            (troubled("clock"), Suspect, "up, with 1 problem", Some("doctor")),
            (split, Suspect, "Both members are up", Some("view --census")),
            (with(&[("b", "suspect")]), Suspect, "b is suspect", Some("explain b")),
            (with(&[("--all", "failed")]), Down, "--all is down", Some("explain -- --all")),
            (mixed, Down, "c is down; b is suspect", Some("explain c")),
            (zone, Down, "4 members are down, all in zone eu-1", Some("health")),
            (
                cut_off,
                Down,
                "Probably a network partition: b and c are listed as down",
                Some("doctor"),
            ),
            (last, Down, "b is down", Some("explain b")),
            (View { failed_lately: 1, ..well() }, Down, "1 member is down", Some("health")),
        ] {
            let verdict = Verdict::of(&view);
            assert!(verdict.tone == tone && verdict.text.ends_with(end), "{verdict:?}");
            assert_eq!(verdict.next, next.map(|command| format!("headcount {command}")));
        }
    }

    #[test]
    fn unreachable_members_do_not_count_as_up() {
        let mut cut = well();
        cut.members[1].unreachable = true;
        assert_eq!(Verdict::of(&cut).text, "n2 is unreachable");
        assert!(
            heading(&cut, &Terminal::PLAIN).contains("2 members  1 up  1 unreachable  0 suspect")
        );
        let Counts { all, up, unreachable, .. } = Counts::of(&troubled("isolated"));
        assert_eq!((all, up, unreachable), (2, 1, 1));
    }
}
