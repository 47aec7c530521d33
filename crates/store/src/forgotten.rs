//! Caches the keys of processes that are no longer in the member table. When those processes return
//! after a long partition, members exchange only what has changed.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use headcount_state::{Instance, MemberId, Name, Time};

use crate::content::Content;
use crate::item::{Held, Owner};

/// Keys are kept for this time.
const KEPT_FOR: Duration = Duration::from_secs(3_600);

/// The memory limit of the cache. The oldest processes are dropped first.
const BYTES_MAX: usize = 64 << 20;

/// The approximate memory overhead per process.
const PROCESS_BYTES: usize = 1_024;

#[derive(Clone, Debug, Default)]
pub(crate) struct Forgotten {
    processes: BTreeMap<Owner, Kept>,
    /// The processes, numbered in the order of insertion.
    order: BTreeMap<u64, Owner>,
    last: u64,
    bytes: usize,
    now: Time,
}

#[derive(Clone, Debug)]
struct Kept {
    name: Name,
    content: Arc<Content>,
    number: u64,
    since: Time,
}

impl Forgotten {
    pub(crate) fn add(&mut self, owner: Owner, name: Name, content: Arc<Content>) {
        if content.revision() == 0 {
            return;
        }
        self.last += 1;
        self.bytes += content.heap_bytes() + PROCESS_BYTES;
        self.order.insert(self.last, owner);
        let kept = Kept { name, content, number: self.last, since: self.now };
        self.processes.insert(owner, kept);
        self.drop_oldest();
    }

    /// Removes a process from the cache, and returns its keys.
    pub(crate) fn take(&mut self, owner: Owner) -> Option<Arc<Content>> {
        let Kept { content, number, .. } = self.processes.remove(&owner)?;
        self.order.remove(&number);
        self.bytes -= content.heap_bytes() + PROCESS_BYTES;
        Some(content)
    }

    /// The number, name and keys of the first process that was added after `number`.
    pub(crate) fn added_after(&self, number: u64) -> Option<(u64, &Name, &Content)> {
        let (number, owner) = self.order.range(number + 1..).next()?;
        let kept = self.processes.get(owner)?;
        Some((*number, &kept.name, &kept.content))
    }

    pub(crate) fn tick(&mut self, now: Time) {
        self.now = now;
        self.drop_oldest();
    }

    fn drop_oldest(&mut self) {
        while let Some((_, oldest)) = self.order.first_key_value()
            && (self.bytes > BYTES_MAX || self.now.since(self.processes[oldest].since) > KEPT_FOR)
        {
            self.take(*oldest);
        }
    }

    /// The digests of the cached processes whose member ids are in `range`.
    pub(crate) fn held(&self, range: RangeInclusive<MemberId>) -> impl Iterator<Item = Held> {
        let first = Owner { member: *range.start(), instance: Instance::MIN };
        let kept = self.processes.range(first..);
        let kept = kept.take_while(move |(owner, _)| owner.member <= *range.end());
        kept.map(|(owner, kept)| kept.content.held(*owner))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::Limits;
    use crate::rules::Rules;

    #[test]
    fn the_latest_64_mib_are_kept_for_an_hour() {
        let owner =
            |number| Owner { member: MemberId::from_u64(number).unwrap(), instance: Instance::MIN };
        let (mut forgotten, mut content) = (Forgotten::default(), Content::default());
        content.write(
            vec![("key".into(), Some(vec![0; 1 << 20].into()))],
            &Limits::default(),
            Rules::default(),
        );
        let content = Arc::new(content);
        // With its overhead, each process takes a little over 1 MiB.
        (1..=64).for_each(|number| {
            forgotten.add(owner(number), Name::new("a").unwrap(), content.clone())
        });
        forgotten.tick(Time::from_millis(3_600_000));
        assert!(forgotten.processes.keys().copied().eq((2..=64).map(owner)));
        forgotten.tick(Time::from_millis(3_600_001));
        assert_eq!((forgotten.processes.len(), forgotten.bytes), (0, 0));
    }
}
