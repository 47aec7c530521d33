//! Copies all shared maps with their timestamps, and writes batches of entries.

use headcount_store::{Error, MapCopy, SharedEntry};

use crate::store::Store;

impl Store {
    /// The entries of all shared maps. Each map is copied as it is at one moment. Locks the store
    /// only for short steps, and awaits `turn` before each.
    pub(crate) async fn copy_maps<F: Future<Output = ()>>(
        &self,
        turn: impl Fn() -> F,
    ) -> Box<dyn Iterator<Item = SharedEntry> + Send> {
        turn().await;
        let maps = Vec::from_iter(self.replica.lock().maps().cloned());
        let mut copies = Vec::new();
        for map in maps {
            let mut copy = MapCopy::whole_entries(&self.replica.lock(), map);
            loop {
                turn().await;
                if copy.step(&self.replica.lock()) {
                    break;
                }
            }
            copies.push(copy);
        }
        Box::new(copies.into_iter().flat_map(MapCopy::into_entries).map(|(_, entry)| entry))
    }

    /// Writes all entries or none. See [`headcount_store::Store::put_all`].
    pub(crate) fn put_all(&self, entries: Vec<SharedEntry>) -> Result<(), Error> {
        if entries.is_empty() {
            return Ok(());
        }
        self.check_running()?;
        self.replica.change_and_send(|store| {
            let now = self.replica.set_time(store);
            let before = store.last_change();
            store.put_all(now, entries)?;
            self.inner.deliveries.note_write(store, before);
            Ok(())
        })
    }

    /// The time by which this node dates and expires entries.
    pub(crate) fn unix_ms(&self) -> u64 {
        self.replica.shared.unix_ms()
    }
}
