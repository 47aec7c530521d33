//! Checks that the versions that a process reports of a member never fall.

use std::collections::BTreeSet;

use headcount_state::{Life, MemberId};

use crate::checkers::{Finding, NodeId, Violations, text};
use crate::record::{EventKind, ObservedEvent};
use crate::util::pair_map::PairMap;

/// The largest version of each member that each process has reported.
#[derive(Debug, Default)]
pub(crate) struct Versions {
    largest: PairMap<(Life, u32)>,
    /// The processes that show another process under their own name, and that name.
    displaced: BTreeSet<(usize, MemberId)>,
    violations: Violations,
}

impl Versions {
    pub(crate) fn observe(&mut self, event: &ObservedEvent) {
        let (Some(subject), Some(life)) = (event.subject, event.life) else { return };
        // Terminal claims have no incarnation; they rank above all others. `Updated` reports those
        // of the observer.
        let terminal = matches!(event.kind, EventKind::Failed | EventKind::Left)
            || (event.kind == EventKind::Updated && !event.by_member && event.incarnation == 0);
        let reported = (life, if terminal { u32::MAX } else { event.incarnation });

        let mut entry = self.largest.of(event.process, subject);
        if event.kind == EventKind::Displaced {
            // The process gives up its own claim, which may have been the larger one.
            entry.set((life, event.incarnation));
            self.displaced.insert((event.process, subject));
        } else if entry
            .get()
            .is_some_and(|(shown, _)| shown.instance != life.instance && life < shown)
            && self.displaced.remove(&(event.process, subject))
        {
            // A displaced process that starts over shows its own claim again, which is below that
            // of the winner.
            entry.set((life, event.incarnation));
        }

        let largest = entry.get().unwrap_or((life, event.incarnation));
        if reported < largest {
            let ObservedEvent { at, observer, .. } = *event;
            self.violations.add(|| {
                let ((from, i), (to, j)) = (largest, reported);
                let (from, to) = (from.generation, to.generation);
                text!(
                    "at {at}, ",
                    NodeId(observer),
                    " went back from {from}/{i} to {to}/{j} of ",
                    subject
                )
            });
        }
        entry.set(largest.max((life, event.incarnation)));
    }

    pub(crate) fn finish(&self) -> Finding {
        self.violations.check(
            "versions_never_fall",
            "no node to go back to an older version of a member",
            "no node went back to an older version of a member",
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ground_truth::fixture::life;
    use crate::record::observed_event::fixture::event;

    fn passes(events: &[ObservedEvent]) -> bool {
        let mut checker = Versions::default();
        events.iter().for_each(|s| checker.observe(s));
        checker.finish().pass
    }

    fn reported(kind: EventKind, generation: u64, incarnation: u32) -> ObservedEvent {
        let base = event(1, 0, kind, 1);
        let life = base.life.map(|life| Life { generation, ..life });
        ObservedEvent { life, incarnation, ..base }
    }

    #[test]
    fn a_version_may_fall_only_when_a_displaced_process_reports_another_instance() {
        let (displaced, joined) =
            (reported(EventKind::Displaced, 200, 0), reported(EventKind::Joined, 200, 0));
        let same_process = reported(EventKind::Updated, 100, 0);
        let own = ObservedEvent { life: Some(life(0)), ..same_process };
        assert!(passes(&[displaced, own]));
        assert!(!passes(&[joined, own]));
        assert!(!passes(&[displaced, same_process]));
    }

    #[test]
    fn growing_versions_pass() {
        assert!(passes(&[
            reported(EventKind::Joined, 100, 0),
            reported(EventKind::Refuted, 100, 3),
            reported(EventKind::Failed, 100, 0),
            reported(EventKind::Recovered, 101, 0),
            reported(EventKind::Left, 101, 0),
        ]));
    }

    #[test]
    fn a_falling_incarnation_is_noticed() {
        assert!(!passes(&[
            reported(EventKind::Refuted, 100, 3),
            reported(EventKind::Suspected, 100, 2)
        ]));
    }

    #[test]
    fn a_falling_generation_is_noticed() {
        assert!(!passes(&[
            reported(EventKind::Recovered, 101, 0),
            reported(EventKind::Failed, 100, 5)
        ]));
        assert!(!passes(&[
            reported(EventKind::Joined, 101, 0),
            reported(EventKind::Updated, 100, 0)
        ]));
    }

    #[test]
    fn each_process_is_judged_by_its_own_reports() {
        let other = ObservedEvent { process: 5, ..reported(EventKind::Joined, 100, 0) };
        assert!(passes(&[reported(EventKind::Joined, 101, 0), other]));
    }
}
