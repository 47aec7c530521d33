//! Entries that name their map and their timestamp, as a backup needs them.

use std::num::NonZeroU32;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use headcount::internal::{MapName, SharedEntry};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::state::KeyValue;

/// An entry of a shared map, as in a line of a backup.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct MapEntry {
    /// Name of the map.
    map: String,
    /// How long the map's entries live after their last write, in seconds. `null`: for ever.
    #[schema(value_type = Option<u32>, minimum = 1)]
    lifetime_s: Option<NonZeroU32>,
    /// The key.
    key: String,
    /// The value, if it is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    /// Any other value, in Base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    /// When it was written, in Unix milliseconds.
    written_ms: u64,
}

/// The key of an entry of a shared map.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct MapKey {
    /// Name of the map.
    map: String,
    /// How long the map's entries live after their last write, in seconds. `null`: for ever.
    #[schema(value_type = Option<u32>, minimum = 1)]
    lifetime_s: Option<NonZeroU32>,
    /// The key.
    key: String,
}

/// Entries to restore, and entries to delete.
#[derive(Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct RestoreBatch {
    /// An entry with a lifetime keeps its timestamp, unless that is 0, and is skipped if it has
    /// expired. Other entries are dated now. An entry that would lose to a later write or deletion is
    /// dated 1 ms after it.
    entries: Vec<MapEntry>,
    /// The entries to delete.
    deletions: Vec<MapKey>,
}

impl From<&SharedEntry> for MapEntry {
    fn from(entry: &SharedEntry) -> MapEntry {
        let value = entry.value.as_deref().unwrap_or_default();
        // JSON takes six bytes for each of the other control characters.
        let is_short = |byte: &u8| *byte >= b' ' || b"\t\n\r".contains(byte);
        let text = str::from_utf8(value).ok().filter(|_| value.iter().all(is_short));
        MapEntry {
            map: entry.map.name.to_string(),
            lifetime_s: NonZeroU32::new(entry.map.lifetime_s),
            key: entry.key.to_string(),
            value: text.map(str::to_owned),
            value_base64: text.is_none().then(|| BASE64_STANDARD.encode(value)),
            written_ms: entry.written_ms,
        }
    }
}

impl TryFrom<MapEntry> for SharedEntry {
    type Error = String;

    fn try_from(entry: MapEntry) -> Result<SharedEntry, String> {
        let MapEntry { map, lifetime_s, key, value, value_base64, written_ms } = entry;
        let listed = KeyValue { member: None, key, value, value_base64 };
        Ok(SharedEntry { written_ms, ..listed.into_entry(map_name(map, lifetime_s))? })
    }
}

impl RestoreBatch {
    /// An entry without a value is a deletion.
    pub(crate) fn new(entries: &[SharedEntry]) -> RestoreBatch {
        let mut batch = RestoreBatch::default();
        for entry in entries {
            match entry.value {
                Some(_) => batch.entries.push(entry.into()),
                None => batch.deletions.push(MapKey {
                    map: entry.map.name.to_string(),
                    lifetime_s: NonZeroU32::new(entry.map.lifetime_s),
                    key: entry.key.to_string(),
                }),
            }
        }
        batch
    }

    pub(crate) fn into_entries(self) -> Result<Vec<SharedEntry>, String> {
        let deletions = self.deletions.into_iter().map(|MapKey { map, lifetime_s, key }| {
            let map = map_name(map, lifetime_s);
            Ok(SharedEntry { map, key: key.into(), written_ms: 0, value: None })
        });
        self.entries.into_iter().map(SharedEntry::try_from).chain(deletions).collect()
    }
}

fn map_name(name: String, lifetime_s: Option<NonZeroU32>) -> MapName {
    MapName { name: name.into(), lifetime_s: lifetime_s.map_or(0, NonZeroU32::get) }
}
