//! Writes, merges and reads the entries of shared maps. [`crate::shared`] explains the rules.

use std::time::Duration;

use bytes::Bytes;
use headcount_state::Time;

use crate::content::{Key, detached};
use crate::error::Error;
use crate::item::Held;
use crate::rules::holds;
use crate::shared::{MapName, SharedEntry};
use crate::store::{Received, Store};

/// Entries that were written later than this after the present time are refused: the clock of their writer is wrong.
const AHEAD_MAX: Duration = Duration::from_secs(3_600);

/// If the time goes back by less than this, that is noise, and not worth a look at every entry.
const CORRECTION_MIN_MS: u64 = 1_000;

/// The marks of deleted entries may take one in this many bytes of what living entries may, besides these.
const MARKS_SHARE: usize = 4;

impl Store {
    /// Sets the Unix time in milliseconds. If it goes back, entries that are then more than an hour ahead were written by
    /// the wrong time, and go back by as much. Otherwise no peer would accept them, and no write could replace them.
    pub fn set_unix_time(&mut self, now: Time, unix_ms: u64) {
        let back_ms = self.shared.unix_ms(now).saturating_sub(unix_ms);
        self.shared.set_unix_time(now, unix_ms);
        if back_ms < CORRECTION_MIN_MS {
            return;
        }
        let entries = self.shared.range(..).map(|(_, entry)| entry);
        let ahead: Vec<_> = entries.filter(|it| is_too_far_ahead(it, unix_ms)).cloned().collect();
        for entry in ahead {
            let (id, written_ms) = (entry.id(), entry.written_ms.saturating_sub(back_ms).max(1));
            let is_own = self.shared.is_own(id);
            self.drop_entry(id);
            self.merge(now, &SharedEntry { written_ms: written_ms.min(unix_ms.max(1)), ..entry });
            if is_own {
                self.shared.mark_as_own(id);
            }
        }
    }

    /// Writes an entry of a shared map, or deletes it. `written_ms` is the time of the write, by default the present
    /// one. Returns whether it is the latest write; if not, nothing changes.
    ///
    /// # Errors
    /// The key, the value or all maps exceed the [`Limits`](crate::Limits), or the time is more than an hour ahead.
    pub fn put(
        &mut self,
        now: Time,
        map: &MapName,
        key: impl Into<Key>,
        value: Option<Bytes>,
        written_ms: Option<u64>,
    ) -> Result<bool, Error> {
        let key = key.into();
        self.check_entry(&map.name, None)?;
        self.check_entry(&key, value.as_ref())?;
        let held = self.shared.find(map, &key);
        let after_last = held.map_or(0, |held| held.written_ms + 1);
        let written_ms = written_ms.unwrap_or_else(|| self.shared.unix_ms(now).max(after_last));
        let living = held.filter(|held| held.value.is_some());
        let (old, max) = (living.map_or(0, SharedEntry::len), self.limits.shared_bytes);
        let value = value.map(detached);
        // 0 stands for no entry.
        let entry = SharedEntry { map: map.clone(), key, written_ms: written_ms.max(1), value };
        let bytes = self.shared.bytes() + entry.len() - old;
        if entry.value.is_some() && bytes > max {
            return Err(Error::Shared { bytes, max });
        }
        match self.merge(now, &entry) {
            Received::Refused => Err(Error::Ahead),
            Received::Applied => {
                self.shared.mark_as_own(entry.id());
                self.exchange.news.add(entry.id(), 0);
                Ok(true)
            }
            // A client may repeat its write.
            _ => Ok(self.shared.get(entry.id()) == Some(&entry)),
        }
    }

    /// The room that is left for shared maps, in bytes.
    pub fn shared_room_bytes(&self) -> usize {
        self.limits.shared_bytes.saturating_sub(self.shared.bytes())
    }

    /// Takes in an entry, unless a later write is known.
    pub(super) fn merge(&mut self, now: Time, entry: &SharedEntry) -> Received {
        let (id, unix_ms) = (entry.id(), self.shared.unix_ms(now));
        if is_too_far_ahead(entry, unix_ms) {
            return Received::Refused;
        }
        let is_over = entry.expires_ms().is_some_and(|at| at <= unix_ms);
        let held = self.shared.get(id);
        let is_later = held.is_none_or(|held| held.held().lacks(&entry.held()));
        if is_over || (!is_later && holds!(self.rules, latest_wins)) {
            return Received::Old;
        }
        self.last_change += 1;
        let before = self.shared.insert(entry, self.last_change).and_then(|it| it.held().element());
        self.count(before, entry.held().element());
        while let Some(oldest) = self.shared.mark_beyond(self.limits.shared_bytes / MARKS_SHARE) {
            self.drop_entry(oldest);
        }
        let is_news = before.is_some() || self.shared.get(id).is_some();
        if is_news { Received::Applied } else { Received::Old }
    }

    /// Drops the entries that have expired.
    pub(super) fn expire_entries(&mut self, now: Time) {
        while let Some(id) = self.shared.first_expired(now) {
            self.drop_entry(id);
        }
    }

    fn drop_entry(&mut self, id: u64) {
        let Some(entry) = self.shared.remove(id) else { return };
        self.last_change += 1;
        self.count(entry.held().element(), None);
    }

    /// The maps that have entries.
    pub fn maps(&self) -> impl Iterator<Item = &MapName> {
        self.shared.maps()
    }

    /// What this member holds of an entry.
    pub fn held_entry(&self, map: &MapName, key: &str) -> Option<Held> {
        Some(self.shared.find(map, key)?.held())
    }

    /// The value of an entry.
    pub fn entry(&self, map: &MapName, key: &str) -> Option<&Bytes> {
        self.shared.find(map, key)?.value.as_ref()
    }

    /// All entries of a shared map that have a value, in the order of their keys.
    pub fn entries<'a>(&'a self, map: &'a MapName) -> impl Iterator<Item = &'a SharedEntry> {
        self.shared.of_map(map)
    }
}

fn is_too_far_ahead(entry: &SharedEntry, unix_ms: u64) -> bool {
    entry.written_ms > unix_ms.saturating_add(AHEAD_MAX.as_millis() as u64)
}
