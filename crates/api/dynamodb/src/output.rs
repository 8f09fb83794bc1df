//! Response bodies.

use std::collections::BTreeMap;
use std::io;

use anabranch_table::{EncodedItem, ItemReader, Number, Token};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};

/// A JSON value. Items stay encoded, which is far smaller than a JSON tree.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Output {
    Plain(serde_json::Value),
    Item(#[serde(serialize_with = "serialize_item")] EncodedItem),
    List(Vec<Output>),
    Object(BTreeMap<String, Output>),
}

impl Output {
    /// Wraps a JSON value and drops its null members, since DynamoDB omits what is absent.
    pub fn plain(value: impl Into<serde_json::Value>) -> Self {
        match value.into() {
            serde_json::Value::Object(map) => Output::object(map.into_iter().map(|(k, v)| (k, Output::plain(v)))),
            serde_json::Value::Array(list) => list.into_iter().map(Output::plain).collect(),
            scalar => Output::Plain(scalar),
        }
    }

    /// Builds an object without its null members.
    pub fn object<K: Into<String>>(members: impl IntoIterator<Item = (K, Output)>) -> Self {
        let present = members.into_iter().filter(|(_, value)| !matches!(value, Output::Plain(serde_json::Value::Null)));
        Output::Object(present.map(|(name, value)| (name.into(), value)).collect())
    }

    pub fn empty() -> Self {
        Output::Object(BTreeMap::new())
    }

    pub fn to_json(&self) -> Vec<u8> {
        self.write_json(Vec::new())
    }

    /// Returns the length of the JSON text without allocating it. It can be 34 times that of the encoded items.
    pub fn json_bytes(&self) -> usize {
        self.write_json(Counter(0)).0
    }

    pub fn write_json<W: io::Write>(&self, mut writer: W) -> W {
        serde_json::to_writer(&mut writer, self).expect("all keys are strings, and the writer is in memory");
        writer
    }
}

impl From<EncodedItem> for Output {
    fn from(item: EncodedItem) -> Self {
        Output::Item(item)
    }
}

impl<T: Into<Output>> From<Option<T>> for Output {
    fn from(value: Option<T>) -> Self {
        value.map_or(Output::plain(()), Into::into)
    }
}

impl<T: Into<Output>> FromIterator<T> for Output {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        Output::List(values.into_iter().map(Into::into).collect())
    }
}

fn serialize_item<S: Serializer>(item: &EncodedItem, serializer: S) -> Result<S::Ok, S::Error> {
    let (count, reader) = item.read();
    Attributes(&reader, count).serialize(serializer)
}

/// The next so many attributes of a reader. Like [`Elements`] and [`AttributeValue`], it can be serialized only once.
struct Attributes<'a, 'b>(&'a ItemReader<'b>, usize);
struct Elements<'a, 'b>(&'a ItemReader<'b>, usize);
struct AttributeValue<'a, 'b>(&'a ItemReader<'b>);

impl Serialize for Attributes<'_, '_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map((0..self.1).map(|_| (self.0.name(), AttributeValue(self.0))))
    }
}

impl Serialize for Elements<'_, '_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq((0..self.1).map(|_| AttributeValue(self.0)))
    }
}

impl Serialize for AttributeValue<'_, '_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let base64 = |bytes: &[u8]| base64_simd::STANDARD.encode_to_string(bytes);
        let mut map = serializer.serialize_map(Some(1))?;
        match self.0.value() {
            Token::String(text) => map.serialize_entry("S", text),
            Token::Number(number) => map.serialize_entry("N", &number.to_string()),
            Token::Binary(bytes) => map.serialize_entry("B", &base64(bytes)),
            Token::Bool(flag) => map.serialize_entry("BOOL", &flag),
            Token::Null => map.serialize_entry("NULL", &true),
            Token::StringSet(set) => map.serialize_entry("SS", &set),
            Token::NumberSet(set) => map.serialize_entry("NS", &Vec::from_iter(set.iter().map(Number::to_string))),
            Token::BinarySet(set) => map.serialize_entry("BS", &Vec::from_iter(set.into_iter().map(base64))),
            Token::List(count) => map.serialize_entry("L", &Elements(self.0, count)),
            Token::Map(count) => map.serialize_entry("M", &Attributes(self.0, count)),
        }?;
        map.end()
    }
}

/// Discards bytes and counts them.
struct Counter(usize);

impl io::Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
