//! The result of the demo.
//!
//! With both `--json` and `--keep`, the `export` line goes to the standard error.

use std::fmt::Write;
use std::time::Duration;

use serde::Serialize;

use headcount::view::View;

use crate::assessment::{Seen, Views};

/// The document that `headcount local --json` prints. Fields of steps that were not chosen or did
/// not finish are null.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Outcome {
    /// Number of nodes that started.
    pub(crate) nodes: usize,
    /// The protocol period, in milliseconds.
    pub(crate) period_ms: u64,
    /// Failure detector.
    pub(crate) detector: &'static str,
    /// What the nodes gossip.
    pub(crate) gossip: &'static str,
    /// Number of peers in a gossip round.
    pub(crate) fanout: usize,
    /// How differing member tables are made equal.
    pub(crate) exchange: &'static str,
    /// Whether all nodes joined, all nodes observed every later step, and all views were equal at
    /// the end.
    pub(crate) converged: bool,
    /// Time from the start of the last node until all views were equal.
    pub(crate) converged_ms: Option<u64>,
    /// Name of the killed node.
    pub(crate) killed: Option<String>,
    /// Time from the kill until the first node suspected it.
    pub(crate) first_suspect_ms: Option<u64>,
    /// Time from the kill until the first node saw it as failed.
    pub(crate) first_failed_ms: Option<u64>,
    /// Time from the kill until all other nodes saw it as failed.
    pub(crate) all_failed_ms: Option<u64>,
    /// Whether fast crash detection found the kill. Otherwise the failure detector found it by
    /// unanswered pings.
    pub(crate) fast_crash_detection: Option<bool>,
    /// Time from the restart until all views were equal and contained the node.
    pub(crate) returned_ms: Option<u64>,
    /// Name of the node that left.
    pub(crate) left: Option<String>,
    /// Number of peers that acknowledged the leave.
    pub(crate) left_acknowledged: Option<usize>,
    /// Time from the leave until all other nodes saw it as left.
    pub(crate) all_left_ms: Option<u64>,
    /// Number of times a node declared a running member failed. Anything but 0 is an error.
    pub(crate) false_failures: usize,
    /// The view of every running node at the end.
    pub(crate) views: Vec<View>,
}

/// A duration in whole milliseconds.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Outcome {
    /// The outcome in a few lines.
    pub(crate) fn summary(&self) -> String {
        let mut text = "summary\n".to_owned();
        let seconds = |ms: Option<u64>| match ms {
            Some(ms) => format!("{}.{:03} s", ms / 1_000, ms % 1_000),
            None => "never".to_owned(),
        };
        let mut add = |title: &str, result: String| {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "  {title:<16}{result}");
        };

        add("converged", format!("{} after the last node started", seconds(self.converged_ms)));
        if let Some(name) = &self.killed {
            // If its port refuses connections, it may be declared failed at once.
            let is_before_failure =
                |ms: &_| self.first_failed_ms.is_some_and(|failed| *ms < failed);
            let suspected = self.first_suspect_ms.filter(is_before_failure);
            let suspected = suspected.map(|ms| seconds(Some(ms)));
            let suspected =
                suspected.map_or_else(String::new, |at| format!("suspected after {at}, "));
            let failed = seconds(self.first_failed_ms);
            let all = seconds(self.all_failed_ms);
            add(
                "killed",
                format!("{name}: {suspected}failed after {failed}, known to all nodes after {all}"),
            );
        }

        if let Some(is_fast) = self.fast_crash_detection {
            let how = match is_fast {
                true => "its closed ports (fast crash detection); a silent host takes 5 periods",
                false => "unanswered pings, without fast crash detection",
            };
            add("detected by", how.to_owned());
        }

        if let Some(ms) = self.returned_ms {
            add("returned", format!("in all views {} after the restart", seconds(Some(ms))));
        }
        if let Some(name) = &self.left {
            let all = seconds(self.all_left_ms);
            let acks = self.left_acknowledged.unwrap_or(0);
            add(
                "left",
                format!("{name}: {acks} peers acknowledged, known to all nodes after {all}"),
            );
        }

        add("false failures", self.false_failures.to_string());
        let equal = self.views.windows(2).all(|pair| pair[0].view_id == pair[1].view_id);
        match self.views.first() {
            Some(view) if equal => {
                let View { view_id, live, .. } = view;
                add("views", format!("all {} are {view_id}, {live} live", self.views.len()));
            }
            _ => {
                let mut views = Views::default();
                self.views
                    .iter()
                    .for_each(|it| views.add(&it.node, it.members.iter().map(Seen::from)));
                add("views", views.summary(views.evidence()));
            }
        }
        text
    }
}
