//! The configured list of voters.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

/// The voters of a cluster. All members have the same list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voters {
    /// Sorted.
    pub(crate) names: Vec<String>,
    pub(crate) heartbeat: Duration,
}

/// The number of voters is not 1, 3 or 5.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0} voters are no good choice: name 3, which go on if one fails, 5, which go on if two fail, or 1 to try it out"
)]
pub struct WrongCount(usize);

impl Voters {
    /// Names 1, 3 or 5 members.
    pub fn new<S: Into<String>>(names: impl IntoIterator<Item = S>) -> Result<Voters, WrongCount> {
        let names: BTreeSet<String> = names.into_iter().map(Into::into).collect();
        match names.len() {
            1 | 3 | 5 => {
                let names = names.into_iter().collect();
                Ok(Voters { names, heartbeat: Duration::from_millis(50) })
            }
            count => Err(WrongCount(count)),
        }
    }

    /// Sets the heartbeat, the unit of the voters' timeouts: 50 ms by default, and clamped to between
    /// 10 ms and 10 s. The Raft leader contacts its followers every three heartbeats. It is replaced
    /// after 7 to 8 heartbeats of silence, or later if the voters' calls or disk writes are slow.
    pub fn heartbeat(self, heartbeat: Duration) -> Voters {
        let heartbeat = heartbeat.clamp(Duration::from_millis(10), Duration::from_secs(10));
        Voters { heartbeat, ..self }
    }
}

impl fmt::Display for Voters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names.join(", "))
    }
}
