//! A report as text. Shares and means that rest on few samples are marked. The JSON document has
//! their sample sizes.

use std::cmp::Reverse;

use headcount::view::{Figures, MemberReport, ReportView};

use crate::show::format::{age, moment, plural, span};
use crate::show::table::fit;
use crate::show::terminal::Terminal;

/// An availability of less observed time depends on single seconds.
const AVAILABILITY_AFTER_S: f64 = 3_600.0;

/// A mean of fewer samples may be wrong by more than a factor of three.
const SAMPLES_MIN: u64 = 5;

/// At most this many members that are down are listed, and as many that have left or are unseen.
const GONE_MAX: usize = 20;

/// Precedes a figure with few samples. At the end of a cell, a narrow terminal could cut it off.
const ROUGH: &str = "~";

pub(super) const LEGEND: &str =
    "~ few samples: under 5 failures or recoveries, or under an hour of observation";

pub(super) const TITLES: [&str; 8] =
    ["name", "now", "failures", "restarts", "max outage", "available", "MTBF", "MTTR"];

/// Formats the headline, a table of the members, and the events of a requested member.
pub(super) fn report(report: &ReportView, flags: &str, terminal: &Terminal) -> String {
    let (members, omitted) = listed(report);
    let rows = members.iter().map(|member| cells(member, report.at_ms));
    let mut lines: Vec<String> =
        headline(report).iter().map(|line| terminal.wrap(line, 2)).collect();
    if !report.members.is_empty() {
        lines.extend([String::new(), fit(TITLES, rows, terminal)]);
    }
    lines.extend(omitted.map(|line| terminal.wrap(&(line + flags), 2)));
    if lines.iter().any(|line| line.contains(ROUGH)) {
        lines.push(terminal.wrap(LEGEND, 2));
    }
    for member in &report.members {
        for event in &member.events {
            let process = event.instance.as_deref().map(|i| format!("  process {i}"));
            let process = process.unwrap_or_default();
            lines.push(format!("  {}  {}{process}", moment(event.at_ms), event.event));
        }
    }
    lines.join("\n")
}

/// The latest failures, all members that are up, and the newest of the others. The text sums up the
/// rest.
pub(super) fn listed(report: &ReportView) -> (Vec<&MemberReport>, Option<String>) {
    let (up, mut gone): (Vec<_>, Vec<_>) =
        report.members.iter().partition(|it| it.presence == "up");
    gone.sort_by_key(|it| {
        Reverse(it.outage.as_ref().map_or(it.since_ms, |outage| outage.since_ms))
    });
    let (mut down, mut others): (Vec<_>, Vec<_>) =
        gone.into_iter().partition(|it| it.presence == "down");
    let mut more = Vec::new();
    for (members, state) in [(&mut down, "down"), (&mut others, "left or unseen")] {
        more.extend(
            (members.len() > GONE_MAX)
                .then(|| format!("{} more {state}", members.len() - GONE_MAX)),
        );
        members.truncate(GONE_MAX);
    }
    let omitted =
        (!more.is_empty()).then(|| format!("and {}: headcount report --json", more.join(", ")));
    ([down, up, others].concat(), omitted)
}

/// The summary of all members.
pub(super) fn headline(report: &ReportView) -> Vec<String> {
    let ReportView { node, watched_s, gaps, cluster, .. } = report;
    let figures = &cluster.figures;
    let gaps = if *gaps > 0 { format!(", with {}", plural(*gaps, "gap")) } else { String::new() };
    let states = [(cluster.left, "left"), (cluster.unseen, "unseen")];
    let more = states.iter().filter(|(count, _)| *count > 0);
    let mut lines = vec![format!(
        "{} observed by {node} for {}{gaps}: {} up, {} down{}",
        plural(cluster.members as u64, "member"),
        span(*watched_s),
        cluster.up,
        cluster.down,
        more.map(|(count, state)| format!(", {count} {state}")).collect::<String>(),
    )];
    if cluster.members == 0 {
        return lines;
    }

    let counted = format!(
        "{}, {}",
        plural(figures.failures, "failure"),
        plural(figures.recoveries, "return")
    );
    let means = [("between failures", mtbf(figures)), ("to recover", mttr(figures))];
    let means: Vec<String> =
        means.into_iter().filter_map(|(what, mean)| Some(format!("{} {what}", mean?))).collect();
    lines.push(match means.as_slice() {
        [] => format!("{counted}: too few to estimate a mean time between failures or to recovery"),
        means => format!("{counted}; mean times: {}", means.join(", ")),
    });

    let worst = cluster.availability_min_member.as_deref();
    if let (Some(mean), Some(least), Some(worst)) =
        (cluster.availability_mean, cluster.availability_min, worst)
    {
        let of_worst = report.members.iter().find(|member| member.name == worst);
        let observed_s = of_worst.map_or(*watched_s, |member| member.figures.observed_s);
        let (mean, least) = (share(mean, *watched_s), share(least, observed_s));
        lines.push(format!("availability: mean {mean}, lowest {least} ({worst})"));
    }

    if cluster.members_dropped > 0 || cluster.events_refused > 0 {
        lines.push(format!(
            "history full: {} member histories dropped, {} events not recorded",
            cluster.members_dropped, cluster.events_refused
        ));
    }
    lines
}

/// The cells of a member's row at this time.
pub(super) fn cells(member: &MemberReport, at_ms: u64) -> Vec<String> {
    let MemberReport { name, presence, figures, outage, .. } = member;
    let dash = || "-".to_owned();
    let since = outage.as_ref().map(|outage| at_ms.saturating_sub(outage.since_ms) as f64 / 1e3);
    let flaps = if figures.flaps > 0 {
        format!(" ({})", plural(figures.flaps, "flap"))
    } else {
        String::new()
    };
    vec![
        name.clone(),
        since.map_or_else(|| presence.clone(), |since| format!("{presence} {}", age(since))),
        format!("{}{flaps}", figures.failures),
        figures.restarts.to_string(),
        figures.longest_outage_s.map_or_else(dash, span),
        availability(figures).unwrap_or_else(dash),
        mtbf(figures).unwrap_or_else(dash),
        mttr(figures).unwrap_or_else(dash),
    ]
}

/// The share of uptime.
pub(super) fn availability(figures: &Figures) -> Option<String> {
    figures.availability.map(|up| share(up, figures.observed_s))
}

fn mtbf(figures: &Figures) -> Option<String> {
    figures.mtbf_s.map(|mean_s| marked(span(mean_s), figures.mtbf_samples < SAMPLES_MIN))
}

fn mttr(figures: &Figures) -> Option<String> {
    figures.mttr_s.map(|mean_s| marked(span(mean_s), figures.mttr_samples < SAMPLES_MIN))
}

fn share(up: f64, observed_s: f64) -> String {
    marked(percent(up), observed_s < AVAILABILITY_AFTER_S)
}

fn marked(figure: String, has_few_samples: bool) -> String {
    if has_few_samples { format!("{ROUGH}{figure}") } else { figure }
}

/// Rounds down, so that 99.999 % is not shown as 100 %.
fn percent(share: f64) -> String {
    let shown = (share * 1e4).floor() / 1e2;
    format!("{shown:.2} %")
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use headcount::Name;
    use headcount::analytics::{History, What};
    use headcount::member::MemberId;
    use headcount::view::EventView;

    /// Over 400 minutes: `b` was always up, `<a>` failed twice and is still down.
    pub(crate) fn example() -> ReportView {
        ReportView::new("n0", &history(2).report(400 * 60_000))
    }

    /// `<a>` fails so often, every 30 minutes from minute 100 on, for 10 minutes each time but the
    /// last.
    fn history(failures: u64) -> History {
        let mut history = History::default();
        let mut record = |minute: u64, member: &str, what| {
            let name = Name::new(member).expect("a name");
            history.record(minute * 60_000, MemberId::of(member), &name, None, what);
        };
        record(0, "<a>", What::Joined);
        record(0, "b", What::Joined);
        for failure in 1..failures {
            record(70 + 30 * failure, "<a>", What::Failed);
            record(80 + 30 * failure, "<a>", What::Recovered);
        }
        record(390, "<a>", What::Failed);
        history
    }

    fn shown(report: &ReportView) -> Vec<String> {
        super::report(report, "", &Terminal::PLAIN).lines().map(str::to_owned).collect()
    }

    #[test]
    fn means_of_few_failures_are_marked() {
        let lines = shown(&example());
        assert_eq!(lines[0], "2 members observed by n0 for 6 h 40 min: 1 up, 1 down");
        let few =
            "2 failures, 1 return; mean times: ~6 h 30 min between failures, ~10 min to recover";
        assert_eq!(lines[1], few);
        assert_eq!(lines[2], "availability: mean 97.50 %, lowest 95.00 % (<a>)");
        let rows: Vec<Vec<String>> =
            example().members.iter().map(|member| cells(member, 400 * 60_000)).collect();
        assert_eq!(
            rows[0],
            ["<a>", "down 10 min", "2", "0", "10 min", "95.00 %", "~3 h 10 min", "~10 min"]
        );
        assert_eq!(rows[1], ["b", "up", "0", "0", "-", "100.00 %", "-", "-"]);
        assert_eq!(lines.last().expect("lines"), LEGEND);
    }

    #[test]
    fn enough_failures_give_means() {
        let lines = shown(&ReportView::new("n0", &history(7).report(400 * 60_000)));
        let means =
            "7 failures, 6 returns; mean times: 1 h 44 min between failures, 10 min to recover";
        assert_eq!(lines[1], means);
        assert!(lines[5].ends_with("82.50 %    47 min 9 s  10 min"), "{lines:?}");
        assert!(!lines.concat().contains(ROUGH), "{lines:?}");
    }

    #[test]
    fn an_availability_of_seconds_is_marked() {
        let mut history = History::default();
        for (at_ms, what) in [(0, What::Joined), (11_000, What::Failed)] {
            let name = Name::new("a").expect("a name");
            history.record(at_ms, MemberId::of("a"), &name, None, what);
        }
        let lines = shown(&ReportView::new("n0", &history.report(12_000)));
        assert_eq!(lines[2], "availability: mean ~91.66 %, lowest ~91.66 % (a)");
        assert!(lines[5].contains("~91.66 %"), "{lines:?}");
    }

    #[test]
    fn a_requested_member_has_its_events() {
        let alone = example().with_events(&history(2)).of_member("b").expect("it has a history");
        assert_eq!(alone.members.len(), 1);
        let event = EventView { at_ms: 0, event: "joined".to_owned(), instance: None };
        assert_eq!(alone.members[0].events, [event]);
        assert_eq!(shown(&alone).last().expect("lines"), "  1970-01-01T00:00:00Z  joined");
        assert_eq!(example().of_member("c"), None);
    }

    #[test]
    fn the_latest_failures_and_live_members_are_listed_and_the_rest_is_summed_up() {
        let mut history = History::default();
        for number in 0..=100 {
            let name = Name::new(&format!("n{number}")).expect("a name");
            let end = [What::Left, What::Failed][number as usize % 2];
            for what in [What::Joined].into_iter().chain((number < 100).then_some(end)) {
                history.record(number * 1_000, name.id(), &name, None, what);
            }
        }
        let lines = shown(&ReportView::new("n0", &history.report(200_000)));
        let rows = &lines[5..];
        assert!(rows[0].starts_with("n99 ") && rows[GONE_MAX].starts_with("n100 "), "{rows:?}");
        assert_eq!(
            rows[2 * GONE_MAX + 1..],
            ["and 30 more down, 30 more left or unseen: headcount report --json", LEGEND]
        );
    }

    #[test]
    fn shares_are_rounded_down() {
        assert_eq!([percent(1.0), percent(0.999_99)], ["100.00 %", "99.99 %"]);
    }
}
