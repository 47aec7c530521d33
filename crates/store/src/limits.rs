//! How much members may write.

/// How much a member may write. All members of a cluster must have the same limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The longest value.
    pub value_bytes: usize,
    /// The most that all keys of a member may take, with their values and 32 bytes each. The keys of leader election
    /// may take a quarter of it besides.
    pub member_bytes: usize,
    /// The most that all shared maps may take. The marks of deleted entries may take a quarter of it besides.
    pub shared_bytes: usize,
    /// The longest message in a datagram. Members may differ in this.
    pub datagram_bytes: usize,
}

impl Limits {
    /// The longest key.
    pub const KEY_BYTES: usize = 255;

    /// The most that all keys of a member may take, including the [reserved](is_reserved) ones.
    pub(crate) fn total_bytes(&self) -> usize {
        self.member_bytes.saturating_add(self.member_bytes / 4)
    }

    /// The longest delta that a member accepts. Every release enforces this, so an owner must stay below it.
    pub(crate) fn delta_bytes(&self) -> usize {
        self.member_bytes.saturating_mul(2)
    }
}

/// Whether a key belongs to leader election, which must work even if the application has used all of its room.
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
