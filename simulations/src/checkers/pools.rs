//! Checks that damping never withholds more than half of a pool: the live members with the same
//! tags and zone.
//!
//! A member learns of its pool by gossip. So a member that is damped while too few serve is a
//! violation only if that lasts for 2 D, while the member runs and all its links work.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::{Tags, Time};

use crate::checkers::{Finding, NodeId, Violations, text};

/// The bound, in detection times.
const ENDS_AFTER: u32 = 2;

/// A running member, as it describes itself.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PoolMember<'a> {
    pub(crate) node: usize,
    pub(crate) pool: (&'a Tags, &'a str),
    pub(crate) is_serving: bool,
    pub(crate) is_damped: bool,
}

#[derive(Debug)]
pub(crate) struct Pools {
    detection_time: Duration,
    /// Since when each node has been damped although its pool needs it.
    needed: BTreeMap<usize, Time>,
    has_seen_damping: bool,
    violations: Violations,
}

impl Pools {
    pub(crate) fn new(detection_time: Duration) -> Pools {
        let (needed, violations) = Default::default();
        Pools { detection_time, needed, has_seen_damping: false, violations }
    }

    pub(crate) fn sampled(
        &mut self,
        now: Time,
        members: &[PoolMember<'_>],
        is_connected: impl Fn(usize) -> bool,
    ) {
        let before = std::mem::take(&mut self.needed);
        for damped in members.iter().filter(|it| it.is_damped && is_connected(it.node)) {
            self.has_seen_damping = true;
            let pool = || members.iter().filter(|it| it.pool == damped.pool);
            let (size, serving) = (pool().count(), pool().filter(|it| it.is_serving).count());
            if serving * 2 >= size {
                continue;
            }
            let node = damped.node;
            let since = before.get(&damped.node).copied().unwrap_or(now);
            if now.since(since) < self.detection_time * ENDS_AFTER {
                self.needed.insert(node, since);
            } else {
                self.violations.add(|| {
                    text!(
                        "at {now}, ",
                        NodeId(node),
                        " is damped; {serving} of {size} in its pool serve"
                    )
                });
            }
        }
    }

    pub(crate) fn finish(&self) -> Finding {
        let check = self.violations.check(
            "pools_serve",
            "flap damping to leave half of each pool serving",
            "flap damping left half of each pool serving",
        );
        check.skipped_if(!self.has_seen_damping, "no member was damped")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ground_truth::fixture::at;

    /// Whether the check passes if the first `damped` members of these zones are damped for `secs`.
    fn passes(zones: &[&str], damped: usize, secs: u64) -> bool {
        let (tags, mut pools) = (Tags::new(), Pools::new(Duration::from_secs(5)));
        let members = zones.iter().enumerate().map(|(node, zone)| PoolMember {
            node,
            pool: (&tags, zone),
            is_serving: node >= damped,
            is_damped: node < damped,
        });
        let members: Vec<_> = members.collect();
        (0..=secs).for_each(|second| pools.sampled(at(second), &members, |_| true));
        pools.finish().pass
    }

    #[test]
    fn damping_more_than_half_of_a_pool_is_noticed() {
        assert!(passes(&["a"; 4], 2, 60));
        assert!(passes(&["a"; 4], 3, 9));
        assert!(!passes(&["a"; 4], 3, 10));
        assert!(!passes(&["a", "b", "b", "b"], 1, 10));
    }
}
