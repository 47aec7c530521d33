//! Maps that any member writes.

use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use headcount_store::{EntryChange, Error, Key, MapName, MapWatch};

use crate::store::{Changes, Store};

/// A map that any member writes, and all read. Of two writes to an entry, the later one wins.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = headcount::Node::builder("doc").name("a").bind("127.0.0.1:0").start().await?;
/// let silences = node.store().map("silences", None);
/// silences.put("disk-full", "ops")?;
/// assert_eq!(silences.get("disk-full").as_deref(), Some(&b"ops"[..]));
/// # Ok(())
/// # }
/// ```
///
/// Entries outlive the process that wrote them. Each write replaces the whole value. So give each thing an entry of its
/// own: members that change parts of one value at the same time overwrite each other.
#[derive(Clone, Debug)]
pub struct SharedMap {
    store: Store,
    name: MapName,
}

impl Store {
    /// A shared map. With a lifetime, each entry is dropped so long after its last write, and so are the marks of
    /// deleted ones. Without one, entries are kept for ever. All members must use the same lifetime: maps with
    /// different ones are different maps.
    pub fn map(&self, name: impl Into<Key>, lifetime: Option<Duration>) -> SharedMap {
        let seconds = lifetime.map_or(0, |lifetime| lifetime.as_secs().max(1));
        let lifetime_s = u32::try_from(seconds).unwrap_or(u32::MAX);
        SharedMap { store: self.clone(), name: MapName { name: name.into(), lifetime_s } }
    }

    /// The shared maps that have entries.
    pub fn maps(&self) -> Vec<SharedMap> {
        let store = self.lock();
        store.maps().map(|name| SharedMap { store: self.clone(), name: name.clone() }).collect()
    }
}

impl SharedMap {
    /// Its name.
    pub fn name(&self) -> &str {
        &self.name.name
    }

    /// How long its entries live after their last write. `None`: for ever.
    pub fn lifetime(&self) -> Option<Duration> {
        let seconds = self.name.lifetime_s;
        (seconds > 0).then(|| Duration::from_secs(seconds.into()))
    }

    /// Writes an entry.
    ///
    /// # Errors
    /// [`Error`] if the key, the value or all shared maps are too long; nothing has changed then.
    pub fn put(&self, key: impl Into<Key>, value: impl Into<Bytes>) -> Result<(), Error> {
        self.try_update(key, None, |_| Ok(Some(value.into()))).map(drop)
    }

    /// Writes an entry with a time of its own, such as the time of the event that it tells of. Returns whether it is
    /// the latest write; if not, nothing has changed.
    ///
    /// # Errors
    /// As [`SharedMap::put`], and if the time is more than an hour ahead.
    pub fn put_at(
        &self,
        written: SystemTime,
        key: impl Into<Key>,
        value: impl Into<Bytes>,
    ) -> Result<bool, Error> {
        self.try_update(key, Some(written), |_| Ok(Some(value.into())))
    }

    /// Writes what `change` makes of the value that this member holds. `None` stands for no entry. The store is locked
    /// meanwhile, so `change` must not use it.
    ///
    /// # Errors
    /// As [`SharedMap::put`].
    pub fn update(
        &self,
        key: impl Into<Key>,
        change: impl FnOnce(Option<&Bytes>) -> Option<Bytes>,
    ) -> Result<(), Error> {
        self.try_update(key, None, |value| Ok(change(value))).map(drop)
    }

    /// As [`SharedMap::update`], but changes nothing if `change` fails. `written` is the time of the write, by default
    /// the present one. Returns whether it is the latest write; if not, nothing has changed.
    ///
    /// # Errors
    /// As [`SharedMap::put_at`], and those of `change`.
    pub fn try_update<E: From<Error>>(
        &self,
        key: impl Into<Key>,
        written: Option<SystemTime>,
        change: impl FnOnce(Option<&Bytes>) -> Result<Option<Bytes>, E>,
    ) -> Result<bool, E> {
        self.store.check_running()?;
        let key = key.into();
        let written_ms = written.map(|written| {
            let since = written.duration_since(UNIX_EPOCH).unwrap_or_default();
            u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
        });
        self.store.change_and_send(|store| {
            let now = self.store.set_time(store);
            let value = change(store.entry(&self.name, &key))?;
            let is_latest = store.put(now, &self.name, key, value, written_ms)?;
            self.store.inner.map_writes.fetch_add(is_latest.into(), Ordering::Relaxed);
            Ok(is_latest)
        })
    }

    /// Deletes an entry.
    ///
    /// # Errors
    /// [`Error`] if the key is too long.
    pub fn delete(&self, key: impl Into<Key>) -> Result<(), Error> {
        self.try_update(key, None, |_| Ok(None)).map(drop)
    }

    /// The value of an entry.
    pub fn get(&self, key: &str) -> Option<Bytes> {
        self.store.lock().entry(&self.name, key).cloned()
    }

    /// All entries, in the order of their keys.
    pub fn entries(&self) -> Vec<(Key, Bytes)> {
        let store = self.store.lock();
        let entries = store.entries(&self.name);
        entries.filter_map(|entry| Some((entry.key.clone(), entry.value.clone()?))).collect()
    }

    /// Follows the entries. All present ones come first. A slow reader skips values that were overwritten meanwhile.
    pub fn watch(&self) -> Changes<EntryChange> {
        let mut watch = MapWatch::new(self.name.clone());
        self.store.follow(move |store| watch.next(store))
    }
}
