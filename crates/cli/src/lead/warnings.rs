//! Finds the warnings in the standard error of a hook.
//!
//! `--check` and `--position` can each report three warnings of 300 bytes. `doctor`, `health` and
//! `leaders` show a warning on every member, until a run of the same hook ends without it. The text
//! after `; ` is shown as the next step. Elections ignore warnings.

use crate::api::groups::{WARNING_BYTES, WARNINGS_PER_HOOK, printable};

/// A line that begins with this is a warning.
pub(super) const PREFIX: &str = "headcount-warning:";

/// Takes a bounded amount of memory, however much the hook writes.
#[derive(Default)]
pub(super) struct Warnings {
    found: Vec<String>,
    /// The beginning of the line that has not ended yet.
    line: Vec<u8>,
}

impl Warnings {
    pub(super) fn read(&mut self, output: &[u8]) {
        for byte in output {
            if *byte == b'\n' {
                self.end_line();
            } else if self.line.len() <= PREFIX.len() + WARNING_BYTES {
                self.line.push(*byte);
            }
        }
    }

    pub(super) fn finish(&mut self) -> Vec<String> {
        self.end_line();
        self.found.clone()
    }

    fn end_line(&mut self) {
        if let Some(text) = self.line.strip_prefix(PREFIX.as_bytes()) {
            let text = printable(&String::from_utf8_lossy(text));
            if !text.is_empty() && self.found.len() < WARNINGS_PER_HOOK {
                self.found.push(text);
            }
        }
        self.line.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_may_arrive_in_pieces_and_are_bounded() {
        let mut warnings = Warnings::default();
        let long = "\u{20ac}".repeat(WARNING_BYTES);
        let output = format!("no {PREFIX} a\n{PREFIX}\n{PREFIX} b\r\n{PREFIX} {long}\n{PREFIX} c");
        output.as_bytes().chunks(7).for_each(|chunk| warnings.read(chunk));
        assert_eq!(warnings.finish(), ["b", &long[..WARNING_BYTES], "c"]);
        warnings.read(format!("{PREFIX} d\n").as_bytes());
        assert_eq!(warnings.finish().len(), WARNINGS_PER_HOOK);
    }
}
