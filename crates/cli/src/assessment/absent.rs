//! Why the peers of a node's state file, and of its latest silence, are absent.

use std::collections::BTreeMap;

/// Why a peer is absent.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Absence {
    /// The agent has seen the peer fail, and still expects it.
    Silent,
    /// The agent expects the peer, but knows it only from the state file.
    Saved,
    /// The peer's host or a firewall refuses connections, or the state file lists the peer as dead.
    Refused,
    /// The crash is proven.
    Dead,
    /// The peer has left, or is evicted or forgotten.
    Removed,
}

impl Absence {
    fn as_str(self) -> &'static str {
        match self {
            Absence::Silent => "silent",
            Absence::Saved => "saved",
            Absence::Refused => "refused",
            Absence::Dead => "dead",
            Absence::Removed => "removed",
        }
    }
}

/// The reasons by the names of the peers. They are text, because later releases may add reasons.
pub(crate) type AbsentPeers = BTreeMap<String, String>;

/// The names of the peers that are absent for one of these reasons.
pub(crate) fn absent_for<'a>(
    reasons: &[Absence],
    peers: &'a AbsentPeers,
) -> impl Iterator<Item = &'a String> {
    peers.iter().filter(|(_, text)| reasons.iter().any(|it| it.as_str() == *text)).map(|it| it.0)
}
