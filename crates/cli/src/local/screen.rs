//! The output of the demo. On a terminal, lines scroll above a table that is redrawn in place.
//! Elsewhere, the output is plain lines with a table after each step.

use std::time::Duration;

use tokio::time::Instant;

use crate::failure::Failure;
use crate::output;
use crate::show::terminal::{Colour, Terminal, fitted};

/// Interval between two redraws of the table.
const REDRAW_EVERY: Duration = Duration::from_millis(100);

/// The output of the demo.
pub(crate) struct Screen {
    mode: Mode,
    drawn_lines: usize,
    drawn_at: Option<Instant>,
}

#[derive(PartialEq, Eq)]
enum Mode {
    Silent,
    Lines,
    Live,
}

impl Screen {
    /// Writes to the standard output, or nowhere if `silent`.
    pub(crate) fn new(silent: bool) -> Screen {
        let mode = match silent {
            true => Mode::Silent,
            false if Terminal::now().can_redraw() => Mode::Live,
            false => Mode::Lines,
        };
        Screen { mode, drawn_lines: 0, drawn_at: None }
    }

    /// Whether the table is redrawn in place, for somebody who watches it.
    pub(crate) fn is_live(&self) -> bool {
        self.mode == Mode::Live
    }

    /// Prints a line above the table.
    pub(crate) fn line(&mut self, text: &str) -> Result<(), Failure> {
        if self.mode == Mode::Silent {
            return Ok(());
        }
        let text = format!("{}{}\n", self.erase(), fitted(&paint(text)));
        self.drawn_at = None;
        output::raw(&text)
    }

    /// Redraws the table in place, on a terminal and at most once per [`REDRAW_EVERY`].
    pub(crate) fn redraw(&mut self, table: impl FnOnce() -> String) -> Result<(), Failure> {
        let due = self.drawn_at.is_none_or(|at| at.elapsed() >= REDRAW_EVERY);
        if self.mode != Mode::Live || !due {
            return Ok(());
        }
        let table = table();
        // Disables line wrap, so that each row of the table takes one line of the terminal.
        let text = format!("{}\x1b[?7l{table}\x1b[?7h\n", self.erase());
        self.drawn_lines = table.lines().count();
        self.drawn_at = Some(Instant::now());
        output::raw(&text)
    }

    /// Shows the table after a step: in place on a terminal, otherwise among the lines.
    pub(crate) fn end_step(&mut self, table: String) -> Result<(), Failure> {
        if self.is_live() {
            self.drawn_at = None;
            return self.redraw(|| table);
        }
        self.line(&format!("\n{table}\n"))
    }

    /// Ends the table in place: the next lines come below it.
    pub(crate) fn end(&mut self) -> Result<(), Failure> {
        match std::mem::take(&mut self.drawn_lines) {
            0 => Ok(()),
            _ => output::raw("\n"),
        }
    }

    /// The escape sequence that erases the last table.
    fn erase(&mut self) -> String {
        match std::mem::take(&mut self.drawn_lines) {
            0 => String::new(),
            lines => format!("\x1b[{lines}A\x1b[J"),
        }
    }
}

/// Colours the statuses in a line, if the standard output shows colours.
pub(crate) fn paint(line: &str) -> String {
    let terminal = Terminal::now();
    let colours = [("suspect", Colour::Yellow), ("failed", Colour::Red), ("left", Colour::Grey)];
    colours.into_iter().fold(line.to_owned(), |line, (status, colour)| {
        line.replace(status, &terminal.paint(status, Some(colour)))
    })
}
