//! Finds the notes about shared maps.

use std::time::Duration;

use tokio::time::Instant;

use crate::diagnosis::{ProblemReporter, ReportedProblems, notes};
use crate::store::Store;

/// A check goes through all maps, so it does not follow every write.
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct MapNotes {
    of_namesakes: ProblemReporter,
    /// `None` unless this is an agent whose operator has not chosen whether it saves maps.
    of_unsaved: Option<ProblemReporter>,
    /// The store's last change at the last check, and the time of that check.
    checked: Option<(u64, Instant)>,
}

impl MapNotes {
    pub(super) fn new(problems: &ReportedProblems, notes_unsaved: bool) -> MapNotes {
        let of_unsaved = notes_unsaved.then(|| problems.reporter());
        MapNotes { of_namesakes: problems.reporter(), of_unsaved, checked: None }
    }

    /// Returns whether a change is still unchecked.
    pub(super) fn check(&mut self, store: &Store) -> bool {
        let (shared, store) = (&store.replica.shared, store.replica.lock());
        let change = store.last_change();
        match self.checked {
            Some((checked, _)) if checked == change => return false,
            Some((_, at)) if at.elapsed() < INTERVAL => return true,
            _ => self.checked = Some((change, Instant::now())),
        }

        // The maps are sorted by name.
        let has_namesakes =
            store.maps().zip(store.maps().skip(1)).any(|(map, next)| map.name == next.name);
        let has_lasting_map = store.maps().any(|map| map.lifetime_s == 0);
        let own = store.owner().member;
        drop(store);
        self.of_namesakes.set(has_namesakes.then(notes::namesake_maps));
        if let Some(reporter) = &self.of_unsaved {
            // A cluster on one machine is usually a trial.
            let is_reachable =
                shared.directory.get(&own).is_some_and(|it| !it.address().ip().is_loopback());
            reporter.set((has_lasting_map && is_reachable).then(notes::unsaved_maps));
        }
        false
    }
}
