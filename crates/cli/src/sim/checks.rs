//! The checks of one run, as `headcount sim run` prints them.

use headcount_sim::{Check, Outcome, Report};

use crate::show::format::plural;
use crate::show::terminal::Terminal;

/// The further lines of a check begin under its name.
const INDENT: usize = "  FAIL ".len();

/// The notes and the checks of a report, without its header and without a final line break.
///
/// Files and programs get a line for each check. On a terminal, the failed checks come first and
/// the passed checks share a line.
pub(super) fn describe(report: &Report, terminal: &Terminal) -> String {
    let text = report.to_string();
    let full = text.split_once('\n').map_or("", |(_header, rest)| rest).trim_end();
    if terminal.height.is_none() {
        return full.to_owned();
    }

    let failed = report.checks.iter().filter(|check| !check.pass);
    let skipped = report.checks.iter().filter(|check| check.is_skipped());
    let passed: Vec<&Check> =
        report.checks.iter().filter(|check| check.pass && !check.is_skipped()).collect();

    let mut lines: Vec<String> = failed.map(|check| entry("FAIL", check, &check.detail)).collect();
    lines.extend(full.lines().take_while(|line| line.starts_with("  note: ")).map(str::to_owned));
    for check in &passed {
        // The further lines of a passed check say what it has left out.
        lines.extend(check.detail.lines().skip(1).map(|line| entry("note:", check, line)));
    }
    for check in skipped {
        lines.push(entry("skipped", check, &check.detail));
    }
    if !passed.is_empty() {
        let count = plural(passed.len() as u64, "check");
        let names: Vec<&str> = passed.iter().map(|check| check.name.as_str()).collect();
        lines.push(format!("  ok   {count} passed: {}", names.join(", ")));
    }
    lines.extend(expected_failure(report));

    terminal.reflow(&lines.join("\n"), INDENT)
}

fn entry(mark: &str, check: &Check, text: &str) -> String {
    let line_break = format!("\n{}", " ".repeat(INDENT));
    format!("  {mark} {}: {}", check.name, text.replace('\n', &line_break))
}

/// The result of a scenario that is expected to fail.
fn expected_failure(report: &Report) -> Option<String> {
    let reason = report.expected_to_fail.as_ref()?;
    let result = match report.outcome() {
        Outcome::FailedAsExpected => "failed as expected",
        _ => "passed, though expected to fail",
    };
    Some(format!("  {result}: {reason}"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const WIDE: Terminal = Terminal { width: 200, height: Some(24), colour: false };

    fn report(checks: &[(&str, bool, &str)]) -> Report {
        let checks = checks.iter().map(|&(name, pass, detail)| Check {
            name: name.to_owned(),
            pass,
            skipped: false,
            detail: detail.to_owned(),
        });
        Report {
            scenario: "s".to_owned(),
            seed: 1,
            nodes: 2,
            virtual_s: 3.0,
            wall_s: 0.0,
            trace_hash: "00".to_owned(),
            checks: checks.collect(),
            metrics: BTreeMap::new(),
            met: BTreeMap::new(),
            expected_to_fail: None,
        }
    }

    fn mixed() -> Report {
        let mut report = report(&[
            ("a", true, "fine"),
            ("b", true, "no process crashed"),
            ("c", false, "expected 1, but 2\nheadcount sim run s --seed 1"),
            ("d", true, "fine\nnot counted: 1"),
        ]);
        report.checks[1].skipped = true;
        report
    }

    #[test]
    fn a_terminal_gets_failed_checks_first_and_passed_checks_in_one_line() {
        let expected = [
            "  FAIL c: expected 1, but 2",
            "       headcount sim run s --seed 1",
            "  note: d: not counted: 1",
            "  skipped b: no process crashed",
            "  ok   2 checks passed: a, d",
        ];
        assert_eq!(describe(&mixed(), &WIDE), expected.join("\n"));
    }

    #[test]
    fn a_pipe_gets_every_check_in_its_order() {
        let expected = [
            "  ok   a: fine",
            "  skipped b: no process crashed",
            "  FAIL c: expected 1, but 2",
            "       headcount sim run s --seed 1",
            "  ok   d: fine",
            "       not counted: 1",
        ];
        assert_eq!(describe(&mixed(), &Terminal::PLAIN), expected.join("\n"));
    }

    #[test]
    fn a_terminal_gets_the_same_note_and_expected_failure_as_a_pipe() {
        for pass in [true, false] {
            let mut report = report(&[("a", pass, "text")]);
            report.expected_to_fail = Some("a known fault".to_owned());
            report.metrics.insert("excused_failures".to_owned(), 2.0);
            report.metrics.insert("running_members_failed".to_owned(), 1.0);

            let piped = describe(&report, &Terminal::PLAIN);
            let shown = describe(&report, &WIDE);
            let note = piped.lines().next().expect("a line");
            assert!(note.starts_with("  note: 1 running member was declared failed"), "{piped}");
            assert_eq!(shown.lines().position(|line| line == note), Some(usize::from(!pass)));
            assert_eq!(shown.lines().last(), piped.lines().last());
        }
    }
}
