//! The keys with which a member opens what others send, as it publishes them.

use std::fmt;

/// A one-byte id of an encryption key, taken from the key's hash. The id of a real key is never 0,
/// and is safe to publish.
///
/// [`KeyId::PLAIN`] (0) is a placeholder id that marks unencrypted traffic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId(u8);

impl KeyId {
    /// The placeholder id 0, which belongs to no key and marks unencrypted traffic.
    pub const PLAIN: KeyId = KeyId(0);

    /// Converts a number into a key id.
    pub const fn from_u8(raw: u8) -> KeyId {
        KeyId(raw)
    }

    /// The id as a number.
    pub const fn as_u8(self) -> u8 {
        self.0
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            KeyId::PLAIN => f.pad("plain"),
            KeyId(raw) => f.pad(&format!("{raw:02x}")),
        }
    }
}

/// The ids of the encryption keys that a member accepts. The member's preferred key comes first.
/// Holds up to [`KeyIds::MAX`] ids. A member without encryption has only [`KeyId::PLAIN`].
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct KeyIds {
    ids: [KeyId; KeyIds::MAX],
    len: u8,
}

impl KeyIds {
    /// The maximum number of ids, including [`KeyId::PLAIN`].
    pub const MAX: usize = 7;

    /// A list that contains only [`KeyId::PLAIN`]. A member has this list if it does not use
    /// encryption.
    pub const PLAIN: KeyIds = KeyIds { ids: [KeyId::PLAIN; KeyIds::MAX], len: 1 };

    /// Creates a list from the given ids. Drops duplicates, and keeps at most [`KeyIds::MAX`] ids.
    /// If no ids are given, returns [`KeyIds::PLAIN`], which means no encryption.
    pub fn new(ids: impl IntoIterator<Item = KeyId>) -> KeyIds {
        let mut all = KeyIds { len: 0, ..KeyIds::PLAIN };
        for id in ids {
            if usize::from(all.len) < KeyIds::MAX && !all.contains(id) {
                all.ids[usize::from(all.len)] = id;
                all.len += 1;
            }
        }
        if all.len == 0 { KeyIds::PLAIN } else { all }
    }

    /// The key ids. The id of the preferred key comes first.
    pub fn as_slice(&self) -> &[KeyId] {
        &self.ids[..usize::from(self.len)]
    }

    /// The id of the key that the member prefers to encrypt with.
    pub fn preferred(&self) -> KeyId {
        self.ids[0]
    }

    /// Whether the list contains the given key id.
    pub fn contains(&self, id: KeyId) -> bool {
        self.as_slice().contains(&id)
    }

    /// Finds the key ids that are in `self` and in every list in `others`. Returns the first such
    /// id, in the order of `self`. Returns `None` if no id is in all the lists.
    pub fn first_common(&self, others: impl IntoIterator<Item = KeyIds>) -> Option<KeyId> {
        let mut common = [true; KeyIds::MAX];
        for other in others {
            for (id, common) in self.as_slice().iter().zip(&mut common) {
                *common &= other.contains(*id);
            }
        }
        let first = self.as_slice().iter().zip(common).find(|(_, common)| *common);
        first.map(|(id, _)| *id)
    }
}

impl Default for KeyIds {
    fn default() -> KeyIds {
        KeyIds::PLAIN
    }
}

impl fmt::Display for KeyIds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids: Vec<String> = self.as_slice().iter().map(ToString::to_string).collect();
        f.write_str(&ids.join(", "))
    }
}

impl fmt::Debug for KeyIds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.as_slice().iter().map(ToString::to_string)).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(raw: &[u8]) -> KeyIds {
        KeyIds::new(raw.iter().copied().map(KeyId::from_u8))
    }

    #[test]
    fn the_first_key_that_all_have_is_used_whatever_the_order_of_the_others() {
        let own = ids(&[9, 5, 0]);
        assert_eq!(own.first_common([]), Some(KeyId(9)));
        assert_eq!(own.first_common([ids(&[5, 9]), ids(&[9])]), Some(KeyId(9)));
        assert_eq!(own.first_common([ids(&[5, 9]), ids(&[5])]), Some(KeyId(5)));
        assert_eq!(own.first_common([ids(&[9, 5]), KeyIds::PLAIN]), None, "one has no key");
        assert_eq!(own.first_common([ids(&[9, 0]), KeyIds::PLAIN]), Some(KeyId::PLAIN));
        assert_eq!(own.first_common([ids(&[5]), ids(&[9])]), None);
    }

    #[test]
    fn duplicates_and_surplus_ids_are_dropped() {
        assert_eq!(ids(&[]), KeyIds::PLAIN);
        assert_eq!(ids(&[3, 3, 1]).as_slice(), [KeyId(3), KeyId(1)]);
        assert_eq!(ids(&[1, 2, 3, 4, 5, 6, 7, 8]).as_slice().len(), KeyIds::MAX);
    }
}
