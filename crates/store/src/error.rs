use crate::limits::Limits;

/// Why a write is refused. Nothing has changed then.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The key is empty or too long.
    #[error("the key has {0} bytes; use 1 to {max}", max = Limits::KEY_BYTES)]
    Key(usize),
    /// The key has a control character.
    #[error("the key has a control character; use printable text")]
    Control,
    /// The value is too long.
    #[error(
        "the value of {key} has {bytes} bytes, and at most {max} are allowed; split it, or share a reference to it"
    )]
    Value {
        /// Its key.
        key: String,
        /// Its length.
        bytes: usize,
        /// The longest value.
        max: usize,
    },
    /// The key does not have the expected revision.
    #[error("{0} was changed meanwhile; read it again")]
    Changed(String),
    /// All shared maps together would take too much memory at all members.
    #[error(
        "the shared maps would take {bytes} bytes, and at most {max} are allowed; delete some entries first"
    )]
    Shared {
        /// Bytes after the write.
        bytes: usize,
        /// The most that they may take.
        max: usize,
    },
    /// Too many messages were published lately.
    #[error("64 messages were published in the last 5 s; wait, or put several into one")]
    TooFast,
    /// The time of a write to a shared map is more than an hour ahead.
    #[error(
        "the time of the write is more than an hour ahead; correct it, or the clock of this host"
    )]
    Ahead,
    /// The keys and values of this member would take too much memory at all members.
    #[error(
        "the keys of this member would take {bytes} bytes, and at most {max} are allowed; delete some first"
    )]
    Total {
        /// Bytes after the write.
        bytes: usize,
        /// The most that a member may take.
        max: usize,
    },
    /// The node has stopped, so the write would reach no other member.
    #[error("this node has stopped; start a new one")]
    Stopped,
}
