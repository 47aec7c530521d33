//! What every screen about a cluster says: its members by state, whether the peers agree, whether
//! this node is part of it, and what to do next.

use headcount::Problem;
use headcount::internal::text::escape_controls;
use headcount::internal::{ProblemKind, Reader};
use headcount::view::DoubtView;
use headcount::view::View;

use crate::api::groups::warning_text;
use crate::assessment::{
    Convergence, Counts, Distrust, SampledConvergence, State, general_problems, is_own_problem,
    lossy_peers,
};
use crate::show::format::plural;
use crate::show::names::ranges;
use crate::show::table::{Cell, flow};
use crate::show::terminal::{Colour, Terminal};

/// A list of names in a heading is at most this wide.
const NAMES_WIDTH: usize = 48;

/// The first lines of a screen: a summary of the cluster, or why this node's view cannot be
/// trusted.
pub(crate) fn heading(view: &View, terminal: &Terminal) -> String {
    heading_with(view, &agreement(view.agree, view.of, view), terminal)
}

/// As [`heading`], with another verdict on the views. An empty one is left out.
pub(crate) fn heading_with(view: &View, agreement: &str, terminal: &Terminal) -> String {
    let headline = headline(view, agreement, terminal);
    distrust(view, terminal).unwrap_or_else(|| {
        let findings = findings(view).into_iter().map(|finding| terminal.wrap(&finding, 2));
        [headline].into_iter().chain(findings).collect::<Vec<_>>().join("\n")
    })
}

/// The problems that the states of the members do not show, a line each.
pub(crate) fn findings(view: &View) -> Vec<String> {
    let lossy = ranges(lossy_peers(view), NAMES_WIDTH);
    let lossy = (!lossy.is_empty()).then(|| format!("{} keeps losing pings to {lossy}", view.node));
    general_problems(view).map(|problem| problem.message.clone()).chain(lossy).collect()
}

/// The cluster in one line: its members by state, and whether the peers agree.
fn headline(view: &View, agreement: &str, terminal: &Terminal) -> String {
    let Counts { all, up, unreachable, suspect, down, replaced } = Counts::of(view);
    let part = |count: usize, state: State| {
        let colour = state.colour().filter(|_| count > 0);
        Cell { text: format!("{count} {}", state.word()), colour }
    };
    let cells = [
        escape_controls(&view.cluster).into(),
        plural(all as u64, "member").into(),
        part(up, State::Up),
        State::Impaired.cell(if unreachable > 0 {
            format!("{unreachable} unreachable")
        } else {
            String::new()
        }),
        part(suspect, State::Suspect),
        part(down, State::Down),
        if replaced > 0 { format!("{replaced} replaced") } else { String::new() }.into(),
        agreement.into(),
    ];
    flow(&cells, terminal)
}

/// The verdict on a sample of views: `agree` `of` the peers heard lately had this one.
pub(crate) fn agreement(agree: usize, of: usize, view: &View) -> String {
    use Convergence::{Converged, Converging, Unknown};
    let peers = |count: usize| plural(count as u64, "peer");
    match SampledConvergence::of(agree, of, view) {
        SampledConvergence::NoPeers => "no other member is up".to_owned(),
        SampledConvergence::Converged { compared } => {
            format!("{Converged} ({} compared)", peers(compared))
        }
        SampledConvergence::ConvergedOnThisSide { compared } => {
            format!("{Converged} on this side ({} compared)", peers(compared))
        }
        SampledConvergence::Converging { compared, differed } => {
            format!("{Converging} ({differed} of {} differed)", peers(compared))
        }
        SampledConvergence::Silent(members) => {
            format!("{Unknown} ({} silent)", plural(members as u64, "member"))
        }
        SampledConvergence::NotCompared => format!("{Unknown} (no peer compared yet)"),
    }
}

/// Says why this node's view cannot be trusted, and what to do. `None` if it can.
pub(crate) fn distrust(view: &View, terminal: &Terminal) -> Option<String> {
    let View { node, problems, .. } = view;
    let distrust = Distrust::of(view)?;
    let title = terminal.paint(distrust.title(), Some(Colour::Red));
    let mut lines = vec![terminal.wrap(&format!("{title}  {}", distrust.sentence(view)), 2)];
    lines.extend(problems.iter().filter(|problem| is_own_problem(problem)).map(|problem| {
        match &problem.remedy {
            // The first line already describes the problem.
            Some(remedy)
                if distrust == Distrust::Isolated && ProblemKind::Isolated.matches(problem) =>
            {
                terminal.wrap(&format!("  next: {remedy}"), 8)
            }
            _ => explain(problem, terminal),
        }
    }));
    if lines.len() == 1 {
        let own = view.members.iter().find(|member| member.name == *node);
        let (state, remedy) = match own.map(State::of) {
            Some(State::Left) => ("it is leaving", "start its process again if it should return"),
            _ => ("it is still joining", "ask again in a few seconds"),
        };
        lines.push(with_remedy(state, Some(remedy), terminal));
    }
    Some(lines.join("\n"))
}

/// The node's own doubt in a line. `None` without a doubt, or if the heading is `NOT JOINED`, which
/// says the same.
pub(crate) fn doubt(view: &View, terminal: &Terminal) -> Option<String> {
    view.doubt.as_ref().filter(|_| view.joined).map(|doubt| doubt_line(doubt, view, terminal))
}

/// Names a doubt, and what it means for the node's keys.
pub(crate) fn doubt_line(doubt: &DoubtView, view: &View, terminal: &Terminal) -> String {
    let title = terminal.paint(&escape_controls(&doubt.reason).to_uppercase(), Some(Colour::Red));
    let why = match doubt.silent_peers {
        0 => "may not know its cluster".to_owned(),
        count => format!("expects {} but has no contact", plural(count as u64, "peer")),
    };
    terminal.wrap(&format!("{title}  {} {why}, so it is in doubt and owns no key", view.node), 2)
}

/// A warning in one sentence.
pub(crate) fn warning(finding: &Problem, reader: Reader<'_>) -> String {
    let mut finding = finding.clone();
    reader.adapt(&mut finding);
    warning_text(&finding)
}

/// A problem, and below it what to do.
pub(crate) fn explain(problem: &Problem, terminal: &Terminal) -> String {
    let (text, remedy) = (&problem.message, problem.remedy.as_deref());
    match &problem.about {
        Some(about) => with_remedy(&format!("{about}: {text}"), remedy, terminal),
        None => with_remedy(text, remedy, terminal),
    }
}

/// Puts the remedy on a line of its own.
pub(crate) fn with_remedy(problem: &str, remedy: Option<&str>, terminal: &Terminal) -> String {
    let remedy =
        remedy.map(|remedy| format!("\n{}", terminal.wrap(&format!("  next: {remedy}"), 8)));
    terminal.wrap(problem, 2) + &remedy.unwrap_or_default()
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;

    use headcount::view::{AccusationView, MemberView};

    use super::*;

    pub(crate) fn member(name: &str, status: &str) -> MemberView {
        MemberView {
            name: name.to_owned(),
            address: "127.0.0.1:7946".parse().expect("an address"),
            status: status.to_owned(),
            since_s: 720.0,
            serving: "serving".to_owned(),
            zone: "eu-1".to_owned(),
            generation: 7,
            incarnation: 0,
            tags: BTreeMap::from([("role".to_owned(), "api".to_owned())]),
            accusation: None,
            recovering: false,
            unreachable: false,
            datagrams_lost: false,
            unreachable_from: Vec::new(),
            namesake: None,
            history: Vec::new(),
        }
    }

    /// A member that three others accuse.
    pub(crate) fn accused(name: &str, status: &str) -> MemberView {
        let accusation = AccusationView {
            by: Some("n1".to_owned()),
            reason: Some("silent".to_owned()),
            last_ack_s: Some(4.7),
            confirmed_by: ["n1", "n2", "n3"].map(str::to_owned).to_vec(),
        };
        MemberView { accusation: Some(accusation), ..member(name, status) }
    }

    pub(crate) fn view(members: Vec<MemberView>) -> View {
        let live = members.iter().filter(|m| ["alive", "suspect"].contains(&m.status.as_str()));
        View {
            node: "n1".to_owned(),
            cluster: "shop".to_owned(),
            joined: true,
            view_id: "00000000000000ff".to_owned(),
            agree: 2,
            of: 2,
            window_s: 10.0,
            live: live.count(),
            failed_lately: 0,
            differing_at_most: Some(0.0),
            members,
            ..View::default()
        }
    }

    /// The view with these problems, and with the flag that a node sets beside each.
    pub(crate) fn with_problems(view: View, problems: Vec<Problem>) -> View {
        let flags = problems.iter().map(|problem| (problem.kind.clone(), true.into()));
        let condition = serde_json::from_value(serde_json::Value::Object(flags.collect())).ok();
        View { problems, condition, ..view }
    }

    pub(crate) fn problem(
        kind: &str,
        about: Option<&str>,
        [message, remedy]: [&str; 2],
    ) -> Problem {
        let mut problem = Problem::custom(kind, message).with_remedy(remedy);
        problem.about = about.map(str::to_owned);
        problem
    }

    #[test]
    fn the_headline_counts_members_by_state() {
        let members =
            vec![member("n1", "alive"), accused("n4", "suspect"), accused("n5", "failed")];
        let text = heading(&view(members.clone()), &Terminal::PLAIN);
        assert_eq!(
            text,
            "shop  3 members  1 up  1 suspect  1 down  convergence unknown (1 member silent)"
        );
        let expired = View { failed_lately: 2, ..view(members) };
        assert!(
            heading(&expired, &Terminal::PLAIN)
                .starts_with("shop  4 members  1 up  1 suspect  2 down")
        );
    }

    #[test]
    fn agreement_is_told_in_words() {
        let words = [
            (0, 0, 1),
            (0, 0, 3),
            (1, 1, 2),
            (2, 2, 3),
            (7, 7, 9),
            (3, 5, 9),
            (0, 3, 9),
            (0, 1, 2),
        ];
        let expected = [
            "no other member is up",
            "convergence unknown (no peer compared yet)",
            "converged (1 peer compared)",
            "converged (2 peers compared)",
            "converged (7 peers compared)",
            "still converging (2 of 5 peers differed)",
            "still converging (3 of 3 peers differed)",
            "still converging (1 of 1 peer differed)",
        ];
        let told = |(agree, of, live)| agreement(agree, of, &View { live, ..view(Vec::new()) });
        assert_eq!(words.map(told), expected);
    }

    #[test]
    fn a_node_outside_its_cluster_says_why_and_what_to_do() {
        let problems = vec![
            problem("displaced", None, ["another process has the name n1", "rename it"]),
            problem("failed", Some("n2"), ["its process is gone", "restart it"]),
        ];
        let displaced = View { joined: false, problems, ..view(vec![member("n1", "alive")]) };
        let expected = "NOT JOINED  n1 is not part of the cluster shop\n\
                        another process has the name n1\n  next: rename it";
        assert_eq!(distrust(&displaced, &Terminal::PLAIN).as_deref(), Some(expected));
        let left = View { joined: false, ..view(vec![member("n1", "left")]) };
        assert!(distrust(&left, &Terminal::PLAIN).is_some_and(|text| text.contains("leaving")));
        assert_eq!(distrust(&view(Vec::new()), &Terminal::PLAIN), None);
    }

    #[test]
    fn a_name_with_a_semicolon_stays_in_the_message() {
        let displaced =
            problem("displaced", None, ["another process has the name a; b", "stop it"]);
        let shown = explain(&displaced, &Terminal::PLAIN);
        assert_eq!(shown, "another process has the name a; b\n  next: stop it");
    }

    #[test]
    fn the_view_of_an_isolated_node_is_not_trusted() {
        let text = ["this node has no contact with any other member", "check its network"];
        let problems = vec![problem("isolated", None, text)];
        let isolated =
            with_problems(view(vec![member("n1", "alive"), member("n2", "alive")]), problems);
        let expected = "ISOLATED  n1 has no contact with any other member of the cluster shop\n  next: check its network";
        assert_eq!(heading(&isolated, &Terminal::PLAIN), expected);
        let last = View { live: 1, ..isolated };
        assert!(heading(&last, &Terminal::PLAIN).starts_with("shop  2 members"));
    }
}
