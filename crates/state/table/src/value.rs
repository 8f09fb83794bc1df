//! Attribute values and items.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::number::Number;

/// The weight of a value, name or set member in addition to its bytes.
pub(crate) const SLOT_WEIGHT: usize = 64;
/// Sets and maps allocate a node of eleven slots for their first entry.
const SET_WEIGHT: usize = 320;
const MAP_WEIGHT: usize = 768;

/// Attributes by name: an item, a key or the content of a map.
pub type Item = BTreeMap<String, Value>;

/// The value of an attribute. Strings, numbers and binaries of the same type compare as in DynamoDB.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Value {
    /// `S`
    String(String),
    /// `N`
    Number(Number),
    /// `B`
    Binary(Vec<u8>),
    /// `BOOL`
    Bool(bool),
    /// `NULL`
    Null,
    /// `SS`, never empty.
    StringSet(BTreeSet<String>),
    /// `NS`, never empty.
    NumberSet(BTreeSet<Number>),
    /// `BS`, never empty.
    BinarySet(BTreeSet<Vec<u8>>),
    /// `L`
    List(Vec<Value>),
    /// `M`
    Map(Item),
}

/// The type of a [`Value`]. It prints as DynamoDB's type descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ValueType {
    /// `S`
    String,
    /// `N`
    Number,
    /// `B`
    Binary,
    /// `BOOL`
    Bool,
    /// `NULL`
    Null,
    /// `SS`
    StringSet,
    /// `NS`
    NumberSet,
    /// `BS`
    BinarySet,
    /// `L`
    List,
    /// `M`
    Map,
}

impl ValueType {
    /// Returns the type that a descriptor such as `SS` names.
    pub fn from_descriptor(descriptor: &str) -> Option<Self> {
        use ValueType::*;
        [String, Number, Binary, Bool, Null, StringSet, NumberSet, BinarySet, List, Map]
            .into_iter()
            .find(|candidate| candidate.descriptor() == descriptor)
    }

    /// Returns DynamoDB's name for the type.
    pub fn descriptor(self) -> &'static str {
        ["S", "N", "B", "BOOL", "NULL", "SS", "NS", "BS", "L", "M"][self as usize]
    }

    /// Whether values of the type have an order and can be keys.
    pub fn is_ordered(self) -> bool {
        matches!(self, ValueType::String | ValueType::Number | ValueType::Binary)
    }

    pub fn is_set(self) -> bool {
        matches!(self, ValueType::StringSet | ValueType::NumberSet | ValueType::BinarySet)
    }
}

impl fmt::Display for ValueType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.descriptor())
    }
}

impl Value {
    pub fn value_type(&self) -> ValueType {
        match self {
            Value::String(_) => ValueType::String,
            Value::Number(_) => ValueType::Number,
            Value::Binary(_) => ValueType::Binary,
            Value::Bool(_) => ValueType::Bool,
            Value::Null => ValueType::Null,
            Value::StringSet(_) => ValueType::StringSet,
            Value::NumberSet(_) => ValueType::NumberSet,
            Value::BinarySet(_) => ValueType::BinarySet,
            Value::List(_) => ValueType::List,
            Value::Map(_) => ValueType::Map,
        }
    }

    /// Returns the size in bytes by DynamoDB's rules.
    pub fn size(&self) -> usize {
        let number_size = |number: &Number| number.digits().div_ceil(2) as usize + 1;
        match self {
            Value::String(text) => text.len(),
            Value::Number(number) => number_size(number),
            Value::Binary(bytes) => bytes.len(),
            Value::Bool(_) | Value::Null => 1,
            Value::StringSet(set) => set.iter().map(String::len).sum(),
            Value::NumberSet(set) => set.iter().map(number_size).sum(),
            Value::BinarySet(set) => set.iter().map(Vec::len).sum(),
            Value::List(list) => 3 + list.len() + list.iter().map(Value::size).sum::<usize>(),
            Value::Map(map) => 3 + map.len() + item_size(map),
        }
    }

    /// Estimates the bytes of the decoded value in memory. The time to decode, copy or compare it is proportional.
    pub fn weight(&self) -> usize {
        SLOT_WEIGHT
            + match self {
                Value::Number(_) | Value::Bool(_) | Value::Null => 0,
                Value::String(_) | Value::Binary(_) => self.size(),
                Value::StringSet(set) => SET_WEIGHT + set.len() * SLOT_WEIGHT + self.size(),
                Value::NumberSet(set) => SET_WEIGHT + set.len() * SLOT_WEIGHT,
                Value::BinarySet(set) => SET_WEIGHT + set.len() * SLOT_WEIGHT + self.size(),
                Value::List(list) => list.iter().map(Value::weight).sum(),
                Value::Map(map) => item_weight(map),
            }
    }

    /// Returns the levels of lists and maps, 0 for other types.
    pub(crate) fn depth(&self) -> usize {
        match self {
            Value::List(list) => 1 + list.iter().map(Value::depth).max().unwrap_or(0),
            Value::Map(map) => 1 + map.values().map(Value::depth).max().unwrap_or(0),
            _ => 0,
        }
    }
}

/// Returns the size of attributes in bytes by DynamoDB's rules: names plus values.
pub fn item_size<'a>(attributes: impl IntoIterator<Item = (&'a String, &'a Value)>) -> usize {
    attributes.into_iter().map(|(name, value)| name.len() + value.size()).sum()
}

/// Like [`Value::weight`].
pub(crate) fn item_weight(item: &Item) -> usize {
    MAP_WEIGHT + item.iter().map(|(name, value)| SLOT_WEIGHT + name.len() + value.weight()).sum::<usize>()
}
