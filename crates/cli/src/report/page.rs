//! A report as an HTML page.

use super::text;
use crate::show::format::moment;
use crate::show::html::{self, escape, table};
use headcount::view::{MemberReport, ReportView};

/// Definitions of the terms, for readers without the documentation.
const NOTES: &str = "<p>MTBF: observed uptime divided by observed failures. MTTR: the mean length of the outages that have ended. \
Availability: uptime divided by observed time; an ongoing outage counts as downtime until now. \
Time while the observer was down or cut off counts as neither uptime nor downtime.</p>\n";

/// Formats the page.
pub(super) fn html(report: &ReportView) -> String {
    let title = format!("Reliability of the members, observed by {}", report.node);
    let headline: String =
        text::headline(report).iter().map(|line| format!("<p>{}</p>\n", escape(line))).collect();
    let from = report.since_ms.map_or("-".to_owned(), moment);
    let times = format!("<p>From {from} to {}.</p>\n", moment(report.at_ms));
    let (listed, omitted) = text::listed(report);
    let bars: String = listed.iter().copied().filter(|member| was_down(member)).map(bar).collect();
    let bars = match bars.as_str() {
        "" => String::new(),
        bars => format!("<h2>Members with downtime</h2>\n<ul class=\"bars\">\n{bars}</ul>\n"),
    };
    let rows: Vec<Vec<String>> =
        listed.iter().map(|member| text::cells(member, report.at_ms)).collect();
    let omitted = omitted.map_or_else(String::new, |line| format!("<p>{}</p>\n", escape(&line)));
    let legend = format!("<p>{}</p>\n", text::LEGEND);
    let members = table(&text::TITLES.map(str::to_owned), &rows) + &omitted + &legend;
    html::document(&title, &format!("{headline}{times}{bars}<h2>Members</h2>\n{members}{NOTES}"))
}

/// Only members with downtime get a bar. The others would fill the page with equal bars.
fn was_down(member: &MemberReport) -> bool {
    member.figures.down_s > 0.0
}

/// A bar with the shares of uptime and downtime.
fn bar(member: &MemberReport) -> String {
    const WIDTH: f64 = 300.0;
    let up = member.figures.availability.unwrap_or(0.0) * WIDTH;
    let share = text::availability(&member.figures).unwrap_or_default();
    format!(
        "<li><svg class=\"bar\" viewBox=\"0 0 {WIDTH} 10\" role=\"img\" aria-label=\"up {share}\">\
         <rect class=\"alive\" width=\"{up:.1}\" height=\"10\"/>\
         <rect class=\"failed\" x=\"{up:.1}\" width=\"{:.1}\" height=\"10\"/></svg> {} {share}</li>\n",
        WIDTH - up,
        escape(&member.name),
    )
}

#[cfg(test)]
mod tests {
    use super::super::text::tests::example;
    use super::*;

    #[test]
    fn a_page_is_self_contained_and_escapes_names() {
        let page = html(&example());
        for bad in ["http:", "https:", "<script", "<link", "@import", "url(", "<a>"] {
            assert!(!page.contains(bad), "{bad}");
        }
        assert!(page.contains("<td>&lt;a&gt;</td><td>down 10 min</td><td>2</td>"), "{page}");
        assert!(page.contains("width=\"285.0\"") && page.contains("width=\"15.0\""), "{page}");
        assert_eq!(page.matches("class=\"bar\"").count(), 1, "b was never down");
        assert!(page.contains("From 1970-01-01T00:00:00Z to 1970-01-01T06:40:00Z."), "{page}");
    }
}
