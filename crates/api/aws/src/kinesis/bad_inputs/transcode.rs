//! Converts between the encodings. JSON to CBOR uses the model. CBOR to JSON uses only CBOR's own types.

use crate::cbor;
use crate::encoding::{Encoded, Encoding};
use crate::kinesis::Operation;
use crate::model::{Kind, MODEL, Shape};
use bytes::Bytes;
use cbor4ii::core::Value as Item;
use cbor4ii::core::dec::Decode;
use cbor4ii::core::utils::SliceReader;
use serde::{Serialize, Serializer};
use serde_json::{Map, Number, Value};

/// Encodes the JSON `request`. In CBOR, blobs become byte strings and timestamps milliseconds. Invalid base64 stays a
/// text string.
pub fn encoded(operation: Operation, request: &Value, encoding: Encoding) -> Encoded {
    let bytes = match encoding {
        Encoding::Json => request.to_string().into_bytes(),
        Encoding::Cbor => {
            let mut bytes = Vec::new();
            cbor::append(&Typed { shape: Some(MODEL.input(operation)), value: request }, &mut bytes);
            bytes
        }
    };
    Encoded { encoding, bytes: Bytes::from(bytes) }
}

/// Converts a response or error to JSON. Returns null for an empty body, and `None` for a malformed one.
pub fn as_json(response: &Encoded) -> Option<Value> {
    match response.encoding {
        _ if response.bytes.is_empty() => Some(Value::Null),
        Encoding::Json => serde_json::from_slice(&response.bytes).ok(),
        Encoding::Cbor => json_of(Item::decode(&mut SliceReader::new(&response.bytes)).ok()?),
    }
}

/// A value and its shape, if the model has one for it.
struct Typed<'a> {
    shape: Option<&'a Shape>,
    value: &'a Value,
}

impl<'a> Typed<'a> {
    fn entry(&self, value: &'a Value) -> Typed<'a> {
        let shape = match self.shape.map(|shape| &shape.kind) {
            Some(Kind::List { element, .. }) => Some(&**element),
            Some(Kind::Map { value, .. }) => Some(&**value),
            _ => None,
        };
        Typed { shape, value }
    }

    fn member(&self, name: &str, value: &'a Value) -> Typed<'a> {
        match self.shape.map(|shape| &shape.kind) {
            Some(Kind::Structure(structure)) => {
                Typed { shape: structure.member(name).map(|member| &member.shape), value }
            }
            _ => self.entry(value),
        }
    }
}

impl Serialize for Typed<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match (self.shape.map(|shape| &shape.kind), self.value) {
            (Some(Kind::Blob(_)), Value::String(text)) => match base64_simd::STANDARD.decode_to_vec(text) {
                Ok(bytes) => serializer.serialize_bytes(&bytes),
                Err(_) => serializer.serialize_str(text),
            },
            (Some(Kind::Timestamp), Value::Number(seconds)) => {
                let millis = match seconds.as_i128() {
                    Some(whole) => whole * 1000,
                    None => seconds.as_f64().map_or(0, |seconds| (seconds * 1000.0).round() as i128),
                };
                // A time beyond 64 bits becomes a float. Clamping it would create another request.
                let millis = Number::from_i128(millis).or(Number::from_f64(millis as f64));
                serializer.serialize_newtype_struct(cbor::TIMESTAMP, &millis)
            }
            (_, Value::Array(entries)) => serializer.collect_seq(entries.iter().map(|entry| self.entry(entry))),
            (_, Value::Object(members)) => {
                serializer.collect_map(members.iter().map(|(name, value)| (name, self.member(name, value))))
            }
            (_, other) => other.serialize(serializer),
        }
    }
}

/// Byte strings become base64, and milliseconds with tag 1 become seconds.
fn json_of(item: Item) -> Option<Value> {
    Some(match item {
        Item::Null => Value::Null,
        Item::Bool(boolean) => boolean.into(),
        Item::Integer(number) => i64::try_from(number).ok()?.into(),
        Item::Text(text) => text.into(),
        Item::Bytes(bytes) => base64_simd::STANDARD.encode_to_string(bytes).into(),
        Item::Array(entries) => entries.into_iter().map(json_of).collect::<Option<Vec<_>>>()?.into(),
        Item::Map(members) => {
            let member = |(name, value)| match name {
                Item::Text(name) => Some((name, json_of(value)?)),
                _ => None,
            };
            Value::Object(members.into_iter().map(member).collect::<Option<Map<_, _>>>()?)
        }
        Item::Tag(1, millis) => match *millis {
            Item::Integer(millis) => (millis as f64 / 1000.0).into(),
            _ => return None,
        },
        _ => return None,
    })
}
