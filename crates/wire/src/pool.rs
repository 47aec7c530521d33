//! A cache of decoded attributes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use headcount_state::{Attributes, Life};
use prost::Message;
use xxhash_rust::xxh3::xxh3_64;

use crate::error::DecodeError;
use crate::{proto, update};

/// A cache of recently decoded attributes, by their bytes.
///
/// A node receives the attributes of a member again and again, from many peers. The cache saves the
/// time to decode them, and the memory of equal copies. It never changes the result.
///
/// Clones share their entries. A driver of many engines gives each of them a clone.
#[derive(Clone, Debug)]
pub struct AttributesPool {
    shared: Arc<Mutex<Generations>>,
}

/// Two generations of entries. New and reused entries are young. When the young generation is full,
/// it becomes the old one, and the entries of the old one are dropped.
#[derive(Debug)]
struct Generations {
    young: BTreeMap<u64, Entry>,
    old: BTreeMap<u64, Entry>,
    capacity: usize,
}

#[derive(Clone, Debug)]
struct Entry {
    /// The life of the claim in the same update. The attributes belong to it unless they name
    /// another one.
    life: Life,
    bytes: Box<[u8]>,
    attributes: Arc<Attributes>,
}

impl AttributesPool {
    /// A pool with at most twice this many entries of about 300 bytes each. 0 disables the cache.
    pub fn new(capacity: usize) -> AttributesPool {
        let (young, old) = (BTreeMap::new(), BTreeMap::new());
        let generations = Generations { young, old, capacity };
        AttributesPool { shared: Arc::new(Mutex::new(generations)) }
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        let generations = self.generations();
        generations.young.len() + generations.old.len()
    }

    /// Whether the pool has no entries.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Decodes the attributes in an update about `life`.
    pub(crate) fn decode(&self, life: Life, bytes: &[u8]) -> Result<Arc<Attributes>, DecodeError> {
        let mut generations = self.generations();
        if generations.capacity == 0 {
            drop(generations);
            return decode(life, bytes);
        }
        let hash = xxh3_64(bytes);
        if let Some(known) = generations.find(hash, life, bytes) {
            return Ok(known);
        }
        let attributes = decode(life, bytes)?;
        let entry = Entry { life, bytes: bytes.into(), attributes: Arc::clone(&attributes) };
        generations.insert(hash, entry);
        Ok(attributes)
    }

    fn generations(&self) -> MutexGuard<'_, Generations> {
        // A panic while the lock was held cannot have left a partial entry.
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Generations {
    fn find(&mut self, hash: u64, life: Life, bytes: &[u8]) -> Option<Arc<Attributes>> {
        let matches = |entry: &&Entry| entry.life == life && *entry.bytes == *bytes;
        if let Some(entry) = self.young.get(&hash).filter(matches) {
            return Some(Arc::clone(&entry.attributes));
        }
        let entry = self.old.get(&hash).filter(matches)?.clone();
        let attributes = Arc::clone(&entry.attributes);
        self.insert(hash, entry);
        Some(attributes)
    }

    fn insert(&mut self, hash: u64, entry: Entry) {
        if self.young.len() >= self.capacity {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.insert(hash, entry);
    }
}

/// Decodes the attributes in an update about `life`, without a cache.
pub(crate) fn decode(life: Life, bytes: &[u8]) -> Result<Arc<Attributes>, DecodeError> {
    let message = proto::Attributes::decode(bytes)?;
    update::attributes_from_proto(message, life).map(Arc::new)
}

#[cfg(test)]
mod tests {
    use super::*;
    use headcount_state::Instance;

    fn life(generation: u64) -> Life {
        Life { generation, instance: Instance::from_u64(1).unwrap() }
    }

    fn bytes(name: &str) -> Vec<u8> {
        let ip = Some(proto::address::Ip::Ipv4(0x0a00_0001));
        let address = Some(proto::Address { ip, port: 1 });
        proto::Attributes { name: name.to_owned(), address, ..Default::default() }.encode_to_vec()
    }

    #[test]
    fn equal_bytes_and_lives_share_one_entry() {
        let (pool, clone) = (AttributesPool::new(4), AttributesPool::new(4).clone());
        let first = pool.decode(life(1), &bytes("a")).unwrap();
        assert!(Arc::ptr_eq(&first, &pool.clone().decode(life(1), &bytes("a")).unwrap()));
        assert!(!Arc::ptr_eq(&first, &clone.decode(life(1), &bytes("a")).unwrap()));
        let later = pool.decode(life(2), &bytes("a")).unwrap();
        assert_eq!((first.version.life, later.version.life), (life(1), life(2)));
        assert!(pool.decode(life(1), b"junk").is_err());
    }

    #[test]
    fn reused_entries_outlive_others_within_the_bound() {
        let pool = AttributesPool::new(4);
        let reused = pool.decode(life(1), &bytes("reused")).unwrap();
        for number in 0..100 {
            pool.decode(life(1), &bytes(&format!("other {number}"))).unwrap();
            let again = pool.decode(life(1), &bytes("reused")).unwrap();
            assert!(Arc::ptr_eq(&reused, &again));
            assert!(pool.len() <= 8);
        }
        assert!(AttributesPool::new(0).decode(life(1), &bytes("a")).is_ok());
    }
}
