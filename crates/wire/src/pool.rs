//! A cache of decoded attributes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use headcount_state::{Attributes, AttributesVersion, MemberId};

use crate::error::DecodeError;

/// A cache of recently decoded attributes.
///
/// A node receives the attributes of a member again and again, from many peers. The cache saves the
/// time to check them, and the memory of equal copies. It never changes the result.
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
    young: BTreeMap<Key, Arc<Attributes>>,
    old: BTreeMap<Key, Arc<Attributes>>,
    capacity: usize,
}

type Key = (MemberId, AttributesVersion);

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

    /// Returns the pool's copy of `attributes`. New attributes must pass `check`.
    pub(crate) fn share(
        &self,
        attributes: Attributes,
        check: fn(Attributes) -> Result<Arc<Attributes>, DecodeError>,
    ) -> Result<Arc<Attributes>, DecodeError> {
        let mut generations = self.generations();
        let key = (attributes.name.id(), attributes.version);
        let is_equal = |known: &Arc<Attributes>| **known == attributes;
        if let Some(known) = generations.young.get(&key).cloned().filter(is_equal) {
            return Ok(known);
        }
        let shared = match generations.old.remove(&key).filter(is_equal) {
            Some(known) => known,
            None => check(attributes)?,
        };
        generations.insert(key, Arc::clone(&shared));
        Ok(shared)
    }

    fn generations(&self) -> MutexGuard<'_, Generations> {
        // A panic while the lock was held cannot have left a partial entry.
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Generations {
    fn insert(&mut self, key: Key, attributes: Arc<Attributes>) {
        if self.capacity == 0 {
            return;
        }
        if self.young.len() >= self.capacity {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.insert(key, attributes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{proto, update};
    use headcount_state::{Instance, Life};

    fn life(generation: u64) -> Life {
        Life { generation, instance: Instance::from_u64(1).unwrap() }
    }

    fn message(name: &str) -> proto::Attributes {
        let ip = Some(proto::address::Ip::Ipv4(0x0a00_0001));
        let address = Some(proto::Address { ip, port: 1 });
        proto::Attributes { name: name.to_owned(), address, ..Default::default() }
    }

    fn decode(
        pool: &AttributesPool,
        life: Life,
        message: proto::Attributes,
    ) -> Result<Arc<Attributes>, DecodeError> {
        update::attributes_from_proto(message, life, Some(pool))
    }

    #[test]
    fn equal_attributes_share_one_entry() {
        let (pool, other) = (AttributesPool::new(4), AttributesPool::new(4));
        let first = decode(&pool, life(1), message("a")).unwrap();
        assert!(Arc::ptr_eq(&first, &decode(&pool.clone(), life(1), message("a")).unwrap()));
        assert!(!Arc::ptr_eq(&first, &decode(&other, life(1), message("a")).unwrap()));
        let later = decode(&pool, life(2), message("a")).unwrap();
        assert_eq!((first.version.life, later.version.life), (life(1), life(2)));
    }

    #[test]
    fn other_contents_under_a_known_version_are_checked() {
        let pool = AttributesPool::new(4);
        let in_zone = |zone: &str| proto::Attributes { zone: zone.to_owned(), ..message("a") };
        decode(&pool, life(1), in_zone("east")).unwrap();
        assert_eq!(decode(&pool, life(1), in_zone("west")).unwrap().zone, "west");
        assert!(decode(&pool, life(1), in_zone("\n")).is_err());
    }

    #[test]
    fn reused_entries_outlive_others_within_the_bound() {
        let pool = AttributesPool::new(4);
        let reused = decode(&pool, life(1), message("reused")).unwrap();
        for number in 0..100 {
            decode(&pool, life(1), message(&format!("other {number}"))).unwrap();
            let again = decode(&pool, life(1), message("reused")).unwrap();
            assert!(Arc::ptr_eq(&reused, &again));
            assert!(pool.len() <= 8);
        }
        assert!(decode(&AttributesPool::new(0), life(1), message("a")).is_ok());
    }
}
