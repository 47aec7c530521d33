//! Reads a table that has the keys of a released struct, which cannot gain fields, and one further key.
//!
//! `#[serde(flatten)]` cannot read such a table, because errors would lose their lines and the list of valid keys.

use std::fmt;
use std::marker::PhantomData;

use serde::de::value::{self, MapAccessDeserializer, StrDeserializer};
use serde::de::{DeserializeSeed, Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// Reads the struct `T`, and the value `V` of the key `further`. `expecting` describes the table in an error.
pub(super) fn read<'de, D, T, V>(
    input: D,
    further: &'static str,
    expecting: &'static str,
) -> Result<(T, Option<V>), D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
    V: Deserialize<'de>,
{
    input.deserialize_map(TableVisitor { further, expecting, result: PhantomData })
}

struct TableVisitor<T, V> {
    further: &'static str,
    expecting: &'static str,
    result: PhantomData<(T, V)>,
}

impl<'de, T: Deserialize<'de>, V: Deserialize<'de>> Visitor<'de> for TableVisitor<T, V> {
    type Value = (T, Option<V>);

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.expecting)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        let mut entries = Entries { map, further: self.further, value: None };
        Ok((T::deserialize(MapAccessDeserializer::new(&mut entries))?, entries.value))
    }
}

/// Keeps the value of the further key, and passes all other entries on.
struct Entries<A, V> {
    map: A,
    further: &'static str,
    value: Option<V>,
}

impl<'de, A: MapAccess<'de>, V: Deserialize<'de>> MapAccess<'de> for Entries<A, V> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        mut seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        while let Some(key) = self.map.next_key_seed(KeySeed { seed, further: self.further })? {
            match key {
                Key::Field(field) => return Ok(Some(field)),
                Key::Further { unused_seed } => {
                    self.value = Some(self.map.next_value()?);
                    seed = unused_seed;
                }
            }
        }
        Ok(None)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.map.next_value_seed(seed)
    }
}

enum Key<K, F> {
    Field(F),
    Further { unused_seed: K },
}

/// Reads a [`Key`]. The inner seed reads the name of a field of the struct.
struct KeySeed<K> {
    seed: K,
    further: &'static str,
}

impl<'de, K: DeserializeSeed<'de>> DeserializeSeed<'de> for KeySeed<K> {
    type Value = Key<K, K::Value>;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Self::Value, D::Error> {
        let (KeySeed { seed, further }, key) = (self, String::deserialize(input)?);
        if key == further {
            return Ok(Key::Further { unused_seed: seed });
        }
        let field = seed.deserialize(StrDeserializer::<value::Error>::new(&key));
        // The error ends with the list of valid keys.
        field.map(Key::Field).map_err(|error| D::Error::custom(format!("{error}, `{further}`")))
    }
}
