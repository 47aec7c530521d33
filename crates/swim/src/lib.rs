//! The protocol engine of a Headcount node, sans-IO.
//!
//! An [`Engine`] takes datagrams, stream frames, the time and a random seed. It returns datagrams,
//! streams to open, the next timeout and events. It never reads a clock or opens a socket. The
//! runtime drives it with real ones, the simulator with virtual ones.
//!
//! The engine detects failures ([`Detector`]), and makes the member tables of all nodes equal by
//! gossip and anti-entropy ([`Exchange`]).

mod config;
mod detector;
mod engine;
mod event;
mod facts;
mod ground;
mod leave;
mod lifecycle;
mod member;
mod quorum;
mod reconnect;
mod session;
mod spread;
mod stats;
mod store_news;
mod timers;
mod transport;
mod view;
mod will;

pub use config::electorate::{Electorate, VOTERS_MAX};
pub use config::{Config, ConfigError, Detector, Exchange};
pub use detector::facts::Link;
pub use engine::Engine;
#[doc(hidden)]
pub use engine::facts::StoredFacts;
pub use engine::own::{Error, Identity};
pub use event::census::Census;
pub use event::{Event, SeedError};
pub use facts::settings::BanError;
pub use headcount_health::{
    Agreement, Basis, ClusterHealth, DEGRADING, HealthLevel, MissingCause, PeerHeartbeat,
    QuorumCount, QuorumVerdict,
};
pub use headcount_heartbeat::LinkCondition;
#[cfg(feature = "planted-bugs")]
pub use headcount_state::Rules;
pub use headcount_wire::{AttributesPool, Ban, Parameters, Will};
pub use lifecycle::Part;
pub use member::{Accusation, Member, Members, RESTART_GRACE};
pub use stats::{RoundTrips, Stats};
pub use store_news::{StoreInput, follow_members};
pub use transport::{StreamEnd, StreamId, StreamOpen, StreamStep, Transmit};
pub use will::{WillId, WillStep};
