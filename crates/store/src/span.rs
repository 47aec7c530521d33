//! For which timestamps the absence of an entry can mean that it was deleted.

/// What a store records about the past of its shared maps. Both times are in Unix milliseconds.
///
/// A store that has all entries of another one [inherits](crate::Store::inherit) its span. Gossip
/// never carries a span, because it does not show that the receiver has those entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The start of the oldest process whose entries the store has. The store may never have
    /// received an older entry.
    pub since_ms: u64,
    /// One of those processes has dropped a tombstone from just before this time, and none a later one.
    pub forgotten_before_ms: u64,
}

impl Span {
    /// The span of data from release 0.3.0, which records none.
    pub const UNRECORDED: Span = Span { since_ms: 1, forgotten_before_ms: 0 };

    /// The span of a store that does not know the time yet.
    pub(crate) const EMPTY: Span = Span { since_ms: u64::MAX, forgotten_before_ms: 0 };

    /// The span of a store that has the entries of both.
    #[must_use]
    pub fn join(self, other: Span) -> Span {
        Span {
            since_ms: self.since_ms.min(other.since_ms),
            forgotten_before_ms: self.forgotten_before_ms.max(other.forgotten_before_ms),
        }
    }

    /// This span, without a time that is later than the clock.
    pub(crate) fn until(self, unix_ms: u64) -> Span {
        Span {
            since_ms: self.since_ms.min(unix_ms),
            forgotten_before_ms: self.forgotten_before_ms.min(unix_ms),
        }
    }
}
