//! The table `[engine]` of a scenario file: the keys of [`EngineSettings`], which cannot gain fields, and further keys.
//!
//! `#[serde(flatten)]` cannot read the table, because errors would lose their lines and the list of valid keys.

use std::fmt;

use headcount_swim::GossipMode;
use serde::de::value::{self, MapAccessDeserializer, StrDeserializer};
use serde::de::{DeserializeSeed, Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::{EngineSettings, gossip};

#[derive(Default, PartialEq, Serialize)]
pub(super) struct EngineTable {
    #[serde(flatten)]
    pub(super) settings: EngineSettings,
    #[serde(with = "gossip", skip_serializing_if = "Option::is_none")]
    pub(super) gossip: Option<GossipMode>,
}

impl<'de> Deserialize<'de> for EngineTable {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<EngineTable, D::Error> {
        input.deserialize_map(TableVisitor)
    }
}

struct TableVisitor;

impl<'de> Visitor<'de> for TableVisitor {
    type Value = EngineTable;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table of engine settings")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<EngineTable, A::Error> {
        let mut entries = Entries { map, gossip: None };
        let settings = EngineSettings::deserialize(MapAccessDeserializer::new(&mut entries))?;
        Ok(EngineTable { settings, gossip: entries.gossip })
    }
}

/// Keeps the values of the further keys, and passes all other entries on to [`EngineSettings`].
struct Entries<A> {
    map: A,
    gossip: Option<GossipMode>,
}

#[derive(Deserialize)]
#[serde(transparent)]
struct GossipValue(#[serde(with = "gossip")] Option<GossipMode>);

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Entries<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        mut seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        while let Some(key) = self.map.next_key_seed(KeySeed(seed))? {
            match key {
                Key::Field(field) => return Ok(Some(field)),
                Key::Gossip { unused_seed } => {
                    self.gossip = self.map.next_value::<GossipValue>()?.0;
                    seed = unused_seed;
                }
            }
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.map.next_value_seed(seed)
    }
}

enum Key<K, F> {
    Field(F),
    Gossip { unused_seed: K },
}

/// Reads a [`Key`]. The inner seed reads the name of a field of [`EngineSettings`].
struct KeySeed<K>(K);

impl<'de, K: DeserializeSeed<'de>> DeserializeSeed<'de> for KeySeed<K> {
    type Value = Key<K, K::Value>;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Self::Value, D::Error> {
        match String::deserialize(input)?.as_str() {
            "gossip" => Ok(Key::Gossip { unused_seed: self.0 }),
            key => {
                let field = self.0.deserialize(StrDeserializer::<value::Error>::new(key));
                // The error ends with the list of valid keys.
                field
                    .map(Key::Field)
                    .map_err(|error| D::Error::custom(format!("{error}, `gossip`")))
            }
        }
    }
}
