//! Collects the checks that had nothing to judge, so that no command shows them as passed.

use std::collections::BTreeMap;

use headcount_sim::Check;
use serde::Serialize;

use crate::output;
use crate::show::format::plural;

/// The skipped checks of a scenario's runs, by name.
#[derive(Default, Serialize)]
pub(super) struct SkippedChecks(BTreeMap<String, Skipped>);

#[derive(Default, Serialize)]
struct Skipped {
    runs: u64,
    /// The reason in one of these runs.
    reason: String,
}

impl SkippedChecks {
    pub(super) fn of<'a>(checks: impl IntoIterator<Item = &'a Check>) -> SkippedChecks {
        let mut skipped = SkippedChecks::default();
        skipped.add(checks);
        skipped
    }

    pub(super) fn add<'a>(&mut self, checks: impl IntoIterator<Item = &'a Check>) {
        for check in checks.into_iter().filter(|check| check.is_skipped()) {
            let skipped = self.0.entry(check.name.clone()).or_default();
            // Parallel runs end in any order, which must not change the output.
            if skipped.runs == 0 || check.detail < skipped.reason {
                skipped.reason.clone_from(&check.detail);
            }
            skipped.runs += 1;
        }
    }

    /// One sentence for each check.
    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(name, Skipped { runs, reason })| {
            format!("{name} is skipped in {}: {reason}", plural(*runs, "run"))
        })
    }

    /// The names, each with its number of runs. Empty if no check is skipped.
    pub(super) fn summary(&self) -> String {
        let items = self.0.iter().map(|(name, skipped)| format!("{name} ({})", skipped.runs));
        items.collect::<Vec<_>>().join(", ")
    }

    /// Warns of the checks that faults have switched off. Other checks are skipped because their
    /// subject never occurred.
    pub(super) fn warn(&self, scenario: &str) {
        for line in self.lines().filter(|line| line.contains("faults left nothing to check")) {
            output::note(&format!("warning: {scenario}: {line}"));
        }
    }
}
