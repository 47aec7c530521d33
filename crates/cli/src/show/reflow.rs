//! Fits text that is already laid out, such as help and reports, to a terminal.

use crate::show::command::unquoted;
use crate::show::terminal::{Terminal, columns};

/// How a suggested command begins.
const PROGRAMS: [&str; 2] = ["headcount ", "cargo run "];

impl Terminal {
    /// Breaks the lines that are too long. A line with columns continues under its last column, a
    /// command continues after a backslash, and any other line is indented by at least `indent`.
    /// Files and programs get the text as it is.
    pub(crate) fn reflow(&self, text: &str, indent: usize) -> String {
        if self.height.is_none() {
            return text.to_owned();
        }
        text.split('\n').map(|line| self.reflow_line(line, indent)).collect::<Vec<_>>().join("\n")
    }

    fn reflow_line(&self, line: &str, indent: usize) -> String {
        if columns(line) <= self.width {
            return line.to_owned();
        }
        let is_command = |text: &str| {
            PROGRAMS.iter().any(|it| text.starts_with(it)) && unquoted(text, "  ").next().is_none()
        };
        let margin = line.len() - line.trim_start().len();
        if is_command(line.trim_start()) {
            return self.break_command(line, margin + 2);
        }
        let mut labelled =
            line.match_indices(": ").map(|(at, colon)| (&line[..at], &line[at + colon.len()..]));
        if let Some((label, command)) = labelled.find(|(_, it)| is_command(it)) {
            return self.reflow(&format!("{label}:\n{:margin$}  {command}", ""), indent);
        }
        let gaps = line.rmatch_indices("  ").map(|(at, gap)| at + gap.len());
        let mut starts = gaps
            .filter(|at| *at > margin && !line[*at..].starts_with(' '))
            .map(|at| columns(&line[..at]));
        let indent_max = self.width * 3 / 5;
        let column = starts.find(|start| *start <= indent_max);
        self.wrap(line, column.unwrap_or(margin.max(indent).min(indent_max)))
    }

    /// Breaks only before flags, so that a shell reads the same command. A longer part is left to
    /// the terminal.
    fn break_command(&self, command: &str, indent: usize) -> String {
        let mut text = String::new();
        let mut start = 0;
        for end in unquoted(command, " --").chain([command.len()]) {
            let part = &command[start..end];
            let last_line = text.rsplit('\n').next().unwrap_or_default();
            if start == 0 || columns(&format!("{last_line}{part} \\")) <= self.width {
                text += part;
            } else {
                text += &format!(" \\\n{:indent$}{}", "", part.trim_start());
            }
            start = end;
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_and_commands_survive_and_colours_take_no_room() {
        let narrow = Terminal { width: 24, height: Some(24), colour: true };
        for (text, expected) in [
            (
                "  \x1b[1mkey\x1b[0m   one two three 45 six\n",
                "  \x1b[1mkey\x1b[0m   one two three 45\n        six\n",
            ),
            ("    one two three four five", "    one two three four\n    five"),
            (
                "try: headcount x --a 1 --b 'long text --c'",
                "try:\n  headcount x --a 1 \\\n    --b 'long text --c'",
            ),
        ] {
            assert_eq!(narrow.reflow(text, 2), expected);
            assert_eq!(Terminal { height: None, ..narrow }.reflow(text, 2), text);
        }
    }
}
