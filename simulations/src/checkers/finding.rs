//! The result of a check, before nodes and members get their names.

use crate::checkers::Text;
use crate::record::Names;
use crate::report::Check;

/// What a checker has found. The report turns it into a [`Check`].
#[derive(Clone, Debug)]
pub(crate) struct Finding {
    pub(crate) name: String,
    pub(crate) pass: bool,
    pub(crate) skipped: bool,
    /// A failed check says what was expected and what happened. A passed check has one line, and
    /// further lines only for reservations: a terminal shows those, but not the first line.
    pub(crate) detail: Text,
}

impl Finding {
    pub(crate) fn new(name: &str, pass: bool, detail: impl Into<Text>) -> Finding {
        Finding { name: name.to_owned(), pass, skipped: false, detail: detail.into() }
    }

    /// A check that had nothing to measure.
    pub(crate) fn skipped(name: &str, why: &str) -> Finding {
        Finding { skipped: true, ..Finding::new(name, true, why.to_owned()) }
    }

    /// Marks a check as skipped if it passed only because it had nothing to measure.
    pub(crate) fn skipped_if(self, measured_nothing: bool, why: &str) -> Finding {
        if self.pass && measured_nothing { Finding::skipped(&self.name, why) } else { self }
    }

    /// Only a failed check gets names, so only a failure calls `names`.
    pub(crate) fn into_check(self, names: impl FnOnce() -> Names) -> Check {
        let detail = if self.pass { self.detail.unnamed() } else { self.detail.named(&names()) };
        Check { name: self.name, pass: self.pass, skipped: self.skipped, detail }
    }
}
