//! `headcount health` and `headcount doctor`: what is wrong, since when, why, and what to do.

use std::collections::BTreeSet;
use std::time::Duration;

use headcount::Problem;
use headcount::health::HealthLevel;
use headcount::view::{ContactView, HealthView, MemberView, View};

use crate::api::UNKNOWN_LEVEL;
use crate::client::source::SourceArgs;
use crate::commands::releases::Releases;
use crate::failure::Failure;
use crate::output;
use crate::show::format::plural;
use crate::show::state::{State, replaced_count, sentence};
use crate::show::summary::{agreement, doubt, explain, with_remedy};
use crate::show::table;
use crate::show::terminal::{Colour, Terminal};
use crate::show::verdict::{Counts, Verdict, is_sure};

/// At most this many bad links are listed.
const LINKS_MAX: usize = 10;

/// At most this many suspect members are named.
const SUSPECTS_MAX: usize = 10;

/// An early warning of this many percent is worth a line. The agent calls such members degrading.
const WARNING: u8 = 50;

/// `headcount doctor` asks at most this many members for their releases, for this time.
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
/// The source does not answer, or the cluster is not healthy.
pub(crate) async fn health(args: Args) -> Result<(), Failure> {
    let source = args.source.open().await?;
    let (view, health) = source.view_and_health().await?;
    if args.json {
        output::json(&health)?;
    } else {
        let terminal = Terminal::now();
        output::line(&text(&health.cluster, &view, &source.flags(), &terminal))?;
        // A warning that has lasted is among the problems.
        let problems = &health.cluster.problems;
        let is_new = |warning: &&String| !problems.iter().any(|it| warning.ends_with(&it.text));
        for warning in health.warnings.iter().filter(is_new) {
            output::line(&terminal.wrap(warning, 2))?;
        }
    }
    let health = health.cluster;
    let is_healthy = is_sure(&view) && health.joined && health.level == "HEALTHY";
    if is_healthy { Ok(()) } else { Err(Failure::Reported) }
}

/// Prints what is wrong at a node and in its cluster, and what to do.
///
/// # Errors
/// The source does not answer, or there are problems.
pub(crate) async fn doctor(args: Args) -> Result<(), Failure> {
    let source = args.source.open().await?;
    let view = source.view().await?;
    let terminal = Terminal::now();
    if args.json {
        output::json(&view.problems)?;
    } else {
        let all = view.problems.iter().map(|problem| describe(problem, &view.members, &terminal));
        output::line(&match doubt(&view, &terminal) {
            // The node's problems with other members follow from its own, so they are omitted.
            Some(doubt) => doubt,
            None if view.problems.is_empty() => "no problems found".to_owned(),
            None => all.collect::<Vec<_>>().join("\n"),
        })?;
        let asked = view.members.iter().step_by(view.members.len().div_ceil(RELEASES_ASKED).max(1));
        if let Some(mixture) = Releases::ask(&source, &view, asked, RELEASES_TIME).await.mixture() {
            output::line(&terminal.wrap(&format!("note: {mixture}"), 2))?;
        }
    }
    if view.joined && view.problems.is_empty() { Ok(()) } else { Err(Failure::Reported) }
}

/// The zones that have failed members and no live one.
fn lost_zones(view: &View) -> Vec<&str> {
    let zones = |has_state: fn(State) -> bool| -> BTreeSet<&str> {
        let members = view.members.iter().filter(|member| has_state(State::of(member)));
        members.map(|member| member.zone.as_str()).filter(|zone| !zone.is_empty()).collect()
    };
    zones(|state| state == State::Down).difference(&zones(State::is_live)).copied().collect()
}

/// The number of missing members that lower the level.
fn unreplaced(health: &HealthView) -> usize {
    health.missing.saturating_sub(replaced_count(&health.problems))
}

/// The level that the counts call for, if the reported level is better. That lasts a second after a crash.
fn pending_level(health: &HealthView) -> Option<HealthLevel> {
    let rank = |level: &str| {
        ["HEALTHY", "DEGRADED", "CRITICAL", "FAILED"].iter().position(|it| *it == level)
    };
    let counted = HealthLevel::of(health.present, health.present + unreplaced(health));
    (rank(&counted.to_string())? > rank(&health.level)?).then_some(counted)
}

pub(crate) fn text(health: &HealthView, view: &View, flags: &str, terminal: &Terminal) -> String {
    if let Some(doubt) = doubt(view, terminal) {
        return doubt;
    }
    let HealthView { level, present, suspect, .. } = health;
    let missing = unreplaced(health);
    let all_agree = health.agree == health.of;
    // The level follows with a delay, so that a member that comes and goes changes it once.
    let recovers = level != "HEALTHY" && level != UNKNOWN_LEVEL && missing == 0;
    let pending = pending_level(health);
    let title = match pending {
        Some(_) => "WAITING",
        None if recovers => "RECOVERING",
        None => level,
    };
    let colour = match title {
        "HEALTHY" if Verdict::of(view).tone == State::Up => Colour::Green,
        "HEALTHY" | "DEGRADED" | "RECOVERING" | "WAITING" | UNKNOWN_LEVEL => Colour::Yellow,
        _ => Colour::Red,
    };
    let all = present + missing;
    let percent = (present * 100).checked_div(all).unwrap_or(100);
    let suspects = if *suspect > 0 { format!(", {suspect} suspect") } else { String::new() };
    let suspects = match Counts::of(view).unreachable {
        0 => suspects,
        unreachable => format!("{suspects}, {unreachable} unreachable"),
    };
    let replaced = match health.missing - missing {
        0 => String::new(),
        replaced => format!("; {} replaced", plural(replaced as u64, "failed member")),
    };
    let agreement = agreement(health.agree, health.of, view);
    let summary = match all {
        1 => format!("this node is the only member{replaced}"),
        _ => format!(
            "{present} of {all} members are up ({percent} %){suspects}{replaced}; {agreement}"
        ),
    };
    let summary = terminal.wrap(&format!("{title}  {summary}"), 2);
    let mut lines = vec![summary.replacen(title, &terminal.paint(title, Some(colour)), 1)];
    lines.extend(pending.map(|pending| {
        terminal.wrap(
            &format!("this node waits a second for a restart; without one, the level is {pending}"),
            2,
        )
    }));
    let unreachable = view.members.iter().filter(|member| member.unreachable).count();
    let cause = match health.cause.as_deref() {
        Some("cut_off") if unreachable * 2 >= missing => Some(
            "members that this node cannot reach count as missing, although no other member confirms their failure"
                .to_owned(),
        ),
        Some("cut_off") => Some(match lost_zones(view).as_slice() {
            [] => format!("at least half of the {missing} missing members fell silent at the same time: probably a network partition"),
            [zone] => format!("zone {zone} is gone or cut off"),
            zones => format!("zones {} are gone or cut off", zones.join(", ")),
        }),
        _ if recovers => {
            Some("the cluster counts as healthy once this has lasted for two detection times".to_owned())
        }
        _ => None,
    };
    lines.extend(cause.map(|cause| terminal.wrap(&cause, 2)));
    let suspects = view.members.iter().filter(|member| State::of(member) == State::Suspect);
    lines.extend(suspects.take(SUSPECTS_MAX).map(|member| terminal.wrap(&sentence(member), 2)));
    lines.extend(health.problems.iter().map(|problem| describe(problem, &view.members, terminal)));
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
    lines.extend(links(&health.contacts, flags, terminal));
    lines.join("\n")
}

/// A problem and what to do. That of a failed member also says who declared it so.
fn describe(problem: &Problem, members: &[MemberView], terminal: &Terminal) -> String {
    let member = members.iter().find(|member| Some(&member.name) == problem.about.as_ref());
    let remedy = problem.remedy.as_deref();
    match (problem.kind.as_str(), member, remedy) {
        ("failed" | "missing", Some(member), Some(_))
            if State::of(member) == State::Down && problem.replaced_by.is_empty() =>
        {
            with_remedy(&sentence(member), remedy, terminal)
        }
        _ => explain(problem, terminal),
    }
}

/// The links of this node: those that are bad, or how good all are.
fn links(contacts: &[ContactView], flags: &str, terminal: &Terminal) -> Option<String> {
    let measured = || {
        let latency = |contact: &&ContactView| contact.link.as_ref()?.latency_ms;
        contacts.iter().filter_map(move |contact| Some((latency(&contact)?, contact)))
    };
    let slowest = measured().max_by(|one, other| one.0.total_cmp(&other.0))?;
    let is_bad = |contact: &&ContactView| {
        contact.warning >= WARNING || contact.link.as_ref().is_some_and(|link| link.loss > 0.0)
    };
    let bad: Vec<&ContactView> = contacts.iter().filter(is_bad).collect();
    if bad.is_empty() {
        let (ms, ContactView { name, .. }) = slowest;
        let peers = plural(measured().count() as u64, "peer");
        let text = format!(
            "links: no ping to {peers} was lost; the slowest answers in {ms:.2} ms ({name})"
        );
        return Some(terminal.wrap(&text, 2));
    }
    let titles = ["bad link to", "last seen", "round trip", "jitter", "lost pings", "warning"];
    let table =
        table::fit(titles, bad.iter().take(LINKS_MAX).map(|contact| cells(contact)), terminal);
    let more = bad.len().saturating_sub(LINKS_MAX);
    let more = if more > 0 {
        format!("\nand {more} more: headcount health --json{flags}")
    } else {
        String::new()
    };
    Some(format!("\n{table}{more}"))
}

fn cells(contact: &ContactView) -> Vec<String> {
    let link = contact.link.as_ref();
    let ms = |ms: Option<f64>| ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.2} ms"));
    vec![
        contact.name.clone(),
        format!("{:.1} s ago", contact.heard_s),
        ms(link.and_then(|link| link.latency_ms)),
        ms(link.map(|link| link.jitter_ms)),
        link.map_or_else(
            || "-".to_owned(),
            |link| format!("{:.0} of {}", link.loss * link.samples as f32, link.samples),
        ),
        format!("{} %", contact.warning),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::{accused, member, problem, view};
    use headcount::view::LinkView;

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
        };
        (health, View { problems, ..view(members) })
    }

    fn shown(health: &HealthView, view: &View) -> String {
        text(health, view, "", &Terminal::PLAIN)
    }

    #[test]
    fn missing_members_have_their_reason_their_witnesses_and_a_remedy() {
        let (health, view) = critical();
        let expected = "CRITICAL  2 of 3 members are up (66 %); converged (1 peer compared)\n\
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
    fn bad_links_are_listed() {
        let (health, view) = critical();
        let contacts = vec![contact("n2", 0.0), contact("n3", 0.25)];
        let text = shown(&HealthView { contacts, ..health }, &view);
        let expected = "bad link to  last seen  round trip  jitter   lost pings  warning\n\
                        n3           0.4 s ago  0.25 ms     0.03 ms  2 of 8      0 %";
        assert!(text.ends_with(expected), "{text}");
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
        let text = shown(&health, &view);
        assert!(text.starts_with("RECOVERING  2 of 2 members are up"), "{text}");
        assert!(
            text.contains("\nthe cluster counts as healthy once") && !text.contains("CRITICAL"),
            "{text}"
        );
    }

    #[test]
    fn the_probable_cause_of_many_failures_is_named() {
        let (health, view) = critical();
        let because = |cause: &str| {
            shown(&HealthView { cause: Some(cause.to_owned()), ..health.clone() }, &view)
        };
        assert!(because("cut_off").contains("probably a network partition"));
        let mut view = view.clone();
        let east = |name| headcount::view::MemberView {
            zone: "east".to_owned(),
            ..member(name, "failed")
        };
        view.members.extend([east("x"), east("y")]);
        let text =
            shown(&HealthView { cause: Some("cut_off".to_owned()), ..health.clone() }, &view);
        assert!(text.contains("\nzone east is gone or cut off\n"), "{text}");
    }

    #[test]
    fn a_level_that_waits_for_a_restart_is_not_called_healthy() {
        let (health, view) = critical();
        let health = HealthView { level: "HEALTHY".to_owned(), ..health };
        let text = shown(&health, &view);
        assert!(text.starts_with("WAITING  2 of 3 members are up"), "{text}");
        assert!(text.contains("for a restart; without one, the level is CRITICAL"), "{text}");
        assert!(
            shown(&HealthView { present: 19, ..health }, &view).starts_with("HEALTHY  19 of 20")
        );
    }
}
