//! Lists the keys of a configuration type, so that the serde types are the only place that names them.
//!
//! A [`Probe`] leads a type's `Deserialize` implementation to one key. It then fails with the kind of value that the
//! implementation requests there.

use serde::de::value::MapDeserializer;
use serde::de::{self, DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use std::any::type_name;
use std::fmt;
use std::path::PathBuf;

/// A key that holds a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Key {
    /// The tables that contain it, outermost first.
    pub tables: Vec<&'static str>,
    pub name: &'static str,
    pub kind: Kind,
}

/// The kind of value that a key holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    Path,
    Boolean,
    List,
    /// A number, or a type that accepts several kinds.
    Other,
}

/// Returns all keys of `T`, including those of nested tables.
pub(super) fn keys<T: DeserializeOwned>() -> Vec<Key> {
    let mut keys = Vec::new();
    let mut paths: Vec<Vec<&'static str>> = vec![Vec::new()];
    while let Some(mut path) = paths.pop() {
        match T::deserialize(Probe(&path)) {
            Err(Found::Table(names)) => paths.extend(names.iter().map(|name| [&path[..], &[*name]].concat())),
            Err(Found::Value(kind)) => {
                if let Some(name) = path.pop() {
                    keys.push(Key { tables: path, name, kind });
                }
            }
            Ok(_) => {}
        }
    }
    keys
}

/// A document that contains only the given path.
struct Probe<'a>(&'a [&'static str]);

/// What a [`Probe`] finds at the end of its path.
#[derive(Debug, thiserror::Error)]
#[error("{self:?}")]
enum Found {
    Table(&'static [&'static str]),
    Value(Kind),
}

impl de::Error for Found {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Found::Value(Kind::Other)
    }
}

impl IntoDeserializer<'_, Found> for Probe<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Found;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Found> {
        let Some((name, rest)) = self.0.split_first() else { return Err(Found::Table(names)) };
        visitor.visit_map(MapDeserializer::new(std::iter::once((*name, Probe(rest)))))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Found> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Found> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Found> {
        self.deserialize_string(visitor)
    }

    fn deserialize_string<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Found> {
        let is_path = type_name::<V::Value>() == type_name::<PathBuf>();
        Err(Found::Value(if is_path { Kind::Path } else { Kind::Text }))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, Found> {
        Err(Found::Value(Kind::Text))
    }

    fn deserialize_bool<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Found> {
        Err(Found::Value(Kind::Boolean))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Found> {
        Err(Found::Value(Kind::List))
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Found> {
        Err(Found::Value(Kind::Other))
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char bytes byte_buf unit unit_struct tuple tuple_struct map identifier
        ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::{Deserialize, Serialize};

    #[derive(Deserialize, Serialize)]
    #[serde(deny_unknown_fields)]
    struct Outer {
        names: Vec<String>,
        inner: Option<Inner>,
        inner_count: u32,
    }

    #[derive(Deserialize, Serialize)]
    struct Inner {
        file: Option<PathBuf>,
        #[serde(rename = "on")]
        enabled: bool,
        address: std::net::SocketAddr,
    }

    #[test]
    fn the_keys_of_nested_and_optional_tables_are_listed_with_their_kinds() {
        let mut found: Vec<_> = keys::<Outer>().iter().map(|key| (key.tables.join("."), key.name, key.kind)).collect();
        found.sort_by_key(|(_, name, _)| *name);
        let expected = [
            ("inner", "address", Kind::Text),
            ("inner", "file", Kind::Path),
            ("", "inner_count", Kind::Other),
            ("", "names", Kind::List),
            ("inner", "on", Kind::Boolean),
        ];
        assert_eq!(found, expected.map(|(table, name, kind)| (table.to_owned(), name, kind)));
    }
}
