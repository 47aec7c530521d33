//! Reads a table that has the keys of a released struct, which cannot gain fields, and further
//! keys.
//!
//! `#[serde(flatten)]` cannot read such a table, because errors would lose their lines and the list
//! of valid keys.

use std::fmt;
use std::marker::PhantomData;

use serde::de::value::{self, MapAccessDeserializer, StrDeserializer};
use serde::de::{DeserializeSeed, Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// The values of the further keys.
pub(super) trait FurtherKeys: Default {
    const KEYS: &[&str];

    /// Reads the value of one of these keys.
    fn read<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<(), A::Error>;
}

/// Reads the struct `T` and the further keys `V`. `expecting` describes the table in an error.
pub(super) fn read<'de, D: Deserializer<'de>, T: Deserialize<'de>, V: FurtherKeys>(
    input: D,
    expecting: &'static str,
) -> Result<(T, V), D::Error> {
    input.deserialize_map(TableVisitor { expecting, result: PhantomData })
}

struct TableVisitor<T, V> {
    expecting: &'static str,
    result: PhantomData<(T, V)>,
}

impl<'de, T: Deserialize<'de>, V: FurtherKeys> Visitor<'de> for TableVisitor<T, V> {
    type Value = (T, V);

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.expecting)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        let mut entries = Entries { map, further: V::default() };
        Ok((T::deserialize(MapAccessDeserializer::new(&mut entries))?, entries.further))
    }
}

/// Keeps the values of the further keys, and passes all other entries on.
struct Entries<A, V> {
    map: A,
    further: V,
}

impl<'de, A: MapAccess<'de>, V: FurtherKeys> MapAccess<'de> for Entries<A, V> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        mut seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        while let Some(key) = self.map.next_key_seed(KeySeed { seed, further: V::KEYS })? {
            match key {
                Key::Field(field) => return Ok(Some(field)),
                Key::Further { key, unused_seed } => {
                    self.further.read(&key, &mut self.map)?;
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
    Further { key: String, unused_seed: K },
}

/// Reads a [`Key`]. The inner seed reads the name of a field of the struct.
struct KeySeed<K> {
    seed: K,
    further: &'static [&'static str],
}

impl<'de, K: DeserializeSeed<'de>> DeserializeSeed<'de> for KeySeed<K> {
    type Value = Key<K, K::Value>;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Self::Value, D::Error> {
        let (KeySeed { seed, further }, key) = (self, String::deserialize(input)?);
        if further.contains(&&*key) {
            return Ok(Key::Further { key, unused_seed: seed });
        }
        let field = seed.deserialize(StrDeserializer::<value::Error>::new(&key));
        // The error ends with the list of valid keys.
        field.map(Key::Field).map_err(|error| {
            let error = error.to_string();
            let keys = further.iter().map(|key| format!(", `{key}`"));
            let unlisted = String::from_iter(keys.filter(|key| !error.contains(key)));
            D::Error::custom(error + &unlisted)
        })
    }
}
