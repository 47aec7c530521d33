//! The assessment of a view in one sentence, and the next step. Commands and the agent's page both
//! show it.

use headcount::internal::text::shell_operand;
use headcount::view::{MemberView, View};
use serde::Serialize;

use crate::assessment::{Assessment, Counts, State, having, unreachable_in};
use crate::show::format::{list, plural};

/// An overview names at most this many members of one state.
const NAMES_MAX: usize = 3;

/// The most serious finding in a view, in words.
#[derive(Debug, Serialize)]
pub(crate) struct Overview {
    /// The state whose colour it has: down, suspect or up.
    pub(crate) tone: State,
    pub(crate) text: String,
    /// The command that tells more.
    #[serde(skip)]
    pub(crate) next: Option<String>,
}

impl Overview {
    pub(crate) fn of(view: &View) -> Overview {
        let assessment = Assessment::of(view);
        Overview {
            tone: assessment.severity(),
            text: sentence(assessment, view),
            next: next_command(assessment).map(|command| format!("headcount {command}")),
        }
    }
}

fn sentence(assessment: Assessment<'_>, view: &View) -> String {
    match assessment {
        Assessment::Distrusted(distrust) => distrust.sentence(view),
        Assessment::Partition => {
            format!("Probably a network partition: {}", not_up(view, "listed as down"))
        }
        Assessment::NotAllUp { .. } => not_up(view, State::Down.word()),
        Assessment::Problems(count) => {
            format!("{}, with {}", all_up(view), plural(count as u64, "problem"))
        }
        Assessment::Impaired(member) => {
            let conditions = member.conditions().join(", ");
            format!("{}, but {} needs attention: {conditions}", all_up(view), member.name)
        }
        // The sentence omits a disagreement, because the convergence is shown beside it.
        Assessment::ViewsDiffer | Assessment::Healthy => all_up(view),
    }
}

fn next_command(assessment: Assessment<'_>) -> Option<String> {
    match assessment {
        Assessment::Distrusted(_) | Assessment::Healthy => None,
        Assessment::Partition | Assessment::Problems(_) => Some("doctor".to_owned()),
        Assessment::NotAllUp { first: Some(member), .. } | Assessment::Impaired(member) => {
            Some(format!("explain {}", shell_operand(&member.name)))
        }
        Assessment::NotAllUp { first: None, .. } => Some("health".to_owned()),
        Assessment::ViewsDiffer => Some("view --census".to_owned()),
    }
}

fn all_up(view: &View) -> String {
    match Counts::of(view).all {
        1 => format!("{} is up, and the only member", view.node),
        2 => "Both members are up".to_owned(),
        all => format!("All {all} members are up"),
    }
}

/// Describes the members that are down, suspect or unreachable.
fn not_up(view: &View, down_word: &str) -> String {
    let Counts { unreachable, suspect, down, .. } = Counts::of(view);
    let parts = [
        (down > 0).then(|| who_is(having(view, State::Down), down_word, down)),
        (suspect > 0).then(|| who_is(having(view, State::Suspect), State::Suspect.word(), suspect)),
        (unreachable > 0).then(|| who_is(unreachable_in(view), "unreachable", unreachable)),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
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
    use crate::show::summary::tests::{member, problem, view, with_problems};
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
        with_problems(well(), vec![problem(kind, None, ["it is wrong", "mend it"])])
    }

    #[test]
    fn distrust_reads_the_same_in_the_overview_and_on_the_terminal() {
        for (view, title, what) in [
            (View { joined: false, ..well() }, "NOT JOINED", "is not part of"),
            (troubled("stalled"), "STALLED", "does not keep up with"),
            (troubled("isolated"), "ISOLATED", "has no contact with any other member of"),
            (troubled("not_reached"), "NOT REACHED", "is reached by no member of"),
        ] {
            let Overview { tone, text, next } = Overview::of(&view);
            assert_eq!(text, format!("n1 {what} the cluster shop"));
            assert_eq!((tone, next, is_sure(&view)), (State::Down, None, false));
            let shown = heading(&view, &Terminal::PLAIN);
            assert!(shown.starts_with(&format!("{title}  {text}\n")), "{shown}");
        }
    }

    #[test]
    fn the_overview_and_its_next_step_name_the_most_serious_problem() {
        use State::{Down, Suspect, Up};
        let mut recovering = well();
        recovering.members[1].recovering = true;
        let mixed = with(&[("b", "suspect"), ("c", "failed")]);
        let zone = with(&["b", "c", "d", "e"].map(|name| (name, "failed")));
        let last = with_problems(with(&[("b", "failed")]), troubled("isolated").problems);
        let cut_off =
            with_problems(with(&[("b", "failed"), ("c", "failed")]), troubled("cut_off").problems);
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
            let overview = Overview::of(&view);
            assert!(overview.tone == tone && overview.text.ends_with(end), "{overview:?}");
            assert_eq!(overview.next, next.map(|command| format!("headcount {command}")));
        }
    }

    #[test]
    fn unreachable_members_do_not_count_as_up() {
        let mut cut = well();
        cut.members[1].unreachable = true;
        assert_eq!(Overview::of(&cut).text, "n2 is unreachable");
        assert!(
            heading(&cut, &Terminal::PLAIN).contains("2 members  1 up  1 unreachable  0 suspect")
        );
        let Counts { all, up, unreachable, .. } = Counts::of(&troubled("isolated"));
        assert_eq!((all, up, unreachable), (2, 1, 1));
    }
}
