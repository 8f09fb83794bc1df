//! Request bodies: typed access to parameters, and attribute values.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use anabranch_table::{Number, Value, ValueType};
use serde_json::Value as Json;

use crate::error::{Error, Result, invalid, invalid_parameter};
use crate::limits::{MAX_ATTRIBUTE_NAME_BYTES, MAX_BODY_BYTES, MAX_JSON_NODES};

/// The members of a JSON object that have not been read yet. A null member counts as absent.
pub(crate) struct Params(serde_json::Map<String, Json>);

impl Params {
    pub fn from_body(body: &[u8]) -> Result<Self> {
        if body.len() > MAX_BODY_BYTES {
            return Err(invalid!("The request body exceeds the limit of {} MiB", MAX_BODY_BYTES >> 20));
        }
        if count_nodes(body) > MAX_JSON_NODES {
            return Err(invalid!("The request body exceeds the limit of {MAX_JSON_NODES} JSON values"));
        }
        let json = serde_json::from_slice(body).map_err(|error| malformed(format!("Invalid JSON: {error}")))?;
        Params::from_json(json, "the request body")
    }

    /// Runs `parse`, then rejects any parameter that it left unread.
    pub fn read<T>(mut self, parse: impl FnOnce(&mut Params) -> Result<T>) -> Result<T> {
        let parsed = parse(&mut self)?;
        self.0.keys().next().map_or(Ok(parsed), |name| Err(unsupported(name)))
    }

    pub fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    pub fn optional<T: FromJson>(&mut self, name: &str) -> Result<Option<T>> {
        self.0.remove(name).map(|json| T::from_json(json, name)).transpose()
    }

    pub fn or_default<T: FromJson + Default>(&mut self, name: &str) -> Result<T> {
        Ok(self.optional(name)?.unwrap_or_default())
    }

    pub fn required<T: FromJson>(&mut self, name: &str) -> Result<T> {
        self.optional(name)?.ok_or_else(|| missing(name))
    }

    pub fn integer(&mut self, name: &str, range: RangeInclusive<u32>) -> Result<Option<u32>> {
        let check = |value: i64| {
            let valid = u32::try_from(value).ok().filter(|value| range.contains(value));
            valid.ok_or_else(|| constraint(name, &format!("have a value from {} to {}", range.start(), range.end())))
        };
        self.optional(name)?.map(check).transpose()
    }

    /// Reads a required string whose length in characters is in `range`.
    pub fn text(&mut self, name: &str, range: RangeInclusive<usize>) -> Result<String> {
        let text: String = self.required(name)?;
        check_length(name, text.chars().count(), range).map(|()| text)
    }

    /// Reads a required list whose length is in `range`.
    pub fn list<T: FromJson>(&mut self, name: &str, range: RangeInclusive<usize>) -> Result<Vec<T>> {
        let list: Vec<T> = self.required(name)?;
        check_length(name, list.len(), range).map(|()| list)
    }

    /// Reads an enumeration.
    pub fn choice(&mut self, name: &str, choices: &[&'static str]) -> Result<Option<&'static str>> {
        let find = |text: String| {
            let found = choices.iter().copied().find(|choice| *choice == text);
            found.ok_or_else(|| constraint(name, &format!("satisfy enum value set: [{}]", choices.join(", "))))
        };
        self.optional(name)?.map(find).transpose()
    }

    pub fn if_present<T>(&mut self, name: &str, read: impl FnOnce(&mut Self, &str) -> Result<T>) -> Result<Option<T>> {
        self.has(name).then(|| read(self, name)).transpose()
    }

    /// Takes the only member of a union, such as a part of a transaction.
    pub fn into_variant<T: FromJson>(self, what: &str) -> Result<(String, T)> {
        let mut members = self.0.into_iter();
        match (members.next(), members.next()) {
            (Some((name, json)), None) => T::from_json(json, &name).map(|value| (name, value)),
            _ => Err(invalid!("Supplied {what} must contain exactly one of the supported members")),
        }
    }
}

/// Counts the objects, arrays and commas outside of strings.
pub(crate) fn count_nodes(body: &[u8]) -> usize {
    let mut nodes = 0;
    let mut in_string = false;
    let mut escaped = false;
    for byte in body {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'"' => in_string = !in_string,
            b'{' | b'[' | b',' if !in_string => nodes += 1,
            _ => {}
        }
    }
    nodes
}

pub(crate) fn check_length(name: &str, length: usize, range: RangeInclusive<usize>) -> Result<()> {
    if range.contains(&length) {
        return Ok(());
    }
    Err(constraint(name, &format!("have a length from {} to {}, not {length}", range.start(), range.end())))
}

pub(crate) fn check_attribute_name(name: &str) -> Result<()> {
    check_length("AttributeName", name.len(), 1..=MAX_ATTRIBUTE_NAME_BYTES)
}

pub(crate) fn constraint(name: &str, rule: &str) -> Error {
    invalid!("1 validation error detected: Value at '{name}' failed to satisfy constraint: Member must {rule}")
}

pub(crate) fn missing(name: &str) -> Error {
    constraint(name, "not be null")
}

pub(crate) fn unsupported(name: &str) -> Error {
    invalid!("Anabranch does not support the parameter {name:.100}")
}

fn malformed(message: String) -> Error {
    Error::new("SerializationException", message)
}

fn expected(kind: &str, name: &str) -> Error {
    malformed(format!("Expected {kind} in {name:.100}"))
}

/// A type that a parameter can have. `name` is the parameter's name, for errors.
pub(crate) trait FromJson: Sized {
    fn from_json(json: Json, name: &str) -> Result<Self>;
}

impl FromJson for Json {
    fn from_json(json: Json, _: &str) -> Result<Self> {
        Ok(json)
    }
}

impl FromJson for Params {
    fn from_json(json: Json, name: &str) -> Result<Self> {
        let Json::Object(mut members) = json else { return Err(expected("an object", name)) };
        members.retain(|_, value| !value.is_null());
        Ok(Params(members))
    }
}

impl FromJson for String {
    fn from_json(json: Json, name: &str) -> Result<Self> {
        if let Json::String(text) = json { Ok(text) } else { Err(expected("a string", name)) }
    }
}

impl FromJson for bool {
    fn from_json(json: Json, name: &str) -> Result<Self> {
        json.as_bool().ok_or_else(|| expected("a boolean", name))
    }
}

impl FromJson for i64 {
    fn from_json(json: Json, name: &str) -> Result<Self> {
        json.as_i64().ok_or_else(|| expected("an integer", name))
    }
}

impl FromJson for Number {
    fn from_json(json: Json, name: &str) -> Result<Self> {
        Ok(String::from_json(json, name)?.parse()?)
    }
}

impl FromJson for Vec<u8> {
    fn from_json(json: Json, name: &str) -> Result<Self> {
        base64_simd::STANDARD.decode_to_vec(String::from_json(json, name)?).map_err(|_| expected("base64", name))
    }
}

impl<T: FromJson> FromJson for Vec<T> {
    fn from_json(json: Json, name: &str) -> Result<Self> {
        let Json::Array(list) = json else { return Err(expected("an array", name)) };
        list.into_iter().map(|json| T::from_json(json, name)).collect()
    }
}

impl<T: FromJson + Ord> FromJson for BTreeSet<T> {
    fn from_json(json: Json, name: &str) -> Result<Self> {
        let list = Vec::<T>::from_json(json, name)?;
        let length = list.len();
        let set = BTreeSet::from_iter(list);
        match length {
            0 => Err(invalid_parameter!("{name} may not be empty")),
            _ if length != set.len() => Err(invalid_parameter!("Input collection {name} contains duplicates")),
            _ => Ok(set),
        }
    }
}

impl<T: FromJson> FromJson for BTreeMap<String, T> {
    fn from_json(json: Json, name: &str) -> Result<Self> {
        let entry = |(key, json): (String, Json)| {
            check_attribute_name(&key)?;
            Ok((key, T::from_json(json, name)?))
        };
        Params::from_json(json, name)?.0.into_iter().map(entry).collect()
    }
}

impl FromJson for Value {
    fn from_json(json: Json, name: &str) -> Result<Self> {
        let (name, json) = Params::from_json(json, name)?.into_variant::<Json>("AttributeValue")?;
        let name = name.as_str();
        match ValueType::from_descriptor(name).ok_or_else(|| invalid!("Unknown AttributeValue type {name:.100}"))? {
            ValueType::String => FromJson::from_json(json, name).map(Value::String),
            ValueType::Number => FromJson::from_json(json, name).map(Value::Number),
            ValueType::Binary => FromJson::from_json(json, name).map(Value::Binary),
            ValueType::Bool => FromJson::from_json(json, name).map(Value::Bool),
            ValueType::Null => bool::from_json(json, name)?
                .then_some(Value::Null)
                .ok_or_else(|| invalid_parameter!("Null attribute value types must have the value of true")),
            ValueType::StringSet => FromJson::from_json(json, name).map(Value::StringSet),
            ValueType::NumberSet => FromJson::from_json(json, name).map(Value::NumberSet),
            ValueType::BinarySet => FromJson::from_json(json, name).map(Value::BinarySet),
            ValueType::List => FromJson::from_json(json, name).map(Value::List),
            ValueType::Map => FromJson::from_json(json, name).map(Value::Map),
        }
    }
}
