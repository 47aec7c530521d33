//! The HTML page with all plots.

use std::collections::BTreeSet;

use headcount_sim::Check;

use crate::show::format::plural;
use crate::show::html::{self, escape, table};
use crate::sim::plot::chart::{Chart, Shape};
use crate::sim::plot::curves::{self, Curve};
use crate::sim::plot::{Plot, timeline};
use crate::sim::source::SLOW_CRASH_DETECTION;

/// At most this many repeated failures are listed.
const FAILURES_MAX: usize = 100;

/// Formats the page. `replay` is its first section.
pub(super) fn html(plot: &Plot<'_>, replay: &str) -> String {
    let title = title(plot);
    let sections = [knowledge(plot), detection(plot), traffic(plot), senders(plot), members(plot)];
    let failures = failures(plot);
    let introduction = introduction(plot);
    html::document(&title, &format!("{failures}{introduction}{replay}{}", sections.concat()))
}

/// The failed checks. The details of each have its times, and the command that repeats its run.
fn failures(plot: &Plot<'_>) -> String {
    let item = |(seed, Check { name, detail, .. }): &(u64, Check)| {
        let (name, detail) = (escape(name), escape(detail).replace('\n', "<br/>"));
        format!("<p class=\"failure\"><b>FAIL {name}, seed {seed}:</b> {detail}</p>\n")
    };
    // Only the first failure of each check is expanded, because later seeds mostly repeat it.
    let mut names = BTreeSet::new();
    let (first, others): (Vec<_>, Vec<_>) =
        plot.failures.iter().partition(|(_, it)| names.insert(&it.name));
    let mut html: String = first.into_iter().map(item).collect();
    if !others.is_empty() {
        let summary = plural(others.len() as u64, "more failed check");
        let items: String = others.into_iter().take(FAILURES_MAX).map(item).collect();
        html += &format!("<details>\n<summary>{summary}</summary>\n{items}</details>\n");
    }
    html
}

fn title(plot: &Plot<'_>) -> String {
    let Plot { scenario, first_seed, last_seed, .. } = plot;
    match last_seed - first_seed {
        0 => format!("{scenario}, seed {first_seed}"),
        _ => format!("{scenario}, seeds {first_seed} to {last_seed}"),
    }
}

fn introduction(plot: &Plot<'_>) -> String {
    let Plot { description, nodes, passed, replay, stories, .. } = plot;
    let seconds = stories.first().map_or(0.0, |story| story.virtual_s);
    let note = match plot.fast_crash_detection {
        true => String::new(),
        false => format!("<p>Note: {SLOW_CRASH_DETECTION}.</p>\n"),
    };
    let skipped = plot.skipped_checks.lines().map(|line| format!("<p>{}.</p>\n", escape(&line)));
    let skipped: String = skipped.collect();
    let checks = if skipped.is_empty() { "all checks" } else { "the checks that were not skipped" };
    format!(
        "<p>{}</p>\n<p>{nodes} nodes at the start, {seconds} s of virtual time; {passed} of {} runs passed {checks}. \
         To repeat the first run: <code>{}</code></p>\n{skipped}{note}",
        escape(description),
        stories.len(),
        escape(replay),
    )
}

fn knowledge(plot: &Plot<'_>) -> String {
    let curves = curves::knowledge(&plot.stories);
    let text = "How fast crashes, leaves and joins spread: the share of nodes that know a change, over all \
                changes and runs. Counts the other nodes that ran from the change to the end, and for a \
                crash or leave only those that had the member as live.";
    let chart = Chart {
        title: "Nodes that know",
        x: "time since the change (s)",
        y: "nodes that know (%)",
        shape: Shape::Share,
        until: None,
        curves: &curves,
    };
    section(&chart, text, &curves::share_titles("change", "s"))
}

fn detection(plot: &Plot<'_>) -> String {
    let curves = curves::detection(&plot.stories);
    let text = "Time until the first node knows of a crash, and until all nodes do: the share of \
                crashes, over all runs.";
    let chart = Chart {
        title: "Detection latency",
        x: "time since the crash (s)",
        y: "crashes (%)",
        shape: Shape::Share,
        until: None,
        curves: &curves,
    };
    section(&chart, text, &curves::share_titles("curve", "s"))
}

fn traffic(plot: &Plot<'_>) -> String {
    let curves = curves::traffic(&plot.stories);
    let text = "Bytes that a node sends per second, in datagrams and stream frames.";
    let chart = Chart {
        title: "Bytes sent over time",
        x: "time since the scenario's start (s)",
        y: "bytes sent by a node (B/s)",
        shape: Shape::Amount,
        until: plot.stories.first().map(|story| story.virtual_s),
        curves: &curves,
    };
    section(&chart, text, &curves::traffic_titles())
}

fn senders(plot: &Plot<'_>) -> String {
    let curves = curves::senders(&plot.stories);
    let text = "How evenly the traffic is distributed: the share of nodes that send at most this \
                much, on average over a whole run.";
    let chart = Chart {
        title: "Bytes sent, by node",
        x: "bytes sent by a node (B/s)",
        y: "nodes (%)",
        shape: Shape::Share,
        until: None,
        curves: &curves,
    };
    section(&chart, text, &curves::share_titles("curve", "B/s"))
}

fn members(plot: &Plot<'_>) -> String {
    let Some(story) = plot.stories.first() else { return String::new() };
    let shown = timeline::shown(&story.timelines);
    if shown.is_empty() {
        return String::new();
    }

    let who = match plot.observer {
        Some(observer) => format!("As {observer} saw the members"),
        None => "Each strip shows the share of nodes that saw the member in each status".to_owned(),
    };
    let rest = match story.timelines.len() - shown.len() {
        0 => String::new(),
        rest => format!(
            " {rest} more members are not shown; those that were suspected, failed or left come first."
        ),
    };
    let text = format!("{who}, in the run with seed {}.{rest}", story.seed);
    let title = "How members were seen";

    let key = |status: &&str| {
        format!(
            "<li><svg class=\"key\" viewBox=\"0 0 32 10\" aria-hidden=\"true\">\
             <rect class=\"{status}\" width=\"32\" height=\"10\"/></svg>{status}</li>\n"
        )
    };
    let keys: String = timeline::STATUSES.iter().map(key).collect();
    let rows: Vec<Vec<String>> = shown.iter().map(|timeline| timeline::numbers(timeline)).collect();
    figure(
        title,
        &text,
        &timeline::svg(&shown, story.virtual_s, title),
        &format!("<ul class=\"legend\">\n{keys}</ul>\n"),
        &table(&timeline::titles(), &rows),
    )
}

fn section(chart: &Chart<'_>, text: &str, titles: &[String]) -> String {
    if chart.curves.is_empty() {
        return String::new();
    }
    let rows: Vec<Vec<String>> =
        chart.curves.iter().map(|Curve { numbers, .. }| numbers.clone()).collect();
    figure(chart.title, text, &chart.svg(), &chart.legend(), &table(titles, &rows))
}

/// A plot with its legend and a collapsible table of its numbers.
pub fn figure(title: &str, text: &str, picture: &str, legend: &str, numbers: &str) -> String {
    format!(
        "<section>\n<h2>{}</h2>\n<p>{}</p>\n<figure>\n{picture}<figcaption>\n{legend}</figcaption>\n\
         </figure>\n<details>\n<summary>Numbers</summary>\n{numbers}</details>\n</section>\n",
        escape(title),
        escape(text),
    )
}
