//! Reads a value that has one of a few names. Every error lists the names, and their words may be
//! joined as tables and commands do: `not_serving`, `not serving` or `not-serving`.

use std::fmt;

use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, IntoDeserializer, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};

/// Reads an enum that derives `Deserialize`.
pub(crate) fn variant<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    input: D,
) -> Result<T, D::Error> {
    T::deserialize(EnumInput(input))
}

/// Reads an optional enum that derives `Deserialize`.
pub(crate) fn optional_variant<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    input: D,
) -> Result<Option<T>, D::Error> {
    #[derive(Deserialize)]
    #[serde(transparent, bound = "T: Deserialize<'de>")]
    struct Present<T>(#[serde(deserialize_with = "variant")] T);
    Ok(Option::<Present<T>>::deserialize(input)?.map(|present| present.0))
}

/// Reads one of `names`.
pub(crate) fn one_of<'de, D: Deserializer<'de>>(
    input: D,
    names: &'static [&'static str],
) -> Result<&'static str, D::Error> {
    input.deserialize_str(Names(names))
}

struct Names(&'static [&'static str]);

impl Visitor<'_> for Names {
    type Value = &'static str;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "one of `{}`", self.0.join("`, `"))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<&'static str, E> {
        let wanted = text.replace([' ', '-'], "_");
        let found = self.0.iter().copied().find(|name| *name == wanted);
        found.ok_or_else(|| E::unknown_variant(text, self.0))
    }
}

/// Serde tells the names of an enum's variants only to the deserializer.
struct EnumInput<D>(D);

impl<'de, D: Deserializer<'de>> Deserializer<'de> for EnumInput<D> {
    type Error = D::Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_any(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.0.deserialize_any(Variant { names: Names(variants), visitor })
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

struct Variant<V> {
    names: Names,
    visitor: V,
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Variant<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.names.expecting(f)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<V::Value, E> {
        let name = self.names.visit_str::<E>(text)?;
        // The name is valid, so only its value can be missing.
        self.visitor
            .visit_enum(name.into_deserializer())
            .map_err(|_: E| E::custom(format!("`{text}` needs a value; write {{ {text} = ... }}")))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<V::Value, A::Error> {
        let value = self.visitor.visit_enum(MapAccessDeserializer::new(&mut map))?;
        match map.next_key::<String>()? {
            Some(extra) => {
                Err(A::Error::custom(format!("takes one key; remove `{extra}` or the other key")))
            }
            None => Ok(value),
        }
    }
}
