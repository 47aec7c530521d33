//! The keys of members, and shared maps.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use headcount::Name;
use headcount::internal::{MapName, SharedEntry};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// One key of a member, or of a shared map.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct KeyValue {
    /// The member that wrote it. Left out for shared maps, which any member writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) member: Option<String>,
    /// The key.
    pub(crate) key: String,
    /// The value. Null if it is not UTF-8.
    pub(crate) value: Option<String>,
    /// The value in Base64, if it is not UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) value_base64: Option<String>,
}

impl KeyValue {
    pub(crate) fn new(member: Option<&Name>, key: &str, value: &[u8]) -> KeyValue {
        let text = std::str::from_utf8(value).ok().map(str::to_owned);
        let value_base64 = text.is_none().then(|| BASE64_STANDARD.encode(value));
        let member = member.map(Name::to_string);
        KeyValue { member, key: key.to_owned(), value: text, value_base64 }
    }

    /// A write of this key to a map, which is to be dated now.
    pub(crate) fn into_entry(self, map: MapName) -> Result<SharedEntry, String> {
        let value = Some(self.bytes()?.into());
        Ok(SharedEntry { map, key: self.key.into(), written_ms: 0, value })
    }

    /// The value, in either form.
    pub(crate) fn bytes(&self) -> Result<Vec<u8>, String> {
        match (&self.value, &self.value_base64) {
            (Some(text), None) => Ok(text.clone().into_bytes()),
            (None, Some(encoded)) => {
                let decoded = BASE64_STANDARD.decode(encoded);
                decoded.map_err(|error| format!("value_base64 is not Base64 ({error}); correct it"))
            }
            _ => Err("it needs one value; set either value or value_base64".to_owned()),
        }
    }
}

/// Entries to write to a shared map.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct EntryBatch {
    /// The entries, as a list of the map has them.
    pub(crate) entries: Vec<KeyValue>,
}

/// The state of an agent's writes to shared maps after a batch.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
pub(crate) struct BatchOutcome {
    /// Why a crash of this agent may lose some of its writes. `null` if all writes of this process are
    /// safe.
    pub(crate) warning: Option<String>,
    /// Whether they are still on their way, so that a later request may find them safe.
    pub(crate) delivering: bool,
    /// Changes when the agent restarts.
    pub(crate) process: String,
    /// The remaining capacity of all shared maps.
    pub(crate) room_bytes: usize,
    /// The time by which this agent dates and expires entries, in Unix milliseconds.
    #[serde(default)]
    pub(crate) unix_ms: u64,
}

/// A shared map.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
pub(crate) struct MapSummary {
    /// Name of the map.
    pub(crate) map: String,
    /// How long entries live after their last write, in seconds. `null`: for ever.
    pub(crate) lifetime_s: Option<u64>,
    /// Number of its entries.
    pub(crate) entries: usize,
}

/// What happened to the keys that a client follows.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum KeyChange {
    /// These are all keys. The client forgets any others.
    Snapshot {
        /// The keys.
        keys: Vec<KeyValue>,
    },
    /// The key has this value now.
    Set(KeyValue),
    /// The key was deleted or has expired, or its member failed, left or restarted.
    Deleted {
        /// The member. Left out for shared maps.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        member: Option<String>,
        /// The key.
        key: String,
    },
}
