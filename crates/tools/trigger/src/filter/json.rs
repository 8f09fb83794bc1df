//! Reads JSON one level at a time.
//!
//! Unlike a [`Value`], this keeps repeated keys and their order. It also accepts unpaired surrogates, numbers of any
//! size and any depth, so that one such field does not hide the others.

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;
use std::fmt;

/// Calls `each` with the name and the text of an object's fields, or the text of an array's elements. Returns false for
/// other text.
pub(super) fn children<'a>(text: &'a str, each: impl FnMut(Option<String>, &'a str)) -> bool {
    serde_json::Deserializer::from_str(text).deserialize_any(Children(each)).is_ok()
}

/// Parses a valid scalar. A number beyond the range of `f64` becomes a value that equals no scalar.
pub(super) fn scalar(text: &str) -> Value {
    let lossy = |_| serde_json::from_str(text).map(|LossyString(string)| Value::String(string));
    serde_json::from_str(text).or_else(lossy).unwrap_or(Value::Array(Vec::new()))
}

struct Children<F>(F);

impl<'a, F: FnMut(Option<String>, &'a str)> Visitor<'a> for Children<F> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut fields: A) -> Result<(), A::Error> {
        while let Some((LossyString(name), value)) = fields.next_entry::<_, &RawValue>()? {
            self.0(Some(name), value.get());
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut elements: A) -> Result<(), A::Error> {
        while let Some(element) = elements.next_element::<&RawValue>()? {
            self.0(None, element.get());
        }
        Ok(())
    }
}

/// Has replacement characters instead of unpaired surrogates.
struct LossyString(String);

impl<'a> Deserialize<'a> for LossyString {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(LossyVisitor)
    }
}

struct LossyVisitor;

impl Visitor<'_> for LossyVisitor {
    type Value = LossyString;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<LossyString, E> {
        Ok(LossyString(String::from_utf8_lossy(bytes).into_owned()))
    }
}
