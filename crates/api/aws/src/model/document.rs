//! A request after the type check.

use super::shape::Structure;
use anabranch_types::Timestamp;
use bytes::Bytes;
use std::collections::BTreeMap;

/// A value with the kind that the model specifies.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Document {
    /// `null`. Only list and map entries can be null, because a null member counts as absent.
    Null,
    Text(String),
    /// A number, floored. The constraint check limits it to 32 bits.
    Integer(i64),
    Boolean(bool),
    /// Decoded bytes.
    Blob(Bytes),
    Timestamp(Timestamp),
    /// A list. `kept` is shorter than `length` only if the list exceeds the model's limit.
    List {
        /// The first entries.
        kept: Vec<Document>,
        /// How many entries the request holds.
        length: usize,
    },
    /// A map, truncated in the same way as a list.
    Map {
        /// The first entries, in the request's order.
        kept: Vec<(String, Document)>,
        /// How many entries the request holds.
        length: usize,
    },
    Structure(Fields),
}

/// The members that a structure has in a request.
///
/// The typed accessors remove the member. They panic if the model has no such member or gives it another kind, which
/// is a bug in the caller.
#[derive(Debug, Clone)]
pub(crate) struct Fields {
    structure: &'static Structure,
    present: BTreeMap<&'static str, Document>,
}

impl PartialEq for Fields {
    fn eq(&self, other: &Self) -> bool {
        self.present == other.present
    }
}

impl Fields {
    pub(super) fn empty(structure: &'static Structure) -> Self {
        Fields { structure, present: BTreeMap::new() }
    }

    /// Sets a member, replacing an earlier value. Null removes it.
    pub(super) fn set(&mut self, name: &'static str, value: Document) {
        match value {
            Document::Null => self.present.remove(name),
            value => self.present.insert(name, value),
        };
    }

    pub(super) fn structure(&self) -> &'static Structure {
        self.structure
    }

    /// Returns a member without removing it.
    pub(crate) fn get(&self, name: &str) -> Option<&Document> {
        self.present.get(name)
    }

    fn take(&mut self, name: &str) -> Option<Document> {
        assert!(self.structure.member(name).is_some(), "the model has no member {name} here");
        self.present.remove(name)
    }

    pub(crate) fn text(&mut self, name: &str) -> Option<String> {
        match self.take(name)? {
            Document::Text(text) => Some(text),
            _ => wrong_kind(name),
        }
    }

    pub(crate) fn integer(&mut self, name: &str) -> Option<i64> {
        match self.take(name)? {
            Document::Integer(number) => Some(number),
            _ => wrong_kind(name),
        }
    }

    pub(crate) fn boolean(&mut self, name: &str) -> Option<bool> {
        match self.take(name)? {
            Document::Boolean(value) => Some(value),
            _ => wrong_kind(name),
        }
    }

    pub(crate) fn blob(&mut self, name: &str) -> Option<Bytes> {
        match self.take(name)? {
            Document::Blob(bytes) => Some(bytes),
            _ => wrong_kind(name),
        }
    }

    pub(crate) fn timestamp(&mut self, name: &str) -> Option<Timestamp> {
        match self.take(name)? {
            Document::Timestamp(timestamp) => Some(timestamp),
            _ => wrong_kind(name),
        }
    }

    /// Call this only after the constraint check, which rules out null entries and truncated lists.
    pub(crate) fn structures(&mut self, name: &str) -> Option<Vec<Fields>> {
        let Document::List { kept, length } = self.take(name)? else { wrong_kind(name) };
        assert_eq!(kept.len(), length, "a list that is too long passed the constraint check");
        let fields = |entry| match entry {
            Document::Structure(fields) => fields,
            _ => wrong_kind(name),
        };
        Some(kept.into_iter().map(fields).collect())
    }

    /// Call this only after the constraint check.
    pub(crate) fn texts(&mut self, name: &str) -> Option<Vec<String>> {
        let Document::List { kept, length } = self.take(name)? else { wrong_kind(name) };
        assert_eq!(kept.len(), length, "a list that is too long passed the constraint check");
        let text = |entry| match entry {
            Document::Text(text) => text,
            _ => wrong_kind(name),
        };
        Some(kept.into_iter().map(text).collect())
    }

    /// Returns the entries in request order. Call this only after the constraint check.
    pub(crate) fn texts_by_key(&mut self, name: &str) -> Option<Vec<(String, String)>> {
        let Document::Map { kept, length } = self.take(name)? else { wrong_kind(name) };
        assert_eq!(kept.len(), length, "a map that is too long passed the constraint check");
        let text = |(key, entry)| match entry {
            Document::Text(text) => (key, text),
            _ => wrong_kind(name),
        };
        Some(kept.into_iter().map(text).collect())
    }

    pub(crate) fn fields(&mut self, name: &str) -> Option<Fields> {
        match self.take(name)? {
            Document::Structure(fields) => Some(fields),
            _ => wrong_kind(name),
        }
    }
}

fn wrong_kind(name: &str) -> ! {
    panic!("the accessor does not match the model's kind of {name}")
}
