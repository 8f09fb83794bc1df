//! Response bodies.

use std::collections::BTreeMap;

use anabranch_table::{Item, Number, Value};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};

/// A JSON value. Items stay in their own form, which is far smaller than a JSON tree.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Output {
    Plain(serde_json::Value),
    Item(#[serde(serialize_with = "serialize_item")] Item),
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
        serde_json::to_vec(self).expect("all keys are strings")
    }
}

impl From<Item> for Output {
    fn from(item: Item) -> Self {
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

fn serialize_item<S: Serializer>(item: &Item, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(item.iter().map(|(name, value)| (name, AttributeValue(value))))
}

struct AttributeValue<'a>(&'a Value);

impl Serialize for AttributeValue<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Map<'a>(#[serde(serialize_with = "serialize_item")] &'a Item);

        let base64 = |bytes: &Vec<u8>| base64_simd::STANDARD.encode_to_string(bytes);
        let mut map = serializer.serialize_map(Some(1))?;
        map.serialize_key(self.0.value_type().descriptor())?;
        match self.0 {
            Value::String(text) => map.serialize_value(text),
            Value::Number(number) => map.serialize_value(&number.to_string()),
            Value::Binary(bytes) => map.serialize_value(&base64(bytes)),
            Value::Bool(flag) => map.serialize_value(flag),
            Value::Null => map.serialize_value(&true),
            Value::StringSet(set) => map.serialize_value(set),
            Value::NumberSet(set) => map.serialize_value(&Vec::from_iter(set.iter().map(Number::to_string))),
            Value::BinarySet(set) => map.serialize_value(&Vec::from_iter(set.iter().map(base64))),
            Value::List(list) => map.serialize_value(&Vec::from_iter(list.iter().map(AttributeValue))),
            Value::Map(item) => map.serialize_value(&Map(item)),
        }?;
        map.end()
    }
}
