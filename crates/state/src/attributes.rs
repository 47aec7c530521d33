//! What a member publishes about itself: name, address, readiness, tags.
//!
//! Attributes and claims are separate lattices. So an attribute change never refutes a suspicion,
//! and a suspicion never hides an attribute change.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use xxhash_rust::xxh3::xxh3_64;

use crate::claim::Life;
use crate::id::{MemberId, Name};
use crate::keys::KeyIds;
use crate::text::is_control;

/// A member's tags: small key-value pairs that describe the member and are gossiped to its peers.
pub type Tags = BTreeMap<String, String>;

/// The most bytes of a member's tags, keys and values together.
pub const MAX_TAG_BYTES: usize = 256;

/// The most tags of a member. Together with [`MAX_TAG_BYTES`] this keeps every record within the
/// default datagram budget.
pub const MAX_TAGS: usize = 32;

/// The most bytes of a zone name.
pub const MAX_ZONE_BYTES: usize = 32;

/// The most members that a member may list as unreachable.
pub const MAX_UNREACHABLE: usize = 8;

/// The version of a member's attributes, compared field by field. Only the member itself raises it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AttributesVersion {
    /// The life in which the member published them.
    pub life: Life,
    /// The member's counter of attribute changes within the life.
    pub counter: u32,
    /// [`Attributes::digest`] as the member computed it. So two contents never share a version,
    /// even if two processes resumed from one snapshot. 0 if unknown.
    pub digest: u32,
}

impl AttributesVersion {
    /// A version without a digest.
    pub fn new(life: Life, counter: u32) -> AttributesVersion {
        AttributesVersion { life, counter, digest: 0 }
    }
}

/// Whether the application on a member is ready for work. This state is independent of the
/// membership status, such as alive or suspect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Serving {
    /// Not yet ready for work.
    Starting,
    /// Ready for work.
    #[default]
    Serving,
    /// The application is finishing its current work, and should receive no new work.
    Draining,
    /// The application is running, but cannot accept work.
    NotServing,
}

impl Serving {
    /// All serving states.
    pub const ALL: [Serving; 4] =
        [Serving::Starting, Serving::Serving, Serving::Draining, Serving::NotServing];

    /// The name of the state in snake case, such as `not_serving`.
    pub fn as_str(self) -> &'static str {
        match self {
            Serving::Starting => "starting",
            Serving::Serving => "serving",
            Serving::Draining => "draining",
            Serving::NotServing => "not_serving",
        }
    }
}

impl fmt::Display for Serving {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for Serving {
    type Err = AttributesError;
    fn from_str(text: &str) -> Result<Serving, AttributesError> {
        Serving::ALL
            .into_iter()
            .find(|state| state.as_str() == text)
            .ok_or_else(|| AttributesError::Serving(text.to_owned()))
    }
}

/// The protocol versions that a member supports, both ends included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProtocolRange {
    /// The oldest supported version.
    pub min: u32,
    /// The newest supported version.
    pub max: u32,
}

impl ProtocolRange {
    /// The newest version in both ranges.
    pub fn common(self, other: ProtocolRange) -> Option<u32> {
        let newest = self.max.min(other.max);
        (newest >= self.min.max(other.min)).then_some(newest)
    }
}

impl fmt::Display for ProtocolRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..={}", self.min, self.max)
    }
}

/// What a member publishes about itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Attributes {
    /// Larger versions replace smaller ones.
    pub version: AttributesVersion,
    /// The member's name. Its id is the hash of the name.
    pub name: Name,
    /// The address for datagrams and streams.
    pub address: SocketAddr,
    /// Whether the application is ready for work.
    pub serving: Serving,
    /// The failure zone. Empty if unknown.
    pub zone: String,
    /// The member's tags.
    pub tags: Tags,
    /// The protocol versions that the member supports.
    pub protocol: ProtocolRange,
    /// Live members that this member cannot reach though others can. At most [`MAX_UNREACHABLE`],
    /// in ascending order of ids, without duplicates.
    pub unreachable: Vec<MemberId>,
    /// The keys with which the member opens frames.
    pub keys: KeyIds,
}

/// Why attributes are invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AttributesError {
    /// The tags take too many bytes.
    #[error(
        "the tags take {0} bytes, keys and values together; at most {MAX_TAG_BYTES} are allowed"
    )]
    TagsTooLarge(usize),
    /// There are too many tags.
    #[error("there are {0} tags; at most {MAX_TAGS} are allowed")]
    TooManyTags(usize),
    /// A tag has an empty key.
    #[error("a tag has an empty key")]
    EmptyKey,
    /// A tag has a control character in its key or value.
    #[error("the tag {0:?} has a control character; remove it")]
    TagControl(String),
    /// The zone name is too long.
    #[error("the zone name has {0} bytes; at most {MAX_ZONE_BYTES} are allowed")]
    ZoneTooLong(usize),
    /// The zone name has a control character.
    #[error("the zone name {0:?} has a control character; remove it")]
    ZoneControl(String),
    /// The text is not a serving state.
    #[error("{0:?} is not a serving state; use starting, serving, draining or not_serving")]
    Serving(String),
    /// The protocol range is empty.
    #[error("the protocol range {0} is empty")]
    Protocol(ProtocolRange),
    /// The list of unreachable members is too long.
    #[error("{0} members are listed as unreachable; at most {MAX_UNREACHABLE} are allowed")]
    TooManyUnreachable(usize),
    /// The list of unreachable members is not in ascending order, or has duplicates.
    #[error("the unreachable members are not in ascending order of ids, or one is listed twice")]
    UnreachableOrder,
}

impl Attributes {
    /// The first attributes of a life: serving, without zone, tags and encryption keys.
    pub fn new(name: Name, address: SocketAddr, life: Life, protocol: ProtocolRange) -> Attributes {
        Attributes {
            version: AttributesVersion::new(life, 0),
            name,
            address,
            serving: Serving::Serving,
            zone: String::new(),
            tags: Tags::new(),
            protocol,
            unreachable: Vec::new(),
            keys: KeyIds::PLAIN,
        }
    }

    /// A hash of everything but the version, never 0. Attributes that later versions add are not
    /// part of it, because older ones could not check it.
    pub fn digest(&self) -> u32 {
        let mut text = format!(
            "{}\n{}\n{}\n{}\n{}\n",
            self.name, self.address, self.serving, self.zone, self.protocol
        );
        // No text has control characters, so no two contents give the same bytes.
        self.tags.iter().for_each(|(key, value)| text.extend([key, "\t", value, "\n"]));
        self.unreachable.iter().for_each(|id| text.push_str(&format!("{id}\n")));
        (xxh3_64(text.as_bytes()) as u32).max(1)
    }

    /// The same attributes with their digest in the version.
    #[must_use]
    pub fn with_digest(mut self) -> Attributes {
        self.version.digest = self.digest();
        self
    }

    /// Whether the digest in the version is that of the contents, if there is one.
    pub fn is_intact(&self) -> bool {
        self.version.digest == 0 || self.version.digest == self.digest()
    }

    /// Checks tags, zone, protocol range and unreachable members.
    ///
    /// # Errors
    /// The first bound that is broken.
    pub fn check(&self) -> Result<(), AttributesError> {
        let bytes: usize = self.tags.iter().map(|(k, v)| k.len() + v.len()).sum();
        if bytes > MAX_TAG_BYTES {
            return Err(AttributesError::TagsTooLarge(bytes));
        }
        if self.tags.len() > MAX_TAGS {
            return Err(AttributesError::TooManyTags(self.tags.len()));
        }
        if self.tags.contains_key("") {
            return Err(AttributesError::EmptyKey);
        }
        let is_unsafe = |text: &str| text.chars().any(is_control);
        if let Some((key, _)) = self.tags.iter().find(|(k, v)| is_unsafe(k) || is_unsafe(v)) {
            return Err(AttributesError::TagControl(key.clone()));
        }

        if self.zone.len() > MAX_ZONE_BYTES {
            return Err(AttributesError::ZoneTooLong(self.zone.len()));
        }
        if is_unsafe(&self.zone) {
            return Err(AttributesError::ZoneControl(self.zone.clone()));
        }

        if self.protocol.min > self.protocol.max {
            return Err(AttributesError::Protocol(self.protocol));
        }

        if self.unreachable.len() > MAX_UNREACHABLE {
            return Err(AttributesError::TooManyUnreachable(self.unreachable.len()));
        }
        if !self.unreachable.is_sorted_by(|one, next| one < next) {
            return Err(AttributesError::UnreachableOrder);
        }

        Ok(())
    }
}
