//! The gossip modes.

/// What a node gossips to its peers. Members with different modes form one cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum GossipMode {
    /// Sends each changed record to a few peers. Idle traffic does not depend on the size of the
    /// cluster.
    #[default]
    Changes,
    /// Sends the whole member table to [`Config::gossip_fanout`](crate::Config::gossip_fanout)
    /// random peers that have not failed: once per protocol period, and at once after a change.
    /// Each peer gets at most 16 datagrams per round. A larger table is sent over several rounds,
    /// each of which begins with the newest records.
    Tables,
}

impl GossipMode {
    /// Every mode.
    pub const ALL: &[GossipMode] = &[GossipMode::Changes, GossipMode::Tables];

    /// The name in lower case, as in configuration files and output.
    pub const fn as_str(self) -> &'static str {
        match self {
            GossipMode::Changes => "changes",
            GossipMode::Tables => "tables",
        }
    }

    /// Looks up a mode by name. Returns `None` if the name is unknown.
    pub fn from_name(name: &str) -> Option<GossipMode> {
        GossipMode::ALL.iter().copied().find(|mode| mode.as_str() == name)
    }
}
