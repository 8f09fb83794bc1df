//! JSON values that know their position, for error messages.

use serde::de::{Deserialize, Deserializer, Error, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt;

/// A position in a document. Lines and columns count from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    pub line: usize,
    /// The column, in characters.
    pub column: usize,
}

/// An unparsed JSON value. Its children are parsed on demand, so deep nesting causes no recursion.
#[derive(Clone, Copy)]
pub(crate) struct Node<'a> {
    document: &'a str,
    /// The value's slice of `document`, without surrounding whitespace.
    raw: &'a str,
}

impl<'a> Node<'a> {
    /// The root value, or `None` if `document` is not JSON.
    pub fn document(document: &'a str) -> Option<Self> {
        let value: &RawValue = serde_json::from_str(document).ok()?;
        Some(Node { document, raw: value.get() })
    }

    fn child(self, value: &'a RawValue) -> Self {
        Node { raw: value.get(), ..self }
    }

    /// The members in order. `None` if this is not an object or has duplicate names, on which parsers disagree.
    pub fn members(self) -> Option<Vec<(String, Node<'a>)>> {
        let Members(members) = serde_json::from_str(self.raw).ok()?;
        Some(members.into_iter().map(|(name, value)| (name, self.child(value))).collect())
    }

    /// The elements, or `None` if this is not an array.
    pub fn items(self) -> Option<Vec<Node<'a>>> {
        let items: Vec<&'a RawValue> = serde_json::from_str(self.raw).ok()?;
        Some(items.into_iter().map(|value| self.child(value)).collect())
    }

    pub fn text(self) -> Option<String> {
        serde_json::from_str(self.raw).ok()
    }

    /// A string's contents, or the source text of a number or boolean.
    pub fn scalar(self) -> Option<String> {
        let is_plain = !matches!(self.raw.as_bytes().first(), Some(b'"' | b'[' | b'{' | b'n') | None);
        if is_plain { Some(self.raw.to_owned()) } else { self.text() }
    }

    fn start(self) -> usize {
        self.raw.as_ptr().addr() - self.document.as_ptr().addr()
    }

    /// The position after a scalar, or after the opening bracket of an object or array. Source: recorded responses of
    /// AWS.
    pub fn position_after(self) -> Position {
        let is_nested = self.raw.starts_with(['{', '[']);
        self.at(self.start() + if is_nested { 1 } else { self.raw.len() })
    }

    /// The position after the token that precedes this value, not counting a comma. Source: as for
    /// [`Node::position_after`].
    pub fn position_before(self) -> Position {
        let before = &self.document[..self.start()];
        let before = before.trim_end();
        self.at(before.strip_suffix(',').map_or(before, str::trim_end).len())
    }

    fn at(self, offset: usize) -> Position {
        let before = &self.document[..offset];
        let line = before.rfind('\n').map_or(before, |end| &before[end + 1..]);
        Position { line: before.matches('\n').count() + 1, column: line.chars().count() + 1 }
    }
}

/// The members of an object, with unique names.
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((name, value)) = map.next_entry::<String, &'de RawValue>()? {
            if self.0.iter().any(|(other, _)| *other == name) {
                return Err(A::Error::custom("duplicate member name"));
            }
            self.0.push((name, value));
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_know_their_position() {
        let document = "{\n  \"a\": [ \"é\", {\"b\" : 7.50} ,\n 3]}";
        let members = Node::document(document).and_then(Node::members).expect("an object");
        let items = members[0].1.items().expect("a list");
        let places = |at: fn(Node<'_>) -> Position| {
            items.iter().map(|item| at(*item)).map(|Position { line, column }| (line, column)).collect::<Vec<_>>()
        };
        assert_eq!(places(|item| item.position_before()), [(2, 9), (2, 13), (2, 27)]);
        assert_eq!(places(|item| item.position_after()), [(2, 13), (2, 16), (3, 3)]);
        let inner = items[1].members().expect("an object");
        assert_eq!((inner[0].0.as_str(), inner[0].1.scalar().as_deref()), ("b", Some("7.50")));
        assert_eq!(items[0].scalar().as_deref(), Some("é"));
    }

    #[test]
    fn duplicate_members_and_invalid_json_are_rejected() {
        let members = |text| Node::document(text).expect("JSON").members().map(|members| members.len());
        assert_eq!(members(r#"{"a": 1, "b": 2}"#), Some(2));
        assert_eq!(members(r#"{"a": 1, "a": 2}"#), None);
        assert_eq!(members("[]"), None);
        assert!(Node::document("").is_none() && Node::document("{} x").is_none() && Node::document("{a: 1}").is_none());
        assert!(Node::document("null").expect("JSON").scalar().is_none());
    }

    #[test]
    fn no_nesting_is_too_deep() {
        let deep = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
        let items = Node::document(&deep).and_then(Node::items).expect("a list");
        assert_eq!(items.len(), 1);
    }
}
