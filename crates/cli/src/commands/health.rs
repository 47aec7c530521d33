//! `headcount health` and `headcount doctor`: what is wrong, since when, why, and what to do.

use std::time::Duration;

use headcount::Problem;
use headcount::health::HealthLevel;
use headcount::internal::ProblemKind;
use headcount::view::{ContactView, HealthView, LinkView, MemberView, View};

use crate::api::groups::warning_text;
use crate::assessment::{Assessment, Counts, State, is_alone_since_start, is_sure, replaced_count};
use crate::client::source::SourceArgs;
use crate::commands::releases::{self, Releases};
use crate::commands::voter_lists;
use crate::failure::Failure;
use crate::output;
use crate::show::format::plural;
use crate::show::names::ranges;
use crate::show::state::sentence;
use crate::show::summary::{self, agreement, distrust, with_remedy};
use crate::show::terminal::{Colour, Terminal};

/// The list of degrading members is at most this wide.
const NAMES_WIDTH: usize = 60;

/// At most this many suspect members are named.
const SUSPECTS_MAX: usize = 10;

/// An early warning of this many percent is worth a line. The agent calls such members degrading.
const WARNING: u8 = 50;

/// `headcount doctor` asks its node and at most this many other members for their releases and
/// voters, for this time.
const RELEASES_ASKED: usize = 32;
const RELEASES_TIME: Duration = Duration::from_secs(1);

/// The flags of `headcount health` and `headcount doctor`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    source: SourceArgs,

    /// Prints one JSON document
    #[arg(long)]
    json: bool,
}

/// Prints the health of the cluster.
///
/// # Errors
/// The source does not answer, has been alone since its start, or the cluster is not healthy.
pub(crate) async fn health(args: Args) -> Result<(), Failure> {
    let source = args.source.open().await?;
    let (mut view, health) = source.view_and_health().await?;
    let looks_healthy = is_sure(&view) && health.joined && health.level == "HEALTHY";
    let has_met_none = is_alone_since_start(&view);

    if args.json {
        output::json(&health)?;
    } else {
        let terminal = Terminal::now();
        source.suggest_in(&mut view);
        let doubt = summary::doubt(&view, &terminal);
        let lines = if looks_healthy && has_met_none {
            // The level counts only this node, and would contradict the exit code.
            [doubt, Some(problems(&view, &terminal))]
        } else {
            [Some(text(&health, &view, &source.flags(), &terminal)), doubt]
        };
        lines.iter().flatten().try_for_each(|line| output::line(line))?;

        // A warning that has lasted is among the problems.
        let lasting = Vec::from_iter(health.problems.iter().map(warning_text));
        for finding in health.findings.iter().filter(|it| !lasting.contains(&warning_text(it))) {
            let warning = source.for_reader(|reader| summary::warning(finding, reader));
            output::line(&terminal.wrap(&warning, 2))?;
        }
    }
    if looks_healthy && !has_met_none { Ok(()) } else { Err(Failure::Reported) }
}

/// Prints what is wrong at a node and in its cluster, and what to do.
///
/// # Errors
/// The source does not answer, or there are problems.
pub(crate) async fn doctor(args: Args) -> Result<(), Failure> {
    let source = args.source.open().await?;
    let mut view = if args.json { source.view().await? } else { source.view_for_text().await? };
    let answers = releases::ask(&source, &view, sample(&view), RELEASES_TIME).await?;
    let releases = Releases::of(&answers);
    if !view.problems.iter().any(|problem| ProblemKind::OldRelease.matches(problem)) {
        view.problems.extend(releases.problem());
    }

    if args.json {
        output::json(&view.problems)?;
    } else {
        let terminal = Terminal::now();
        output::line(&problems(&view, &terminal))?;
        let differences = [releases.mixture(), voter_lists::difference(&answers)];
        let notes = view.notes.iter().map(|note| note.text.clone());
        for note in notes.chain(differences.into_iter().flatten()) {
            output::line(&terminal.wrap(&format!("note: {note}"), 2))?;
        }
    }
    if view.joined && view.problems.is_empty() { Ok(()) } else { Err(Failure::Reported) }
}

/// The members that `doctor` compares. The node itself is always among them, so that `doctor` on a
/// misconfigured host finds the difference in a cluster of any size.
fn sample(view: &View) -> impl Iterator<Item = &MemberView> {
    let is_own = |member: &&MemberView| member.name == view.node;
    let step = view.members.len().div_ceil(RELEASES_ASKED).max(1);
    let others = view.members.iter().step_by(step).filter(move |member| !is_own(member));
    // A silent member would hold up `doctor` for the whole time limit.
    let others = others.filter(|member| member.status != "suspect" && !member.unreachable);
    view.members.iter().find(is_own).into_iter().chain(others)
}

/// The text of `doctor`, without its notes.
pub(crate) fn problems(view: &View, terminal: &Terminal) -> String {
    match distrust(view, terminal) {
        // The node's problems with other members follow from its own, so they are omitted.
        Some(distrust) => distrust,
        None if view.problems.is_empty() => "no problems found".to_owned(),
        None => describe_all(&view.problems, &view.members, terminal).join("\n"),
    }
}

/// The number of missing members that lower the level.
fn unreplaced(health: &HealthView) -> usize {
    health.missing.saturating_sub(replaced_count(&health.problems))
}

/// The level that the counts call for, if the reported level is better. That lasts a second after a
/// crash.
fn pending_level(health: &HealthView) -> Option<HealthLevel> {
    let rank = |level: &str| {
        ["HEALTHY", "DEGRADED", "CRITICAL", "FAILED"].iter().position(|it| *it == level)
    };
    let counted = HealthLevel::of(health.present, health.present + unreplaced(health));
    (rank(&counted.to_string())? > rank(&health.level)?).then_some(counted)
}

pub(crate) fn text(health: &HealthView, view: &View, flags: &str, terminal: &Terminal) -> String {
    if let Some(distrust) = distrust(view, terminal) {
        return distrust;
    }

    let level = &health.level;
    let missing = unreplaced(health);
    let all_agree = health.agree == health.of;
    // The level follows with a delay, so that a member that comes and goes changes it once.
    let recovers = level != "HEALTHY" && missing == 0;
    let pending = pending_level(health);
    let title = match pending {
        Some(_) => "WAITING",
        None if recovers => "RECOVERING",
        None => level,
    };
    let colour = match title {
        "HEALTHY" if Assessment::of(view).severity() == State::Up => Colour::Green,
        "HEALTHY" | "DEGRADED" | "RECOVERING" | "WAITING" => Colour::Yellow,
        _ => Colour::Red,
    };

    let Counts { all, up, unreachable, suspect, replaced, .. } = Counts::of(view);
    let others = [(suspect, "suspect"), (unreachable, "unreachable")].into_iter();
    let others: String = others
        .filter(|(count, _)| *count > 0)
        .map(|(count, state)| format!(", {count} {state}"))
        .collect();
    let replaced = match replaced {
        0 => String::new(),
        replaced => format!("; {} replaced", plural(replaced as u64, "failed member")),
    };
    let agreement = agreement(health.agree, health.of, view);
    let summary = match all {
        1 => format!("this node is the only member{replaced}"),
        _ => format!("{up} of {all} members are up{others}{replaced}; {agreement}"),
    };
    let summary = terminal.wrap(&format!("{title}  {summary}"), 2);

    let mut lines = vec![summary.replacen(title, &terminal.paint(title, Some(colour)), 1)];
    lines.extend(pending.map(|pending| {
        terminal.wrap(
            &format!("this node waits a second for a restart; without one, the level is {pending}"),
            2,
        )
    }));
    if recovers {
        lines.push(
            terminal.wrap(
                "the cluster counts as healthy once this has lasted for two detection times",
                2,
            ),
        );
    }

    let suspects = view.members.iter().filter(|member| State::of(member) == State::Suspect);
    lines.extend(suspects.take(SUSPECTS_MAX).map(|member| terminal.wrap(&sentence(member), 2)));
    lines.extend(describe_all(&view.problems, &view.members, terminal));
    if !health.degrading.is_empty() {
        let names = ranges(health.degrading.iter().map(String::as_str), NAMES_WIDTH);
        lines.push(
            terminal.wrap(
                &format!("degrading, with an early warning of {WARNING} % or more: {names}"),
                2,
            ),
        );
    }
    if health.local_health > 0 || health.warning >= WARNING {
        let HealthView { local_health, warning, .. } = health;
        let own = format!(
            "this node: local health {local_health} (0 is good), early warning {warning} %"
        );
        lines.push(terminal.wrap(&own, 2));
    }

    if !all_agree {
        lines.push(terminal.reflow(&format!("next: headcount view --census{flags}"), 2));
    }
    lines.extend(health.period_s.map(|seconds| format!("current period: {:.0} ms", seconds * 1e3)));
    lines.extend(links(&health.contacts).map(|links| terminal.wrap(&links, 2)));
    lines.join("\n")
}

/// The problems and what to do. Successive problems of one kind with the same remedy show it once,
/// after the last.
fn describe_all(problems: &[Problem], members: &[MemberView], terminal: &Terminal) -> Vec<String> {
    let mut lines = Vec::new();
    for run in problems.chunk_by(|one, next| (&one.kind, &one.remedy) == (&next.kind, &next.remedy))
    {
        for (place, problem) in run.iter().enumerate() {
            let remedy = problem.remedy.as_deref().filter(|_| place + 1 == run.len());
            lines.push(with_remedy(&describe(problem, members), remedy, terminal));
        }
    }
    lines
}

/// What is wrong. The problem of a failed member also says who has declared it so.
fn describe(problem: &Problem, members: &[MemberView]) -> String {
    let Some(about) = &problem.about else { return problem.message.clone() };
    let is_failure =
        matches!(ProblemKind::of(problem), Some(ProblemKind::Failed | ProblemKind::Missing))
            && problem.remedy.is_some()
            && problem.replaced_by.is_empty();
    match members.iter().find(|member| member.name == *about) {
        Some(member) if is_failure && State::of(member) == State::Down => sentence(member),
        _ => format!("{about}: {}", problem.message),
    }
}

/// The measurements of this node's links. Only the problems say whether a link is bad.
fn links(contacts: &[ContactView]) -> Option<String> {
    let links =
        || contacts.iter().filter_map(|contact| Some((&contact.name, contact.link.as_ref()?)));
    let latencies = links().filter_map(|(name, link)| Some((name, link.latency_ms?)));
    let (slowest, ms) = latencies.max_by(|one, other| one.1.total_cmp(&other.1))?;
    let pings: u32 = links().map(|(_, link)| link.samples).sum();
    let lost_of = |link: &LinkView| (link.loss * link.samples as f32).round() as u64;
    let (worst, _) = links().max_by_key(|(_, link)| lost_of(link))?;
    let peers = plural(links().count() as u64, "peer");
    let loss = match links().map(|(_, link)| lost_of(link)).sum() {
        0 => format!("no ping to {peers} was lost"),
        lost => format!(
            "{} among the last {pings} to {peers}, most to {worst}",
            plural(lost, "lost ping")
        ),
    };
    Some(format!("links: {loss}; the slowest answers in {ms:.2} ms ({slowest})"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::{accused, member, problem, view};

    fn contact(name: &str, loss: f32) -> ContactView {
        let link =
            LinkView { latency_ms: Some(0.254), jitter_ms: 0.03, loss, samples: 8, phi: 0.3 };
        ContactView {
            name: name.to_owned(),
            heard_s: 0.44,
            load: None,
            warning: 0,
            link: Some(link),
        }
    }

    /// One of three members is missing.
    fn critical() -> (HealthView, View) {
        let text = ["failed 720 s ago: its process is gone", "restart it"];
        let problems = vec![problem("failed", Some("n5"), text)];
        let members = vec![member("n1", "alive"), member("n2", "alive"), accused("n5", "failed")];
        let health = HealthView {
            node: "n1".to_owned(),
            joined: true,
            level: "CRITICAL".to_owned(),
            share: 2.0 / 3.0,
            present: 2,
            suspect: 0,
            missing: 1,
            cause: Some("members_failed".to_owned()),
            agree: 1,
            of: 1,
            local_health: 0,
            warning: 0,
            degrading: Vec::new(),
            problems: problems.clone(),
            contacts: vec![contact("n2", 0.0)],
            ..HealthView::default()
        };
        (health, View { problems, ..view(members) })
    }

    fn shown(health: &HealthView, view: &View) -> String {
        text(health, view, "", &Terminal::PLAIN)
    }

    #[test]
    fn missing_members_have_their_reason_their_witnesses_and_a_remedy() {
        let (health, view) = critical();
        let expected = "CRITICAL  2 of 3 members are up; converged (1 peer compared)\n\
                        n5 has been down for 12 min: silent for 4.7 s, reported by n1, n2 and n3\n  \
                        next: restart it\n\
                        links: no ping to 1 peer was lost; the slowest answers in 0.25 ms (n2)";
        assert_eq!(shown(&health, &view), expected);
    }

    #[test]
    fn an_expired_session_is_not_called_a_dead_process() {
        let (health, mut view) = critical();
        view.members[2].tags.insert("session".to_owned(), "n1".to_owned());
        view.members[2].accusation.as_mut().unwrap().reason = Some("refused".to_owned());
        assert!(
            shown(&health, &view).contains("12 min: its session expired, or its agent is gone")
        );
    }

    #[test]
    fn lost_pings_are_counted_and_degrading_members_are_named() {
        let (health, view) = critical();
        let (contacts, degrading) =
            (vec![contact("n2", 0.0), contact("n3", 0.25)], vec!["n3".to_owned()]);
        let text = shown(&HealthView { contacts, degrading, ..health }, &view);
        assert!(
            text.contains(
                "50 % or more: n3\nlinks: 2 lost pings among the last 16 to 2 peers, most to n3;"
            ),
            "{text}"
        );
    }

    #[test]
    fn a_sample_of_a_large_cluster_has_the_node_itself_once() {
        let members = (0..64).map(|number| member(&format!("n{number}"), "alive"));
        let mut view = view(members.collect());
        for (node, count) in [("n1", 33), ("n2", 32)] {
            view.node = node.to_owned();
            assert_eq!(sample(&view).filter(|member| member.name == node).count(), 1);
            assert_eq!(sample(&view).count(), count);
        }
    }

    #[test]
    fn different_views_have_a_next_step() {
        let (health, view) = critical();
        let text = shown(&HealthView { agree: 0, ..health }, &view);
        assert!(text.contains("still converging (1 of 1 peer differed)"), "{text}");
        assert!(text.contains("\nnext: headcount view --census\n"), "{text}");
    }

    #[test]
    fn a_node_outside_its_cluster_is_never_healthy() {
        let (health, view) = critical();
        let health = HealthView { joined: false, level: "HEALTHY".to_owned(), ..health };
        assert!(shown(&health, &View { joined: false, ..view }).starts_with("NOT JOINED"));
    }

    #[test]
    fn a_cluster_without_missing_members_recovers() {
        let (health, view) = critical();
        let health = HealthView { missing: 0, cause: None, problems: Vec::new(), ..health };
        let text = shown(&health, &View { members: view.members[..2].to_vec(), ..view });
        assert!(text.starts_with("RECOVERING  2 of 2 members are up"), "{text}");
        assert!(
            text.contains("\nthe cluster counts as healthy once") && !text.contains("CRITICAL"),
            "{text}"
        );
    }

    #[test]
    fn a_remedy_that_several_members_share_is_shown_once() {
        let problems = [("a", "check"), ("b", "check"), ("c", "restart")];
        let problems =
            problems.map(|(name, remedy)| problem("failed", Some(name), ["down", remedy]));
        let lines = describe_all(&problems, &[], &Terminal::PLAIN);
        assert_eq!(lines, ["a: down", "b: down\n  next: check", "c: down\n  next: restart"]);
    }

    #[test]
    fn a_level_that_waits_for_a_restart_is_not_called_healthy() {
        let (health, view) = critical();
        let health = HealthView { level: "HEALTHY".to_owned(), ..health };
        let text = shown(&health, &view);
        assert!(text.starts_with("WAITING  2 of 3 members are up"), "{text}");
        assert!(text.contains("for a restart; without one, the level is CRITICAL"), "{text}");
        assert!(shown(&HealthView { present: 19, ..health }, &view).starts_with("HEALTHY  "));
    }

    #[test]
    fn the_own_health_of_a_node_is_shown_only_if_it_is_bad() {
        let (health, view) = critical();
        for (local_health, warning, is_shown) in
            [(0, WARNING - 1, false), (2, 0, true), (0, WARNING, true)]
        {
            let text = shown(&HealthView { local_health, warning, ..health.clone() }, &view);
            let line = format!(
                "\nthis node: local health {local_health} (0 is good), early warning {warning} %\n"
            );
            assert_eq!(text.contains(&line), is_shown, "{text}");
        }
    }
}
