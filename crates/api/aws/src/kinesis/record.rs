//! Parses the records of PutRecord and PutRecords.
//!
//! The fast path borrows from the body. It puts all keys and JSON data into one buffer and leaves CBOR data in
//! place. It handles only valid requests with the common members. Any other request falls back to the checked path,
//! which reports the error or accepts it.

use crate::cbor;
use crate::encoding::{Encoded, Encoding};
use crate::model::Fields;
use anabranch_service::{ApiError, PutEntry, StreamSelector, messages};
use anabranch_types::{HashKey, PartitionKey, StreamArn, StreamName, limits};
use bytes::Bytes;
use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Deserializer, MapAccess, Visitor};
use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;

/// A `T` that must be an object. By default serde would also accept a list.
pub(super) struct Object<T>(pub T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Object<T> {
    // Two encodings use this, so the compiler would not inline it. That costs JSON 5 %.
    #[inline]
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Members<T>(PhantomData<T>);
        impl<'de, T: Deserialize<'de>> Visitor<'de> for Members<T> {
            type Value = Object<T>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            #[inline]
            fn visit_map<A: MapAccess<'de>>(self, members: A) -> Result<Self::Value, A::Error> {
                T::deserialize(MapAccessDeserializer::new(members)).map(Object)
            }
        }
        deserializer.deserialize_map(Members(PhantomData))
    }
}

/// Parses all of `body` as an object of type `T`.
pub(super) fn object<'b, T: Deserialize<'b>>(body: &'b Encoded) -> Option<T> {
    let Object(value) = match body.encoding {
        Encoding::Json => serde_json::from_slice(&body.bytes).ok()?,
        Encoding::Cbor => cbor::from_slice(&body.bytes).ok()?,
    };
    Some(value)
}

/// A text, borrowed from the body unless it has escapes.
#[derive(Deserialize)]
pub(super) struct Text<'a>(#[serde(borrow)] pub Cow<'a, str>);

/// Base64, borrowed like a [`Text`]. It skips UTF-8 validation, because invalid UTF-8 fails base64 decoding anyway.
#[derive(Deserialize)]
pub(super) struct Base64Text<'a>(#[serde(borrow)] pub Cow<'a, [u8]>);

/// Data, borrowed from the body.
pub(super) enum Data<'a> {
    /// From JSON.
    Base64(Base64Text<'a>),
    /// From a definite-length CBOR byte string.
    Plain(&'a [u8]),
}

impl<'de: 'a, 'a> Deserialize<'de> for Data<'a> {
    #[inline]
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            Base64Text::deserialize(deserializer).map(Data::Base64)
        } else {
            <&[u8]>::deserialize(deserializer).map(Data::Plain)
        }
    }
}

/// An entry of PutRecords. Duplicate and unknown members cause a fallback to the checked path.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct FastEntry<'a> {
    #[serde(borrow)]
    pub data: Data<'a>,
    #[serde(borrow)]
    pub partition_key: Option<Text<'a>>,
    #[serde(borrow)]
    pub explicit_hash_key: Option<Text<'a>>,
}

impl FastEntry<'_> {
    fn key(&self) -> &[u8] {
        self.partition_key.as_ref().map(|key| key.0.as_bytes()).unwrap_or_default()
    }
}

/// Converts `entries`. Their data become slices of one buffer or of `body`. Returns `None` if any entry is invalid.
pub(super) fn decode_fast(entries: Vec<FastEntry<'_>>, body: &Bytes) -> Option<Vec<PutEntry>> {
    let capacity = entries.iter().map(|entry| match &entry.data {
        Data::Base64(text) => base64_simd::STANDARD.estimated_decoded_length(text.0.len()),
        Data::Plain(_) => 0,
    });
    let key_bytes: usize = entries.iter().map(|entry| entry.key().len()).sum();
    let mut arena = Vec::with_capacity(capacity.sum::<usize>() + key_bytes);

    let mut ends = Vec::with_capacity(entries.len());
    for entry in &entries {
        if let Data::Base64(text) = &entry.data {
            base64_simd::STANDARD.decode_append(&text.0[..], &mut arena).ok()?;
        }
        ends.push(arena.len());
    }
    let mut key_start = arena.len();
    entries.iter().for_each(|entry| arena.extend_from_slice(entry.key()));
    let arena = Bytes::from(arena);

    let mut start = 0;
    let mut decoded = Vec::with_capacity(entries.len());
    for (entry, end) in entries.into_iter().zip(ends) {
        let data = match entry.data {
            Data::Base64(_) => arena.slice(start..end),
            Data::Plain(bytes) => body.slice_ref(bytes),
        };
        let key = arena.slice(key_start..key_start + entry.key().len());
        start = end;
        key_start += key.len();
        if data.len() as u64 > limits::RECORD_BYTES_MAX || (key.is_empty() && entry.partition_key.is_some()) {
            return None;
        }
        decoded.push(PutEntry {
            data,
            partition_key: PartitionKey::from_utf8(key)?,
            explicit_hash_key: match entry.explicit_hash_key {
                Some(text) => Some(HashKey::parse(&text.0).ok()?),
                None => None,
            },
        });
    }
    Some(decoded)
}

/// Returns `None` if the name or ARN is invalid, both are absent, or they differ.
pub(super) fn stream_fast(name: Option<Text<'_>>, arn: Option<Text<'_>>) -> Option<StreamSelector> {
    let name = match name {
        Some(text) => Some(StreamName::new(&text.0).ok()?),
        None => None,
    };
    let arn = match arn {
        // Slightly stricter than the model's length and pattern.
        Some(text) if text.0.len() > 2_048 || !text.0.bytes().all(|b| b.is_ascii_graphic()) => return None,
        Some(text) => Some(StreamArn::parse(&text.0).ok()?),
        None => None,
    };
    let usable = match (&name, &arn) {
        (Some(name), Some(arn)) => *name == arn.name,
        (None, None) => false,
        (Some(_), None) | (None, Some(_)) => true,
    };
    usable.then_some(StreamSelector { name, arn })
}

/// Takes the record from a request that has passed the checks.
pub(super) fn entry(fields: &mut Fields) -> Result<PutEntry, ApiError> {
    let data = fields.blob("Data").expect("the model requires it");
    let partition_key = fields.text("PartitionKey").unwrap_or_default();
    let partition_key = PartitionKey::or_none(partition_key).expect("the model's limits match the type's");
    let hash_key = |text: String| HashKey::parse(&text).map_err(|_| messages::invalid_explicit_hash_key(&text));
    let explicit_hash_key = fields.text("ExplicitHashKey").map(hash_key).transpose()?;
    Ok(PutEntry { data, partition_key, explicit_hash_key })
}
