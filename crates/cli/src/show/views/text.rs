//! The views as text. What is wrong is never cut off.

use std::collections::{BTreeMap, BTreeSet};

use unicode_width::UnicodeWidthStr;

use crate::assessment::{Convergence, Evidence, Row, Sighting, State, Views, sorted};
use crate::show::format::plural;
use crate::show::names::ranges;
use crate::show::table::{Cell, fit_cells};
use crate::show::terminal::{Colour, Terminal};

/// At most this many views get a row.
const ROWS_MAX: usize = 12;

/// Names in the summary take about this many columns. The table has all of them.
const SUMMARY_NAMES_WIDTH: usize = 48;

/// What a row says about a member, ordered by urgency.
type Status = (State, String);

impl Views {
    /// The summary, the table, and the nodes without a view.
    pub(crate) fn text(&self, terminal: &Terminal) -> String {
        let evidence = self.evidence();
        let rows = self.rows();
        let (shown, hidden) = rows.split_at(rows.len().min(ROWS_MAX));
        let summary = terminal.wrap(&self.summary(evidence), 2);
        let mut lines = vec![terminal.paint(&summary, Some(Convergence::of(evidence).colour()))];
        if !shown.is_empty() {
            lines.push(self.matrix(shown, terminal).unwrap_or_else(|| self.list(shown, terminal)));
        }
        if !hidden.is_empty() {
            let nodes = hidden.iter().map(|row| row.observers.len() as u64).sum();
            let views = plural(hidden.len() as u64, "more view");
            lines.push(terminal.wrap(&format!("and {views} of {}", plural(nodes, "node")), 2));
        }
        let mut silent: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        self.silent()
            .iter()
            .for_each(|(name, reason)| silent.entry(reason).or_default().push(name));
        for (reason, names) in silent {
            lines.push(terminal.wrap(&format!("{reason}: {}", ranges(names, usize::MAX)), 2));
        }
        lines.join("\n")
    }

    /// The cut links, a line for each member that others do not reach.
    pub(crate) fn cut_links(&self) -> Vec<String> {
        let line = |(name, reporters): (&String, &BTreeSet<String>)| {
            let reporters = ranges(reporters.iter().map(String::as_str), SUMMARY_NAMES_WIDTH);
            format!("{name} is not reached from {reporters}")
        };
        let more = self.unreachable_from().len().saturating_sub(ROWS_MAX);
        let more = (more > 0)
            .then(|| format!("and {} with cut links", plural(more as u64, "more member")));
        self.unreachable_from().iter().take(ROWS_MAX).map(line).chain(more).collect()
    }

    /// The convergence in one line, with its reason.
    pub(crate) fn summary(&self, evidence: Evidence) -> String {
        let nodes = plural(self.observers().count() as u64, "node");
        let convergence = Convergence::of(evidence);
        let names = |names: Vec<&str>| ranges(names, SUMMARY_NAMES_WIDTH);
        let reason = match convergence {
            Convergence::Partitioned(_) => return format!("{nodes}: {convergence}"),
            Convergence::Unknown if evidence.views == 0 => {
                return format!("{convergence}: no node has a view");
            }
            Convergence::Unknown => {
                // Of a sample, most members were not asked.
                let (silent, unasked): (Vec<_>, Vec<_>) =
                    self.unheard().into_iter().partition(|name| self.silent().contains_key(*name));
                format!(
                    ", no view from {}",
                    names(if silent.is_empty() { unasked } else { silent })
                )
            }
            Convergence::Converging if evidence.views == 1 => match self.listed_as_gone() {
                running if running.is_empty() => ", the network was cut".to_owned(),
                running => format!(", running but not listed as up: {}", names(running)),
            },
            Convergence::Converged if self.may_be_one_side() => {
                " on this side of a possible partition".to_owned()
            }
            Convergence::Converged => self.caveat().to_owned(),
            Convergence::Converging => String::new(),
        };
        format!("{} among {nodes}: {convergence}{reason}", plural(evidence.views as u64, "view"))
    }

    /// One column for each set of members about which every row says the same. `None` if that is
    /// too wide.
    fn matrix(&self, rows: &[Row<'_>], terminal: &Terminal) -> Option<String> {
        let mut columns: Vec<(Vec<&str>, Vec<Status>)> = Vec::new();
        for name in sorted(self.member_names()) {
            let statuses: Vec<Status> = rows.iter().map(|row| self.status(row, name)).collect();
            match columns.iter().position(|(_, known)| *known == statuses) {
                Some(column) => columns[column].0.push(name),
                None if columns.len() > terminal.width / "down".len() => return None,
                None => columns.push((vec![name], statuses)),
            }
        }

        let worst = |statuses: &[Status]| statuses.iter().map(|(state, _)| *state).min();
        columns.sort_by_key(|(_, statuses)| worst(statuses));
        if rows.len() > 1 {
            // In the order of the rows, so that the diagonal shows how each side sees itself.
            columns.sort_by_cached_key(|(names, _)| {
                let is_own =
                    |row: &Row<'_>| row.observers.first().is_some_and(|it| names.contains(it));
                rows.iter().position(is_own).unwrap_or(rows.len())
            });
        }

        let names_width = terminal.width / (columns.len() + 1).min(5);
        let label = |names: &[&str], width| ranges(names.iter().copied(), width);
        let mut table = vec![vec![Cell::from("seen by")]];
        table.extend(rows.iter().map(|row| vec![label(&row.observers, names_width).into()]));
        for (names, statuses) in columns {
            let width =
                if worst(&statuses).is_some_and(is_wrong) { usize::MAX } else { names_width };
            let cells = statuses.into_iter().map(|(state, text)| state.cell(text));
            let column = [label(&names, width).into()].into_iter().chain(cells);
            table.iter_mut().zip(column).for_each(|(row, cell)| row.push(cell));
        }

        let whole = fit_cells(&table, &Terminal { width: usize::MAX, ..Terminal::PLAIN });
        // A name that is cut short may look like another one.
        let fits = |line: &str| line.width() <= terminal.width && !line.contains('…');
        whole.lines().all(fits).then(|| fit_cells(&table, terminal))
    }

    /// The first view in words, and each other view by its differences from the first.
    fn list(&self, rows: &[Row<'_>], terminal: &Terminal) -> String {
        let mut lines = Vec::new();
        let mut first = Vec::new();
        for row in rows {
            let all: Vec<Status> = self.member_names().map(|name| self.status(row, name)).collect();
            let mut by_status: BTreeMap<&Status, Vec<&str>> = BTreeMap::new();
            for (number, (name, status)) in self.member_names().zip(&all).enumerate() {
                if first.get(number) != Some(status) {
                    by_status.entry(status).or_default().push(name);
                }
            }
            let end = if first.is_empty() { ":" } else { ", unlike the first view:" };
            let width = terminal.width.saturating_sub("seen by :".len());
            let observers = ranges(row.observers.iter().copied(), width);
            lines.push(terminal.wrap(&format!("seen by {observers}{end}"), 4));
            for ((state, text), names) in by_status {
                let rest = terminal.width.saturating_sub(text.width() + "  : ".len());
                let names = ranges(names, if is_wrong(*state) { usize::MAX } else { rest });
                let line = terminal.wrap(&format!("  {text}: {names}"), 4);
                lines.push(terminal.paint(&line, state.colour().filter(|it| *it != Colour::Green)));
            }
            if first.is_empty() {
                first = all;
            }
        }
        lines.join("\n")
    }

    /// The status, the serving state unless it is the usual one, and the tags about which views
    /// differ.
    fn status(&self, row: &Row<'_>, name: &str) -> Status {
        match self.sighting(row, name) {
            Sighting::Unknown => (State::Left, "unknown".to_owned()),
            Sighting::Unreachable => (State::Impaired, "unreachable".to_owned()),
            Sighting::Listed { state, is_partially_reachable, unusual_serving, disputed_tags } => {
                let mut words = vec![state.word().to_owned()];
                words.extend(is_partially_reachable.then(|| "partially reachable".to_owned()));
                words.extend(unusual_serving.map(|serving| serving.replace('_', " ")));
                words.extend(disputed_tags.into_iter().map(|(key, value)| {
                    value.map_or(format!("no {key}"), |value| format!("{key}={value}"))
                }));
                (state, headcount::internal::text::escape_controls(&words.join(", ")))
            }
        }
    }
}

fn is_wrong(state: State) -> bool {
    state < State::Up
}
