//! `headcount explain`: why a member has its status, as a time line.

use headcount::internal::inspector::BanView;
use headcount::internal::{Part, ProblemKind, Reader, Remedy};
use headcount::view::VitalsView;
use headcount::view::{ClaimView, MemberView, View};

use crate::assessment::vitals;
use crate::assessment::{State, is_sure, successor};
use crate::client::source::{Source, SourceArgs};
use crate::commands::explain_checks::{Checks, Explained};
use crate::failure::Failure;
use crate::output;
use crate::show::format::{list, moment, span};
use crate::show::state::{SUSPECT_ADVICE, happened, sentence};
use crate::show::summary;
use crate::show::terminal::Terminal;

/// The flags of `headcount explain`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    source: SourceArgs,

    /// Name of the member
    name: String,

    /// Prints one JSON document
    #[arg(long)]
    json: bool,
}

/// Prints why a member has its status, what happened to it lately, and what to do.
///
/// # Errors
/// The source does not answer, it is not part of its cluster, or it does not know the member.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    let Args { source, name, json } = args;
    let source = source.open().await?;
    let mut view = source.view().await?;
    if !json {
        source.suggest_in(&mut view);
    }

    let vitals = vitals(&name, &view);
    let member = view.members.iter().find(|member| member.name == name);
    // A problem may be about a seed, which is no member.
    let problem = view.problems.iter().find(|problem| problem.about.as_ref() == Some(&name));
    let checks = match (member.filter(|member| State::of(member).is_live()), &source) {
        (Some(member), Source::Agent(agent)) => Some(Checks::ask(agent, member).await),
        // A member that serves has no failing check.
        (Some(member), Source::Node(_)) if member.serving != "serving" => Some(Checks::Unknown {
            checks_error: "it does not serve, and only an agent can ask it why; use --agent"
                .to_owned(),
        }),
        _ => None,
    };

    if json {
        match (member, problem) {
            (Some(member), _) => output::json(&Explained { member, vitals, checks })?,
            (None, Some(problem)) => output::json(problem)?,
            (None, None) => return Err(unknown(&name, &view, &source)),
        }
    } else {
        let terminal = Terminal::now();
        let known = match member {
            Some(member) => Some(text(member, vitals, checks.as_ref(), &view, &terminal)),
            None => problem.map(|problem| summary::explain(problem, &terminal)),
        };
        let bans = source.bans().await?;
        // An evicted node already reports its own ban as a problem.
        let ban = bans.iter().find(|ban| ban.name == name && (view.joined || name != view.node));
        let ban = ban.map(|ban| terminal.wrap(&source.for_reader(|reader| banned(ban, reader)), 2));
        let lines: Vec<String> = known.into_iter().chain(ban).collect();
        if lines.is_empty() {
            return Err(unknown(&name, &view, &source));
        }
        output::line(&lines.join("\n"))?;
    }

    if is_sure(&view) { Ok(()) } else { Err(Failure::Reported) }
}

fn unknown(name: &str, view: &View, source: &Source) -> Failure {
    let node = &view.node;
    let flags = source.flags();
    let problem =
        format!("{node} knows no member of this name; `headcount members --all{flags}` lists all");
    Failure::input(format!("member {name}"), problem)
}

fn banned(ban: &BanView, reader: Reader<'_>) -> String {
    let BanView { name, until_ms, reason } = ban;
    let reason = if reason.is_empty() { String::new() } else { format!(" ({reason})") };
    let until = moment(*until_ms);
    let unban = Remedy::from(Part::command("unban").operand(name)).render(reader);
    format!("evicted until {until}{reason}; {unban} lets it return")
}

/// The text about a member that has no service checks.
pub(crate) fn without_checks(
    member: &MemberView,
    vitals: VitalsView,
    view: &View,
    terminal: &Terminal,
) -> String {
    text(member, vitals, None, view, terminal)
}

fn text(
    member: &MemberView,
    vitals: VitalsView,
    checks: Option<&Checks>,
    view: &View,
    terminal: &Terminal,
) -> String {
    let state = State::in_view(member, view);
    let MemberView { name, address, generation, incarnation, .. } = member;
    let mut lines: Vec<String> = match summary::distrust(view, terminal) {
        Some(distrust) => vec![distrust],
        None => summary::findings(view).iter().map(|finding| terminal.wrap(finding, 2)).collect(),
    };

    // A node whose view cannot be trusted is not shown as up. The record may belong to another
    // process with its name.
    if is_sure(view) || *name != view.node {
        let sign = state.sign().to_string();
        let sentence = terminal.wrap(&format!("{sign} {}", sentence(member)), 2);
        lines.push(sentence.replacen(&sign, &terminal.paint(&sign, state.colour()), 1));
        let life = format!("generation {generation}, incarnation {incarnation}");
        lines.push(terminal.wrap(&format!("  at {address}, {life}"), 2));
        lines.extend(process(vitals).map(|process| terminal.wrap(&format!("  {process}"), 2)));
    }

    lines.extend(contact(member, view).map(|contact| terminal.wrap(&format!("  {contact}"), 2)));
    if !member.unreachable_from.is_empty() {
        let from = list(&member.unreachable_from);
        lines.push(terminal.wrap(&format!("  not reached from {from}"), 2));
    }
    let replaced = successor(member, view).map(|name| format!("  replaced by {name}"));
    lines.extend(replaced.map(|replaced| terminal.wrap(&replaced, 2)));

    // The lines above already tell the other kinds.
    let causes = view.problems.iter().filter(|problem| {
        problem.about.as_ref() == Some(name)
            && !matches!(
                ProblemKind::of(problem),
                Some(ProblemKind::Failed | ProblemKind::Missing | ProblemKind::PartiallyReachable)
            )
    });
    lines.extend(causes.map(|problem| terminal.wrap(&format!("  {}", problem.message), 2)));
    lines.extend(checks.into_iter().flat_map(Checks::lines).map(|line| terminal.wrap(&line, 4)));

    for (ago_s, event) in time_line(member) {
        let entry = format!("{:>12} ago  {event}", span(ago_s));
        lines.push(terminal.wrap(&entry, 18));
    }
    lines.extend(next(member, view).map(|next| terminal.wrap(&format!("next: {next}"), 6)));
    lines.join("\n")
}

/// What a member has reported about its process.
fn process(vitals: VitalsView) -> Option<String> {
    let uptime = vitals.uptime_s.map(|seconds| format!("uptime {}", span(seconds as f64)));
    let load = vitals.load.map(|percent| format!("load {percent} %"));
    uptime.into_iter().chain(load).reduce(|uptime, load| format!("{uptime}, {load}"))
}

/// What this node itself knows of its link to a member.
fn contact(member: &MemberView, view: &View) -> Option<String> {
    let contact = view.contacts.iter().find(|contact| contact.name == member.name)?;
    let mut text = format!("last contact {} ago", span(contact.heard_s));
    if let Some(link) = contact.link.as_ref().filter(|link| link.samples > 0) {
        let answered = ((1.0 - link.loss) * link.samples as f32).round();
        text += &format!("; {answered:.0} of the last {} pings answered", link.samples);
        text += &link.latency_ms.map_or_else(String::new, |ms| format!(" in {ms:.2} ms"));
    }
    Some(text)
}

/// What happened to a member lately, with its age in seconds, oldest first.
fn time_line(member: &MemberView) -> Vec<(f64, String)> {
    let mut events = Vec::new();
    let mut before: Option<&ClaimView> = None;
    for claim in &member.history {
        let was_alive = before.is_none_or(|before| before.status == "alive");
        if let Some(last_ack_s) = claim.accusation.as_ref().and_then(|it| it.last_ack_s)
            && was_alive
        {
            events.push((claim.ago_s + last_ack_s, "answered its last ping".to_owned()));
        }
        events.push((claim.ago_s, happened(member, claim, before)));
        before = Some(claim);
    }
    events
}

/// What to do about a member.
fn next(member: &MemberView, view: &View) -> Option<String> {
    let problem = view.problems.iter().find(|problem| problem.about.as_ref() == Some(&member.name));
    match (problem, State::of(member)) {
        // Not every problem has a remedy.
        (Some(problem), _) => Some(problem.remedy.as_ref().unwrap_or(&problem.text).clone()),
        (None, State::Suspect) => Some(SUSPECT_ADVICE.to_owned()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::{accused, member, problem, view};

    fn claim(ago_s: f64, status: &str, from: &MemberView) -> ClaimView {
        ClaimView {
            ago_s,
            status: status.to_owned(),
            generation: 7,
            incarnation: 1,
            accusation: from.accusation.clone(),
        }
    }

    #[test]
    fn a_failed_member_has_its_reason_its_time_line_and_a_remedy() {
        let mut failed = accused("n5", "failed");
        let history = [("suspect", 730.0), ("failed", 720.0)];
        failed.history = history.map(|(status, ago_s)| claim(ago_s, status, &failed)).to_vec();
        let problems = vec![problem("failed", Some("n5"), ["its process is gone", "restart it"])];
        let view = View { problems, ..view(vec![failed.clone()]) };
        let expected = "✗ n5 has been down for 12 min: silent for 4.7 s, reported by n1, n2 and n3\n  \
                        at 127.0.0.1:7946, generation 7, incarnation 0\n \
                        12 min 15 s ago  answered its last ping\n \
                        12 min 10 s ago  suspected by n1, n2 and n3: silent for 4.7 s\n      \
                        12 min ago  declared down by n1, n2 and n3: silent for 4.7 s\n\
                        next: restart it";
        assert_eq!(text(&failed, VitalsView::default(), None, &view, &Terminal::PLAIN), expected);
    }

    #[test]
    fn only_the_problems_of_the_member_are_listed() {
        let problems = vec![
            problem("lossy_link", Some("n2"), ["n2 loses pings", "check it"]),
            problem("lossy_link", Some("n3"), ["n3 loses pings", "check it"]),
        ];
        let view = View { problems, ..view(vec![member("n2", "alive")]) };
        let shown = text(&view.members[0], VitalsView::default(), None, &view, &Terminal::PLAIN);
        assert!(shown.contains("\n  n2 loses pings") && !shown.contains("n3 loses"), "{shown}");
    }

    #[test]
    fn a_node_outside_its_cluster_does_not_show_itself_as_up() {
        let members = vec![member("n1", "alive"), member("n2", "alive")];
        let outside = View { joined: false, ..view(members) };
        let shown = |number: usize| {
            text(&outside.members[number], VitalsView::default(), None, &outside, &Terminal::PLAIN)
        };
        assert!(shown(0).starts_with("NOT JOINED") && !shown(0).contains("up"), "{}", shown(0));
        assert!(shown(1).contains("\n? n2 has been up"), "{}", shown(1));
    }

    #[test]
    fn a_refutation_and_a_return_are_told_apart() {
        let accused = accused("n5", "failed");
        let mut back = member("n5", "alive");
        let history = [
            (40.0, "suspect", &accused),
            (39.0, "alive", &back),
            (20.0, "failed", &accused),
            (9.0, "alive", &back),
        ];
        back.history = history.map(|(ago_s, status, from)| claim(ago_s, status, from)).to_vec();
        let shown =
            text(&back, VitalsView::default(), None, &view(vec![back.clone()]), &Terminal::PLAIN);
        assert!(shown.starts_with("● n5 has been up for 12 min\n"), "{shown}");
        assert!(shown.contains("39 s ago  refuted the suspicion\n"), "{shown}");
        assert!(shown.ends_with("9.0 s ago  returned"), "{shown}");
    }

    #[test]
    fn an_alive_claim_is_a_restart_unless_it_is_the_first() {
        let mut up = member("n5", "alive");
        let restart = ClaimView { generation: 8, ..claim(9.0, "alive", &up) };
        up.history = vec![claim(40.0, "alive", &up), restart];
        let expected = [(40.0, "was up".to_owned()), (9.0, "restarted".to_owned())];
        assert_eq!(time_line(&up), expected);
    }
}
