//! The settings that [`Config`](super::Config) has no field for.

/// The settings of an engine in addition to its [`Config`](crate::Config), for
/// [`Engine::with_settings`](crate::Engine::with_settings).
///
/// Programs construct a `Config` field by field, so it cannot gain fields. This type is opaque, and
/// later releases may add settings to it.
///
/// ```
/// use headcount_swim::{GossipMode, Settings};
///
/// let settings = Settings::default().with_gossip(GossipMode::Tables);
/// assert_eq!(settings.gossip(), GossipMode::Tables);
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Settings {
    gossip: GossipMode,
}

impl Settings {
    /// Sets what the node gossips. Default: [`GossipMode::Changes`].
    #[must_use]
    pub fn with_gossip(mut self, mode: GossipMode) -> Settings {
        self.gossip = mode;
        self
    }

    /// What the node gossips.
    pub fn gossip(&self) -> GossipMode {
        self.gossip
    }
}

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
