//! Claims about members, and the versions that order them.
//!
//! ```text
//! version = (generation, instance, terminal?, incarnation, status)      compared left to right
//!            alive < suspect < failed   |   terminal: closed < left < evicted  (incarnation 0)
//! ```
//! The order is total, so the join of any set of claims is the largest one.
//!
//! | field | set by | when |
//! |---|---|---|
//! | generation | the member | when it starts (as Unix time in ms), refutes a failure, or receives a larger claim about its name |
//! | instance | the member, as 64 random bits | when a process starts |
//! | terminal? | the member, an operator, or any node | when the member leaves, is evicted, or is forgotten (`closed`), respectively |
//! | incarnation | the member | when it refutes a suspicion |
//! | status | any node | when probes go unanswered |

use std::cmp::Ordering;
use std::fmt;

use crate::id::{Instance, MemberId};

/// How far a generation may be ahead of the receiver's clock: 2^38 ms, 8.7 years.
///
/// Generations start as the Unix time in milliseconds. Without this bound, a wild clock or a forged
/// claim could raise the generation of a name so far that no honest process supersedes it.
///
/// The bound counts from the highest time that the receiver has used, so correcting the receiver's
/// clock never excludes an admitted member. A joining node also accepts the generations of a peer
/// whose clock agrees with its own.
///
/// A refused process takes a lower generation once its clock is corrected. In no other case does
/// its version fall.
pub const MAX_GENERATION_LEAD: u64 = 1 << 38;

/// 1 December 2026, in Unix milliseconds. A clock that shows an earlier time is wrong.
pub(crate) const EARLIEST_CLOCK: u64 = 1_796_083_200_000;

/// 1 January 10000, in Unix milliseconds. No host's clock can be set to a later time.
pub(crate) const LATEST_CLOCK: u64 = 253_402_300_800_000;

/// Identifies one continuous period of a member's membership. A `Life` consists of the member's
/// generation number and the random id of its process. A new `Life` begins each time the member
/// restarts or rejoins after a failure.
///
/// Only the member itself increases its generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Life {
    /// A number that increases with each restart or rejoin. Its initial value is the Unix time at
    /// which the process started, in milliseconds.
    pub generation: u64,
    /// The random id of the member's process.
    pub instance: Instance,
}

/// The membership status of a member. The variants are ordered from lowest to highest precedence.
/// The precedence is used to merge conflicting updates about a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Status {
    /// The member is running, and is not suspected.
    Alive,
    /// The member did not answer probes. It can still refute the suspicion.
    Suspect,
    /// The member was declared dead. It may rejoin, even without a restart. Rejoining raises its
    /// generation number.
    Failed,
    /// The member is no longer in the cluster, and the reason for its removal has not been kept.
    /// The member can rejoin only with a higher generation number, for example after a restart.
    Closed,
    /// The member left gracefully. It can rejoin only with a higher generation number, for example
    /// after a restart.
    Left,
    /// An operator evicted the member. After the eviction expires, the member can rejoin with a
    /// higher generation number, for example after a restart.
    Evicted,
}

impl Status {
    /// All statuses, in the order of their declaration.
    pub const ALL: [Status; 6] = [
        Status::Alive,
        Status::Suspect,
        Status::Failed,
        Status::Closed,
        Status::Left,
        Status::Evicted,
    ];

    /// Whether the member is in the cluster: alive or suspect.
    pub fn is_live(self) -> bool {
        self <= Status::Suspect
    }

    /// Whether the status is `Left`, `Evicted` or `Closed` (removed for a reason that is no longer
    /// known). A member cannot refute these statuses by raising its incarnation number.
    pub fn is_terminal(self) -> bool {
        self >= Status::Closed
    }

    /// The status in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Status::Alive => "alive",
            Status::Suspect => "suspect",
            Status::Failed => "failed",
            Status::Closed => "closed",
            Status::Left => "left",
            Status::Evicted => "evicted",
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The version of a claim; larger versions win.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Version {
    life: Life,
    incarnation: u32,
    status: Status,
}

impl Version {
    /// A version of a claim. Terminal statuses always get incarnation 0.
    pub fn new(life: Life, incarnation: u32, status: Status) -> Version {
        let incarnation = if status.is_terminal() { 0 } else { incarnation };
        Version { life, incarnation, status }
    }

    /// The life that the claim is about.
    pub fn life(&self) -> Life {
        self.life
    }

    /// The member's counter within the life. It raises the counter to refute suspicions. 0 when
    /// terminal.
    pub fn incarnation(&self) -> u32 {
        self.incarnation
    }

    /// The claimed status.
    pub fn status(&self) -> Status {
        self.status
    }

    /// The same life and incarnation with another status.
    pub fn with_status(self, status: Status) -> Version {
        Version::new(self.life, self.incarnation, status)
    }
}

impl Ord for Version {
    fn cmp(&self, other: &Version) -> Ordering {
        let key = |v: &Version| {
            (v.life.generation, v.life.instance, v.status.is_terminal(), v.incarnation, v.status)
        };
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for Version {
    fn partial_cmp(&self, other: &Version) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Life { generation, instance } = self.life;
        write!(
            f,
            "{}({generation}.{:04x}/{})",
            self.status,
            instance.as_u64() >> 48,
            self.incarnation
        )
    }
}

/// The status of one member, as some member claims it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Claim {
    /// The member.
    pub id: MemberId,
    /// The status, and the life and incarnation that it is about.
    pub version: Version,
    /// In a name conflict, the other process that the member knew of when it took this generation.
    ///
    /// A process that finds itself here knows that the other one is alive and knows of it. This
    /// proof lets one of the two give way. Only the member itself sets this field.
    pub over: Option<Instance>,
}

impl Claim {
    /// The claimed status.
    pub fn status(&self) -> Status {
        self.version.status
    }

    /// The life that the claim is about.
    pub fn life(&self) -> Life {
        self.version.life
    }

    /// Whether the claimed status is alive or suspect.
    pub fn is_live(&self) -> bool {
        self.status().is_live()
    }

    /// The same claim with another status.
    pub fn with_status(self, status: Status) -> Claim {
        Claim { version: self.version.with_status(status), ..self }
    }
}
