//! Detects stalled replication. Replicas always differ during writes, so a difference counts only
//! if the member that is behind stays at the same revision.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::{MemberId, Name, Time};

use crate::item::{Held, Item};
use crate::store::Store;

/// At most this many differences are tracked at once.
const DIFFERENCES_MAX: usize = 64;

/// A difference that lasts this long is a lag.
const LAG_AFTER: Duration = Duration::from_secs(20);

/// A difference expires when no message has shown it for this long.
const EXPIRE_AFTER: Duration = Duration::from_secs(15);

/// A member that has lacked the same changes for a long time, despite anti-entropy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lag {
    /// The member that is behind: this one, or a peer.
    pub member: Name,
    /// The owner of the missing keys, or `None` if an entry of a shared map is missing.
    pub owner: Option<Name>,
    /// How long it has made no progress.
    pub duration: Duration,
}

/// The differences by item, and by the member that is behind.
#[derive(Clone, Debug, Default)]
pub(super) struct Differences(BTreeMap<(Item, MemberId), Difference>);

#[derive(Clone, Copy, Debug)]
struct Difference {
    /// The digest of the member that is behind.
    held: Held,
    since: Time,
    last: Time,
}

impl Differences {
    /// Compares the local digest of an item with a peer's, and records which member is behind.
    pub(super) fn compare(&mut self, now: Time, own: (MemberId, Held), peer: (MemberId, Held)) {
        if own.1.lacks(&peer.1) {
            self.add(now, own);
        }
        if peer.1.lacks(&own.1) {
            self.add(now, peer);
        } else {
            self.0.remove(&(peer.1.item, peer.0));
        }
    }

    fn add(&mut self, now: Time, (member, held): (MemberId, Held)) {
        let key = (held.item, member);
        let known = self.0.get(&key);
        if known.is_none() && self.0.len() >= DIFFERENCES_MAX {
            return;
        }
        let same = known.filter(|known| known.held == held && now.since(known.last) < EXPIRE_AFTER);
        let since = same.map_or(now, |same| same.since);
        self.0.insert(key, Difference { held, since, last: now });
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.0.retain(|_, difference| now.since(difference.last) < EXPIRE_AFTER);
    }
}

impl Store {
    /// This member's longest lag or, if it has none, the longest lag of a peer. Nothing signals the
    /// end of a lag, so poll this method.
    pub fn lag(&self, now: Time) -> Option<Lag> {
        let live_name = |id| Some(self.members.get(&id).filter(|it| it.is_live)?.name.clone());
        let lasting = self.differences.0.iter().filter(|(_, difference)| {
            difference.last.since(difference.since) >= LAG_AFTER
                && now.since(difference.last) < EXPIRE_AFTER
        });
        let lags = lasting.filter_map(|((item, member), difference)| {
            let own = self.local_digest(*item)?;
            let is_own = *member == self.own.member;
            if is_own && own != difference.held {
                return None;
            }
            let owner = match item {
                Item::Keys(owner) => Some(live_name(owner.member)?),
                Item::Entry(_) => None,
            };
            let duration = difference.last.since(difference.since);
            Some((is_own, Lag { member: live_name(*member)?, owner, duration }))
        });
        lags.max_by_key(|(is_own, lag)| (*is_own, lag.duration)).map(|(_, lag)| lag)
    }
}
