//! Writes to this member's own keys.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use headcount_state::{Instance, MemberId, Time, is_control};

use crate::content::{Key, detached, size};
use crate::error::Error;
use crate::limits::{Limits, is_reserved};
use crate::store::Store;

/// A set of changes that is applied atomically: every member sees either all of them or none.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    changes: BTreeMap<Key, (Option<Bytes>, Option<Duration>)>,
}

impl Limits {
    /// Validates one key and its value, without checking the total size.
    #[doc(hidden)]
    pub fn check(&self, key: &str, value: Option<&Bytes>) -> Result<(), Error> {
        if !(1..=Limits::KEY_BYTES).contains(&key.len()) {
            return Err(Error::Key(key.len()));
        }
        if key.chars().any(is_control) {
            return Err(Error::Control);
        }
        let (bytes, max) = (value.map_or(0, Bytes::len), self.value_bytes);
        if bytes > max { Err(Error::Value { key: key.to_owned(), bytes, max }) } else { Ok(()) }
    }

    /// Validates the name of a shared map.
    #[doc(hidden)]
    pub fn check_map_name(&self, name: &str) -> Result<(), Error> {
        self.check(name, None).map_err(|error| match error {
            Error::Key(bytes) => Error::MapName(bytes),
            _ => Error::MapControl,
        })
    }

    /// What an entry of a shared map counts towards [`Limits::shared_bytes`].
    #[doc(hidden)]
    pub fn entry_bytes(map: &str, key: &str, value: Option<&Bytes>) -> usize {
        map.len() + size(key, value)
    }
}

impl Batch {
    /// Sets the value of a key.
    pub fn set(&mut self, key: impl Into<Key>, value: impl Into<Bytes>) -> &mut Batch {
        self.changes.insert(key.into(), (Some(value.into()), None));
        self
    }

    /// Sets the value of a key. The key is deleted after `ttl`, unless it is set again.
    pub fn set_for(
        &mut self,
        key: impl Into<Key>,
        value: impl Into<Bytes>,
        ttl: Duration,
    ) -> &mut Batch {
        self.changes.insert(key.into(), (Some(value.into()), Some(ttl)));
        self
    }

    /// Deletes a key.
    pub fn delete(&mut self, key: impl Into<Key>) -> &mut Batch {
        self.changes.insert(key.into(), (None, None));
        self
    }

    /// Whether the batch changes a key that Headcount does not reserve for itself.
    #[doc(hidden)]
    pub fn has_application_keys(&self) -> bool {
        self.changes.keys().any(|key| !is_reserved(key))
    }
}

/// Identifies the write that gave a key its current value. Revisions are never reused, even after a
/// restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyRevision {
    /// The instance id of the process that wrote the value. An instance id is a random id that
    /// identifies one start of a process.
    pub instance: Instance,
    /// The sequence number of the write that gave the key its value. Each process numbers its own
    /// writes.
    pub revision: u64,
}

impl Store {
    /// Sets a key of this member. Returns the resulting revision.
    ///
    /// # Errors
    /// The key or the value exceeds the [`Limits`].
    pub fn set(
        &mut self,
        now: Time,
        key: impl Into<Key>,
        value: impl Into<Bytes>,
    ) -> Result<u64, Error> {
        let mut batch = Batch::default();
        batch.set(key, value);
        self.write(now, batch)
    }

    /// Deletes a key of this member. Returns the resulting revision.
    ///
    /// # Errors
    /// The key exceeds the [`Limits`].
    pub fn delete(&mut self, now: Time, key: impl Into<Key>) -> Result<u64, Error> {
        let mut batch = Batch::default();
        batch.delete(key);
        self.write(now, batch)
    }

    /// Applies a batch atomically. Returns the resulting revision.
    ///
    /// # Errors
    /// A key, a value or all keys together exceed the [`Limits`].
    pub fn write(&mut self, now: Time, batch: Batch) -> Result<u64, Error> {
        self.write_batch(now, batch, false)
    }

    /// Fails if [`Store::write`] would, and changes nothing.
    #[doc(hidden)]
    pub fn check_write(&self, now: Time, mut batch: Batch) -> Result<(), Error> {
        self.make_room(now, &mut batch, false)
    }

    fn write_batch(&mut self, now: Time, mut batch: Batch, is_message: bool) -> Result<u64, Error> {
        self.make_room(now, &mut batch, is_message)?;
        let mut changes = Vec::with_capacity(batch.changes.len());
        for (key, (value, ttl)) in batch.changes {
            match ttl {
                Some(ttl) => self.expiries.insert(key.clone(), (), now + ttl),
                None => _ = self.expiries.remove(key.clone()),
            }
            changes.push((key, value.map(detached)));
        }
        Ok(self.write_own(changes))
    }

    /// Compare-and-swap: applies a batch if this member's `key` has the `expected` revision, where
    /// `None` means that the key must not exist. Returns the key's revision after the write.
    ///
    /// # Errors
    /// [`Error::Changed`] if the key has another revision. Else as [`Store::write`].
    pub fn write_if(
        &mut self,
        now: Time,
        key: &str,
        expected: Option<KeyRevision>,
        batch: Batch,
    ) -> Result<Option<KeyRevision>, Error> {
        if self.revision(self.own.member, key) != expected {
            return Err(Error::Changed(key.to_owned()));
        }
        self.write(now, batch)?;
        Ok(self.revision(self.own.member, key))
    }

    /// Publishes a message to all members that have subscribed to the topic.
    ///
    /// # Errors
    /// [`Error::TooFast`] after 64 messages in five seconds. [`Error`] if the topic, the message or
    /// all keys of this member are too long.
    pub fn publish(&mut self, now: Time, topic: &str, content: &[u8]) -> Result<(), Error> {
        self.limits.check(topic, None)?;
        let (key, value) = self.sent.next(now, self.own.instance, topic, content)?;
        let mut batch = Batch::default();
        batch.set(key, value);
        let revision = self.write_batch(now, batch, true)?;
        self.sent.advance(now, revision);
        Ok(())
    }

    /// The revision at which this member published its last message. 0 if it has published none.
    pub fn message_revision(&self) -> u64 {
        self.sent.revision()
    }

    /// The revision of a live member's key. `None` if it has no value.
    pub fn revision(&self, member: MemberId, key: &str) -> Option<KeyRevision> {
        let member = self.members.get(&member).filter(|member| member.is_live)?;
        let revision = member.content.revision_of(key)?;
        Some(KeyRevision { instance: member.instance, revision })
    }

    /// Deletes the keys that have expired.
    pub(super) fn expire(&mut self, now: Time) {
        let mut expired = Vec::new();
        while let Some((key, ())) = self.expiries.pop_due(now) {
            expired.push((key, None));
        }
        if !expired.is_empty() {
            self.write_own(expired);
        }
    }

    /// Checks a batch against the limits. If needed, extends the batch to delete old messages until
    /// it fits.
    fn make_room(&self, now: Time, batch: &mut Batch, is_message: bool) -> Result<(), Error> {
        let own = self.own();
        let bytes_of = |key: &str, value: Option<&Bytes>| value.map_or(0, |_| size(key, value));
        let (mut total, mut reserved) = (own.bytes(), own.reserved_bytes());
        // A batch that only deletes must always be possible.
        let (mut sets_any, mut sets_unreserved) = (false, false);
        for (key, (value, _)) in &batch.changes {
            self.limits.check(key, value.as_ref())?;
            let (old, new) = (bytes_of(key, own.get(key)), bytes_of(key, value.as_ref()));
            total = total + new - old;
            sets_any |= value.is_some();
            if is_reserved(key) {
                reserved = reserved + new - old;
            } else {
                sets_unreserved |= value.is_some();
            }
        }

        let check = |applies: bool, bytes: usize, max: usize| {
            if applies && bytes > max { Err(Error::Total { bytes, max }) } else { Ok(()) }
        };
        let mut old_messages = self.sent.expendable(now, is_message);
        while let Err(error) = check(sets_unreserved, total - reserved, self.limits.member_bytes)
            .and(check(sets_any, total, self.limits.total_bytes()))
        {
            let key = old_messages.find(|key| !batch.changes.contains_key(&**key)).ok_or(error)?;
            total -= bytes_of(&key, own.get(&key));
            batch.delete(key);
        }
        Ok(())
    }
}
