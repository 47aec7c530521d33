//! Notes shared maps that differ only in their lifetime. A writer has probably omitted it.

use std::time::Duration;

use tokio::time::Instant;

use crate::diagnosis::{ProblemReporter, notes};
use crate::store::Store;

/// A check goes through all maps, so it does not follow every write.
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Namesakes {
    reporter: ProblemReporter,
    /// The store's last change at the last check, and the time of that check.
    checked: Option<(u64, Instant)>,
}

impl Namesakes {
    pub(super) fn new(reporter: ProblemReporter) -> Namesakes {
        Namesakes { reporter, checked: None }
    }

    /// Returns whether a change is still unchecked.
    pub(super) fn check(&mut self, store: &Store) -> bool {
        let store = store.lock();
        let change = store.last_change();
        match self.checked {
            Some((checked, _)) if checked == change => return false,
            Some((_, at)) if at.elapsed() < INTERVAL => return true,
            _ => self.checked = Some((change, Instant::now())),
        }

        // The maps are sorted by name.
        let has_namesakes =
            store.maps().zip(store.maps().skip(1)).any(|(map, next)| map.name == next.name);
        drop(store);
        self.reporter.set(has_namesakes.then(notes::namesake_maps));
        false
    }
}
