//! The log of `headcount watch`, `subscribe` and `serve`, on the standard error.

use std::time::SystemTime;

use headcount::internal::text::escape_controls;

use crate::output;

pub(crate) fn say(text: &str) {
    let time = humantime::format_rfc3339_millis(SystemTime::now());
    output::note(&format!("{time} {}", escape_controls(text)));
}

/// A problem that is checked again and again, and logged only when it begins, changes or ends.
#[derive(Default)]
pub(crate) struct Condition(Option<String>);

impl Condition {
    pub(crate) fn report(&mut self, problem: String) {
        if self.0.as_ref() != Some(&problem) {
            say(self.0.insert(problem));
        }
    }

    /// Logs `text` if there was a problem.
    pub(crate) fn clear(&mut self, text: &str) {
        if self.0.take().is_some() {
            say(text);
        }
    }
}
