use crate::limits::Limits;

/// Why a write was refused. A refused write changes nothing.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The key is empty or too long. Contains the key's length in bytes.
    #[error("the key has {0} bytes; use 1 to {max}", max = Limits::KEY_BYTES)]
    Key(usize),
    /// The key contains a control character.
    #[error("the key has a control character; use printable text")]
    Control,
    /// The name of a shared map is empty or too long. Contains the name's length in bytes.
    #[error("the name of the map has {0} bytes; use 1 to {max}", max = Limits::KEY_BYTES)]
    MapName(usize),
    /// The name of a shared map contains a control character.
    #[error("the name of the map has a control character; use printable text")]
    MapControl,
    /// The lifetime of a shared map is zero.
    #[error(
        "the map has a lifetime of zero; use 1 s or more, or no lifetime to keep entries for ever"
    )]
    ZeroLifetime,
    /// The value is too long.
    #[error(
        "the value of {key} has {bytes} bytes, and at most {max} are allowed; split it, or share a reference to it"
    )]
    Value {
        /// The key whose value is too long.
        key: String,
        /// The length of the value, in bytes.
        bytes: usize,
        /// The maximum length of a value, in bytes.
        max: usize,
    },
    /// A compare-and-swap failed: the key does not have the expected revision.
    #[error("{0} was changed meanwhile; read it again")]
    Changed(String),
    /// The write would exceed the limit on the total size of all shared maps.
    #[error(
        "the shared maps would take {bytes} bytes, and at most {max} are allowed; delete some entries first"
    )]
    Shared {
        /// The refused write would have raised the total size of all shared maps to this many
        /// bytes.
        bytes: usize,
        /// The maximum total size of all shared maps, in bytes.
        max: usize,
    },
    /// This node has reached its rate limit for publishing: 64 messages in five seconds.
    #[error("64 messages were published in the last 5 s; wait, or put several into one")]
    TooFast,
    /// The timestamp of a write to a shared map is more than an hour ahead of this node's clock.
    /// Each write advances an entry's timestamp by at least 1 ms, so a lasting rate above 1,000
    /// writes a second causes this too.
    #[error(
        "the time of the write is more than an hour ahead, because a clock is wrong or the entry gets more than \
         1,000 writes a second; correct the clock or the timestamp, or write less often"
    )]
    Ahead,
    /// The write would exceed the limit on the total size of this member's keys and values.
    #[error(
        "the keys of this member would take {bytes} bytes, and at most {max} are allowed; delete some first"
    )]
    Total {
        /// The refused write would have raised the size of this member's keys and values to this
        /// many bytes.
        bytes: usize,
        /// The maximum total size of this member's keys and values, in bytes.
        max: usize,
    },
    /// The node has begun to leave, so a write to a shared map would reach no other member.
    #[error(
        "this node is leaving, and has handed over the shared maps; write through another node"
    )]
    Leaving,
    /// The node has stopped, so the write would reach no other member.
    #[error("this node has stopped; start a new one")]
    Stopped,
}

/// Shows the message, because `?` in `main` prints this form.
impl std::fmt::Debug for Error {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}
