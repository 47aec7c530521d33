//! Read-only snapshots of the keys of one process.

use bytes::Bytes;

use crate::content::{Content, Index, Key};

/// An immutable snapshot of one member's keys. Cheap to clone and to keep, because snapshots share
/// unchanged data.
#[derive(Clone, Debug, Default)]
pub struct Keys {
    index: Index,
    revision: u64,
}

impl Keys {
    pub(crate) fn of(content: &Content) -> Keys {
        Keys { index: content.index().clone(), revision: content.revision() }
    }

    /// The value of a key.
    pub fn get(&self, key: &str) -> Option<&Bytes> {
        self.index.get(key)
    }

    /// All keys that begin with `prefix`, in order, with their values.
    pub fn prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a Key, &'a Bytes)> {
        self.index.prefix(prefix)
    }

    /// All keys, in order, with their values.
    pub fn iter(&self) -> impl Iterator<Item = (&Key, &Bytes)> {
        self.prefix("")
    }

    /// The revision of this snapshot, which increases with each write by the member. The revision
    /// is 0 until this node receives the member's first write.
    pub fn revision(&self) -> u64 {
        self.revision
    }
}
