//! Where the output goes: how wide it is, and whether it shows colours.

use std::io::{self, IsTerminal};
use std::os::fd::AsFd;

use rustix::termios::tcgetwinsize;
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use crate::failure::Failure;
use crate::output;
use crate::show::command::in_backticks;

/// Width of tables that go to a file or to another program.
const DEFAULT_WIDTH: usize = 80;

/// Narrower terminals get lines of this width, because a table cannot be narrower.
const WIDTH_MIN: usize = 20;

/// The colours of text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Colour {
    Red = 31,
    Green = 32,
    Yellow = 33,
    Grey = 90,
}

/// Properties of the standard output.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Terminal {
    /// Number of columns.
    pub(crate) width: usize,
    /// Number of lines. `None` if it is no terminal.
    pub(crate) height: Option<usize>,
    pub(crate) colour: bool,
}

impl Terminal {
    /// No terminal: plain text for files and programs.
    pub(crate) const PLAIN: Terminal =
        Terminal { width: DEFAULT_WIDTH, height: None, colour: false };

    /// The standard output, as it is now.
    pub(crate) fn now() -> Terminal {
        Terminal::of(&io::stdout())
    }

    /// An output stream, as it is now.
    pub(crate) fn of(stream: &(impl AsFd + IsTerminal)) -> Terminal {
        if !stream.is_terminal() {
            return Terminal::PLAIN;
        }
        // A serial console does not know its size and reports 0.
        let size = tcgetwinsize(stream).ok().filter(|size| size.ws_col > 0 && size.ws_row > 0);
        let (width, height) = size.map_or((DEFAULT_WIDTH, 24), |size| {
            (usize::from(size.ws_col), usize::from(size.ws_row))
        });
        Terminal {
            width: width.max(WIDTH_MIN),
            height: Some(height),
            colour: std::env::var("NO_COLOR").unwrap_or_default().is_empty() && !is_dumb(),
        }
    }

    /// Whether this is a terminal that understands cursor codes.
    pub(crate) fn can_redraw(&self) -> bool {
        self.height.is_some() && !is_dumb()
    }

    /// Colours a text, if the terminal shows colours.
    pub(crate) fn paint(&self, text: &str, colour: Option<Colour>) -> String {
        match colour {
            Some(colour) if self.colour && !text.is_empty() => {
                format!("\x1b[{}m{text}\x1b[0m", colour as u8)
            }
            _ => text.to_owned(),
        }
    }

    /// Breaks a text into lines between words. All lines after the first begin with `indent`
    /// spaces. Files and programs get one line, so that they can search for a phrase. A command in
    /// backticks stays in one line, even if that is too long: only the terminal can continue a line
    /// so that it is pasted whole.
    pub(crate) fn wrap(&self, text: &str, indent: usize) -> String {
        if self.height.is_none() {
            return text.to_owned();
        }
        let lines = text.lines().map(|line| self.wrap_line(line, indent));
        lines.collect::<Vec<_>>().join("\n")
    }

    fn wrap_line(&self, text: &str, indent: usize) -> String {
        let mut lines = String::new();
        let mut used = 0;
        let commands = in_backticks(text);
        let mut start = 0;
        let spaces = text
            .match_indices(' ')
            .map(|(at, _)| at)
            .filter(|at| !commands.iter().any(|command| command.contains(at)));

        for (number, end) in spaces.chain([text.len()]).enumerate() {
            let word = &text[start..end];
            let has_command = commands.iter().any(|command| (start..end).contains(&command.start));
            start = end + 1;
            if number > 0 && used + 1 + columns(word) > self.width {
                lines += &format!("\n{}", " ".repeat(indent));
                used = indent;
            } else if number > 0 {
                lines.push(' ');
                used += 1;
            }

            // A longer word continues in the next line.
            for (char, width) in with_widths(word) {
                if used + width > self.width && !has_command {
                    lines.push('\n');
                    used = 0;
                }
                lines.push(char);
                used += width;
            }
        }
        lines
    }
}

/// Whether the terminal understands no escape codes.
fn is_dumb() -> bool {
    std::env::var_os("TERM").is_some_and(|name| name == "dumb")
}

/// Each character with the number of columns that it takes. Those of a colour code take none.
fn with_widths(text: &str) -> impl Iterator<Item = (char, usize)> {
    text.chars().scan(false, |in_code, char| {
        let is_hidden = *in_code || char == '\x1b';
        *in_code = is_hidden && !char.is_ascii_alphabetic();
        Some((char, if is_hidden { 0 } else { char.width().unwrap_or(0) }))
    })
}

/// The number of columns of a line that may have colours.
pub(crate) fn columns(line: &str) -> usize {
    with_widths(line).map(|(_, width)| width).sum()
}

/// [Reflows](Terminal::reflow) a text for the standard output.
pub(crate) fn fitted(text: &str) -> String {
    Terminal::now().reflow(text, 2)
}

/// Prints a [reflowed](Terminal::reflow) text to the standard error.
pub(crate) fn remark(text: &str) {
    output::note(&Terminal::of(&io::stderr()).reflow(text, 2));
}

/// Prints sentences to the standard output.
///
/// # Errors
/// The output cannot be written, as on a full disk.
pub(crate) fn say(text: &str) -> Result<(), Failure> {
    output::line(&Terminal::now().wrap(text, 2))
}

/// Shortens a text to a number of columns. An ellipsis shows that something is missing.
pub(crate) fn cut(text: &str, columns: usize) -> String {
    if text.width() <= columns {
        return text.to_owned();
    }
    let mut used = 1;
    let fits = |char: &char| {
        used += char.width().unwrap_or(0);
        used <= columns
    };
    text.chars().take_while(fits).chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NARROW: Terminal = Terminal { width: 20, height: Some(24), colour: true };

    #[test]
    fn text_breaks_between_words() {
        let text = NARROW.wrap("  one two three four five six", 4);
        assert_eq!(text, "  one two three four\n    five six");
        assert_eq!(NARROW.wrap("one\ntwo three four five", 2), "one\ntwo three four five");
        let long = NARROW.wrap("see 0123456789012345678901234567", 2);
        assert_eq!(long, "see\n  012345678901234567\n8901234567");
        assert_eq!(Terminal::PLAIN.wrap(&"word ".repeat(40), 2), "word ".repeat(40));
    }

    #[test]
    fn cut_text_ends_with_an_ellipsis() {
        assert_eq!(
            [cut("member", 6), cut("member", 4), cut("日本語", 4)],
            ["member", "mem…", "日…"]
        );
    }

    #[test]
    fn only_terminals_with_colours_get_them() {
        assert_eq!(NARROW.paint("up", Some(Colour::Green)), "\x1b[32mup\x1b[0m");
        assert_eq!(Terminal::PLAIN.paint("up", Some(Colour::Green)), "up");
    }
}
