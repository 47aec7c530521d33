//! Writes a batch of map entries, such as a part of a backup: all of them, or none.

use std::collections::BTreeSet;

use headcount_state::Time;

use crate::error::Error;
use crate::shared::SharedEntry;
use crate::store::Store;
use crate::store::maps::latest_ms;

impl SharedEntry {
    /// Whether [`Store::put_all`] skips this entry at this Unix time, because it has expired.
    ///
    /// # Errors
    /// The entry would keep a timestamp that is more than an hour ahead.
    pub fn is_skipped_at(&self, unix_ms: u64) -> Result<bool, Error> {
        match self.expires_ms().filter(|_| self.keeps_timestamp()) {
            Some(_) if self.written_ms > latest_ms(unix_ms) => Err(Error::Ahead),
            expires_ms => Ok(expires_ms.is_some_and(|at| at <= unix_ms)),
        }
    }

    fn keeps_timestamp(&self) -> bool {
        self.map.lifetime_s > 0 && self.written_ms > 0
    }
}

impl Store {
    /// Writes or deletes entries, so that each replaces what the store has. Of several entries with
    /// one key, the last counts.
    ///
    /// An entry with a lifetime keeps its timestamp, and so its expiry, unless the timestamp is 0.
    /// Other entries get the current time. An entry that would lose to the stored write is dated
    /// 1 ms after that write.
    ///
    /// # Errors
    /// As for [`Store::put`]. Nothing is written then.
    pub fn put_all(&mut self, now: Time, entries: Vec<SharedEntry>) -> Result<(), Error> {
        let unix_ms = self.shared.unix_ms(now);
        let mut ids = BTreeSet::new();
        let mut writes = Vec::new();
        for entry in entries.into_iter().rev() {
            self.limits.check_map_name(&entry.map.name)?;
            self.limits.check(&entry.key, entry.value.as_ref())?;
            if !entry.is_skipped_at(unix_ms)? && ids.insert(entry.id()) {
                let written_ms = self.winning_timestamp(&entry, unix_ms)?;
                let growth = self.growth(&entry);
                writes.push((SharedEntry { written_ms, ..entry }, growth));
            }
        }
        writes.reverse();

        let total_growth = writes.iter().map(|(_, growth)| growth).sum();
        let bytes = self.shared.bytes().saturating_add_signed(total_growth);
        let max = self.limits.shared_bytes;
        // After a partition, the maps can be over their limit.
        if bytes > max && writes.iter().any(|(_, growth)| *growth > 0) {
            return Err(Error::Shared { bytes, max });
        }

        // Entries that free room come first.
        writes.sort_by_key(|(_, growth)| *growth > 0);
        for (SharedEntry { map, key, written_ms, value }, _) in writes {
            self.put(now, &map, key, value, Some(written_ms))?;
        }
        Ok(())
    }

    fn winning_timestamp(&self, entry: &SharedEntry, unix_ms: u64) -> Result<u64, Error> {
        let stored = self.shared.get(entry.id());
        let after_stored = stored.map_or(0, |stored| stored.written_ms.saturating_add(1));
        let written_ms = if !entry.keeps_timestamp() {
            unix_ms.max(after_stored)
        } else if stored.is_some_and(|stored| entry.held().lacks(&stored.held())) {
            after_stored
        } else {
            entry.written_ms
        };
        if written_ms > latest_ms(unix_ms) { Err(Error::Ahead) } else { Ok(written_ms) }
    }

    /// How many bytes the entry adds to the maps.
    fn growth(&self, entry: &SharedEntry) -> isize {
        let bytes = |entry: &SharedEntry| entry.value.as_ref().map_or(0, |_| entry.len());
        bytes(entry).cast_signed() - self.shared.get(entry.id()).map_or(0, bytes).cast_signed()
    }
}
