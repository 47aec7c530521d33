//! How much members may write.

/// The size limits of the key-value store. All members of a cluster must have the same limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum length of a value, in bytes.
    pub value_bytes: usize,
    /// The maximum total size of one member's keys and values, counting 32 bytes of overhead per
    /// key. Leader election may use an additional 25 % for its own keys.
    pub member_bytes: usize,
    /// The maximum total size of all shared maps, in bytes. Tombstones of deleted entries may use
    /// an additional 25 %.
    pub shared_bytes: usize,
    /// The maximum size of a store message in one datagram, in bytes. Unlike the other limits, it
    /// may differ between members.
    pub datagram_bytes: usize,
}

impl Limits {
    /// The maximum length of a key, in bytes.
    pub const KEY_BYTES: usize = 255;

    /// The maximum total size of a member's keys, including [reserved](is_reserved) keys.
    pub(crate) fn total_bytes(&self) -> usize {
        self.member_bytes.saturating_add(self.member_bytes / 4)
    }

    /// The longest delta that a member accepts. Every release enforces this, so an owner must stay
    /// below it.
    pub(crate) fn delta_bytes(&self) -> usize {
        self.member_bytes.saturating_mul(2)
    }
}

/// Whether a key belongs to leader election, which must work even if the application has used up
/// its quota.
pub(crate) fn is_reserved(key: &str) -> bool {
    let prefixes = ["leader/", "candidate/", "resign/", "ledger/", "hook-warning/"];
    prefixes.iter().any(|prefix| key.starts_with(prefix))
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            value_bytes: 64 << 10,
            member_bytes: 1 << 20,
            shared_bytes: 64 << 20,
            datagram_bytes: 1_200,
        }
    }
}
