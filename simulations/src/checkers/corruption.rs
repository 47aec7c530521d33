//! Checks that engines refuse every corrupt datagram.

use headcount_state::{Summary, Time};
use headcount_swim::Engine;

use crate::checkers::{Finding, Metrics, NodeId, Violations, text};

/// A node's table summary, and its count of refused frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TableState {
    summary: Summary,
    /// Malformed and foreign frames. A flipped bit in the cluster id makes a frame foreign.
    refused: u64,
}

impl TableState {
    pub(crate) fn of(engine: &Engine) -> TableState {
        let stats = engine.stats();
        let refused = stats.malformed_rejected + stats.foreign_rejected;
        TableState { summary: engine.table().summary(), refused }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Corruption {
    received: u64,
    violations: Violations,
}

impl Corruption {
    /// Adds a corrupt datagram, with the node's state before and after it.
    pub(crate) fn received(
        &mut self,
        at: Time,
        node: usize,
        before: TableState,
        after: TableState,
    ) {
        self.received += 1;
        if after.refused != before.refused + 1 {
            self.violations
                .add(|| text!("at {at}, ", NodeId(node), " did not refuse a corrupt datagram"));
        } else if after.summary != before.summary {
            self.violations
                .add(|| format!("at {at}, a corrupt datagram changed what {node} holds"));
        }
    }

    pub(crate) fn finish(&self, metrics: &mut Metrics) -> Option<Finding> {
        metrics.insert("corrupt_datagrams_received".to_owned(), self.received as f64);
        let fine = format!("{} corrupt datagrams, all refused", self.received);
        let expected = "every corrupt datagram to be refused";
        (self.received > 0).then(|| self.violations.check("corruption_refused", expected, &fine))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ground_truth::fixture::at;

    fn check(refused: u64, view_id: u64) -> Option<bool> {
        let state = |refused, view_id| {
            let summary = Summary { view_id, ..Summary::default() };
            TableState { summary, refused }
        };
        let mut checker = Corruption::default();
        checker.received(at(1), 0, state(3, 7), state(refused, view_id));
        checker.finish(&mut Metrics::new()).map(|check| check.pass)
    }

    #[test]
    fn a_refused_datagram_passes() {
        assert_eq!(check(4, 7), Some(true));
        assert!(Corruption::default().finish(&mut Metrics::new()).is_none());
    }

    #[test]
    fn an_accepted_corrupt_datagram_is_noticed() {
        assert_eq!(check(3, 7), Some(false));
    }

    #[test]
    fn a_corrupt_datagram_that_changes_a_table_is_noticed() {
        assert_eq!(check(4, 8), Some(false));
    }
}
