//! The type check: parses a JSON or CBOR body into a [`Document`].
//!
//! The model drives a streaming parse. Excess list entries and unknown members therefore take no memory, however large
//! the body is (I10).

use super::blob;
use super::document::{Document, Fields};
use super::shape::{Bounds, Kind, Shape};
use super::type_error::{self, Found};
use super::well_formed::{WellFormed, is_well_formed};
use crate::cbor::Decoder;
use crate::encoding::{Encoded, Encoding};
use anabranch_service::{ApiError, ErrorCode};
use anabranch_types::Timestamp;
use bytes::Bytes;
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use std::cell::Cell;
use std::fmt;

/// Entries kept of a list or map for which the model has no maximum.
const ENTRIES_KEPT_DEFAULT: usize = 1_000;

/// Parses `body` as the structure `shape`, ignoring unknown members.
///
/// # Errors
/// SerializationException. It has AWS's message if a member has the wrong type, and no message if the body is
/// malformed.
pub(crate) fn read(shape: &'static Shape, body: &Encoded) -> Result<Fields, ApiError> {
    let type_error = Cell::new(None);
    let reader = Reader { shape, encoding: body.encoding, type_error: &type_error };
    match reader.read_all(&body.bytes) {
        Some(Document::Structure(fields)) => Ok(fields),
        Some(_) => match &shape.kind {
            Kind::Structure(structure) => Ok(Fields::empty(structure)),
            _ => unreachable!("inputs are structures"),
        },
        None => {
            // A syntax error later in the body takes precedence over a type error.
            let text = type_error.take().filter(|_| is_well_formed(body));
            Err(ApiError::new(ErrorCode::Serialization, text.unwrap_or_default()))
        }
    }
}

/// Parses one value of `shape`. Stores the message of a type error in `type_error`.
#[derive(Clone, Copy)]
struct Reader<'r> {
    shape: &'static Shape,
    encoding: Encoding,
    type_error: &'r Cell<Option<String>>,
}

impl Reader<'_> {
    /// Parses all of `bytes`. Returns `None` after a syntax or type error.
    fn read_all(self, bytes: &[u8]) -> Option<Document> {
        match self.encoding {
            Encoding::Json => {
                let mut json = serde_json::Deserializer::from_slice(bytes);
                let document = self.deserialize(&mut json).ok()?;
                json.end().ok().map(|()| document)
            }
            Encoding::Cbor => {
                let mut cbor = Decoder::new(bytes);
                let document = self.deserialize(&mut cbor).ok()?;
                cbor.end().ok().map(|()| document)
            }
        }
    }

    fn fail<E: Error>(&self, text: String) -> E {
        self.type_error.set(Some(text));
        E::custom("the type differs from the model")
    }

    fn found<E: Error>(&self, found: Found<'_>) -> Result<Document, E> {
        Err(self.fail(type_error::text(&self.shape.kind, found)))
    }

    /// JSON counts time in seconds, and CBOR in milliseconds.
    fn millis_per_unit(self) -> u32 {
        match self.encoding {
            Encoding::Json => 1_000,
            Encoding::Cbor => 1,
        }
    }

    /// Converts milliseconds since the Unix epoch. An earlier time counts as the epoch, which precedes all records too.
    fn timestamp<E: Error>(self, millis: i128) -> Result<Document, E> {
        match u64::try_from(millis.max(0)) {
            Ok(millis) => Ok(Document::Timestamp(Timestamp::from_millis(millis))),
            Err(_) => self.found(Found::Number),
        }
    }

    /// Converts a number without a fraction. A number that does not fit is rejected and never clamped, so that a later
    /// error repeats the value that the client sent.
    fn whole<E: Error>(self, number: i128) -> Result<Document, E> {
        match (&self.shape.kind, i64::try_from(number)) {
            (Kind::Integer(_), Ok(number)) => Ok(Document::Integer(number)),
            (Kind::Timestamp, _) => self.timestamp(number.saturating_mul(self.millis_per_unit().into())),
            _ => self.found(Found::Number),
        }
    }
}

/// One extra entry is enough to show that the limit is exceeded. The rest is parsed and dropped.
fn entries_kept(length: &Bounds) -> usize {
    let max = length.max.and_then(|max| usize::try_from(max).ok());
    max.unwrap_or(ENTRIES_KEPT_DEFAULT).saturating_add(1)
}

impl<'de> DeserializeSeed<'de> for Reader<'_> {
    type Value = Document;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Document, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Reader<'_> {
    type Value = Document;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shape {}", self.shape.name)
    }

    fn visit_unit<E: Error>(self) -> Result<Document, E> {
        Ok(Document::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Document, E> {
        match &self.shape.kind {
            Kind::Boolean => Ok(Document::Boolean(value)),
            _ => self.found(Found::Boolean),
        }
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Document, E> {
        self.whole(i128::from(number))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Document, E> {
        self.whole(i128::from(number))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Document, E> {
        match &self.shape.kind {
            // JSON has no such numbers.
            _ if !number.is_finite() => self.found(Found::Number),
            Kind::Timestamp => self.timestamp((number * f64::from(self.millis_per_unit())).round() as i128),
            _ => self.whole(number.floor() as i128),
        }
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Document, E> {
        match &self.shape.kind {
            Kind::Text { .. } => Ok(Document::Text(text.to_owned())),
            Kind::Blob(_) if self.encoding == Encoding::Json => blob::decode(text)
                .map(|bytes| Document::Blob(Bytes::from(bytes)))
                .map_err(|error_message| self.fail(error_message)),
            Kind::Boolean => match text.to_ascii_lowercase().as_str() {
                "true" | "yes" | "1" => Ok(Document::Boolean(true)),
                "false" | "no" | "0" => Ok(Document::Boolean(false)),
                _ => self.found(Found::Text(text)),
            },
            _ => self.found(Found::Text(text)),
        }
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Document, E> {
        match &self.shape.kind {
            Kind::Blob(_) => Ok(Document::Blob(Bytes::copy_from_slice(bytes))),
            _ => self.found(Found::Bytes),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut entries: A) -> Result<Document, A::Error> {
        let Kind::List { element, length } = &self.shape.kind else {
            return self.found(Found::List);
        };
        let mut kept = Vec::new();
        let mut count = 0;
        while let Some(entry) = entries.next_element_seed(Reader { shape: element, ..self })? {
            count += 1;
            if kept.len() < entries_kept(length) {
                kept.push(entry);
            }
        }
        Ok(Document::List { kept, length: count })
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Document, A::Error> {
        match &self.shape.kind {
            Kind::Structure(structure) => {
                let mut fields = Fields::empty(structure);
                while let Some(name) = members.next_key::<String>()? {
                    match structure.member(&name) {
                        Some(member) => {
                            let value = members.next_value_seed(Reader { shape: &member.shape, ..self })?;
                            fields.set(&member.name, value);
                        }
                        None => {
                            members.next_value::<WellFormed>()?;
                        }
                    }
                }
                Ok(Document::Structure(fields))
            }
            Kind::Map { value, length, .. } => {
                let mut kept = Vec::new();
                let mut count = 0;
                while let Some(key) = members.next_key::<String>()? {
                    let entry = members.next_value_seed(Reader { shape: value, ..self })?;
                    count += 1;
                    if kept.len() < entries_kept(length) {
                        kept.push((key, entry));
                    }
                }
                Ok(Document::Map { kept, length: count })
            }
            _ => self.found(Found::Object),
        }
    }
}

#[cfg(test)]
mod tests;
