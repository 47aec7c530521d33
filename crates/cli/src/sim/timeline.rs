//! Lays out the timeline of `headcount sim run`: each fault, and what followed.
//!
//! If the timeline is too long, suspicions and unreachable members are left out first, and then the
//! latest lines. A note counts them, and gives the `replay` command that prints their events.

use headcount::member::Time;
use headcount_sim::{Simulation, TimelineLine};
use serde::Serialize;
use serde_json::Value;

use crate::show::format::plural;
use crate::show::names::ranges;
use crate::show::terminal::Terminal;

/// The most lines of a timeline, including those that a terminal wraps.
const LINES_MAX: usize = 25;

/// Columns for a list of names.
const NAMES_WIDTH: usize = 40;

/// Columns of the time before a fault.
const TIME_WIDTH: usize = 8;

/// The column in which a reaction begins.
const INDENT: usize = TIME_WIDTH + 4;

/// The timeline of a run. As JSON it is a list of items, of which none is left out.
#[derive(Serialize)]
#[serde(transparent)]
pub(super) struct Timeline {
    items: Value,
    #[serde(skip)]
    lines: Vec<TimelineLine>,
}

impl Timeline {
    /// The timeline so far. It is empty unless the simulation collects one.
    pub(super) fn of(simulation: &Simulation) -> Timeline {
        let (lines, items) =
            simulation.timeline(|labels| ranges(labels.iter().copied(), NAMES_WIDTH));
        Timeline { items: serde_json::to_value(items).unwrap_or_default(), lines }
    }

    /// A few lines for people. `replay` is the command that prints all events of the run.
    pub(super) fn text(&self, replay: &str, terminal: &Terminal) -> String {
        let laid_out = |line: &TimelineLine| {
            let text = match &line.time {
                Some(time) => format!("{time:>TIME_WIDTH$}  {}", line.text),
                None => format!("{:INDENT$}{}", "", line.text),
            };
            TimelineLine { text: terminal.wrap(&text, INDENT + 2), ..line.clone() }
        };
        let note = |count: usize, from: Time| {
            let count = plural(count as u64, "line");
            let command = format!("{replay} --from {}s", from.since(Time::ZERO).as_secs());
            terminal.reflow(&format!("  {count} left out; to see all events: {command}"), 2)
        };

        let mut lines: Vec<TimelineLine> = self.lines.iter().map(laid_out).collect();
        let end = lines.pop().map(|line| line.text).unwrap_or_default();
        let mut texts = shortened(lines, LINES_MAX.saturating_sub(end.lines().count()), note);
        texts.push(end);
        texts.join("\n")
    }
}

/// Fits the lines into `room` rows. Details go first, and then the latest lines. `note` gets the
/// number of lines that are left out, and the time of the earliest.
fn shortened(
    lines: Vec<TimelineLine>,
    room: usize,
    note: impl Fn(usize, Time) -> String,
) -> Vec<String> {
    let rows = |line: &TimelineLine| line.text.lines().count();
    let mut used: usize = lines.iter().map(rows).sum();
    if used <= room {
        return lines.into_iter().map(|line| line.text).collect();
    }

    let longest_note = note(lines.len(), lines.last().map_or(Time::ZERO, |line| line.at));
    let room = room.saturating_sub(longest_note.lines().count());
    let mut order: Vec<usize> = (0..lines.len()).rev().collect();
    order.sort_by_key(|index| !lines[*index].is_detail);
    let mut is_kept = vec![true; lines.len()];
    for index in order {
        if used <= room {
            break;
        }
        used -= rows(&lines[index]);
        is_kept[index] = false;
    }

    let (kept, left_out): (Vec<_>, Vec<_>) =
        lines.into_iter().zip(is_kept).partition(|(_, is_kept)| *is_kept);
    let from = left_out.first().map_or(Time::ZERO, |(line, _)| line.at);
    kept.into_iter().map(|(line, _)| line.text).chain([note(left_out.len(), from)]).collect()
}
