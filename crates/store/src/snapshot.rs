//! The keys of one process, as readers keep them.

use bytes::Bytes;

use crate::content::{Content, Index, Key};

/// The keys of one process at one revision. Cheap to clone and to hold: later revisions share what has not changed.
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

    /// Rises with each write of the process. 0: none has arrived.
    pub fn revision(&self) -> u64 {
        self.revision
    }
}
