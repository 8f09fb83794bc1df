//! Keys as byte strings, whose order is the order of scans and queries.
//!
//! A key is four bytes of the partition key's hash, the partition key, and the sort key. Each value delimits itself,
//! so a partition, a segment and every sort key condition is one range of byte strings.

use std::ops::Range;

use md5::{Digest, Md5};

use crate::condition::Comparator;
use crate::definition::{KeySchema, TableDefinition};
use crate::limits::{MAX_PARTITION_KEY_BYTES, MAX_SORT_KEY_BYTES};
use crate::query::{KeyCondition, Segment};
use crate::response::{TableError, invalid, invalid_parameter};
use crate::value::{Item, Value};

/// Ends a string or binary. It sorts before every continuation, since a zero byte is written as `00 ff`.
const TERMINATOR: [u8; 2] = [0, 1];

impl TableDefinition {
    /// Encodes the key attributes of a whole item.
    pub(crate) fn encode_key(&self, schema: &KeySchema, item: &Item) -> Result<Vec<u8>, TableError> {
        let mut key = Vec::new();
        for name in schema.names() {
            let value = item.get(name).ok_or_else(|| invalid_parameter!("Missing the key {name} in the item"))?;
            self.check_key_value(schema, name, value)?;
            key = append(&key, value);
        }
        Ok(key)
    }

    /// Encodes a primary key, which must have no other attributes.
    pub(crate) fn encode_exact_key(&self, key: &Item) -> Result<Vec<u8>, TableError> {
        let matches = |name| key.get(name).map(Value::value_type) == self.attributes.get(name).copied();
        if key.len() != self.key.names().count() || !self.key.names().all(matches) {
            return Err(invalid!("The provided key element does not match the schema"));
        }
        self.encode_key(&self.key, key)
    }

    pub(crate) fn check_key_value(&self, schema: &KeySchema, name: &str, value: &Value) -> Result<(), TableError> {
        let actual = value.value_type();
        if let Some(expected) = self.attributes.get(name).filter(|expected| **expected != actual) {
            return Err(invalid_parameter!("Type mismatch for key {name} expected: {expected} actual: {actual}"));
        }
        let limit = if name == schema.partition { MAX_PARTITION_KEY_BYTES } else { MAX_SORT_KEY_BYTES };
        match value.size() {
            0 => Err(invalid_parameter!(
                "The AttributeValue for a key attribute cannot contain an empty value. Key: {name}"
            )),
            size if size > limit => {
                Err(invalid_parameter!("Size of key {name} has exceeded the maximum size limit of {limit} bytes"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the range of keys that satisfy `conditions`.
    pub(crate) fn key_range(
        &self,
        schema: &KeySchema,
        conditions: &[(String, KeyCondition)],
    ) -> Result<Range<Vec<u8>>, TableError> {
        let find = |name: &String| conditions.iter().find(|(attribute, _)| attribute == name).map(|(_, found)| found);
        let missed = |name| invalid!("Query condition missed key schema element: {name}");
        let unsupported = || invalid!("Query key condition not supported");
        let encode = |prefix: &[u8], name: &String, value: &Value| {
            if self.attributes.get(name) != Some(&value.value_type()) {
                return Err(invalid_parameter!("Condition parameter type does not match schema type"));
            }
            self.check_key_value(schema, name, value).map(|()| append(prefix, value))
        };
        let partition = match find(&schema.partition).ok_or_else(|| missed(&schema.partition))? {
            KeyCondition::Compare(Comparator::Equal, value) => encode(&[], &schema.partition, value)?,
            _ => return Err(unsupported()),
        };
        let all = with_prefix(partition);
        let name = match (conditions.len(), &schema.sort) {
            (1, _) => return Ok(all),
            (2, Some(name)) => name,
            _ => return Err(unsupported()),
        };
        let equal = |value| encode(&all.start, name, value).map(with_prefix);
        Ok(match find(name).ok_or_else(|| missed(name))? {
            KeyCondition::Compare(Comparator::Equal, value) => equal(value)?,
            KeyCondition::Compare(Comparator::Less, value) => all.start.clone()..equal(value)?.start,
            KeyCondition::Compare(Comparator::LessOrEqual, value) => all.start.clone()..equal(value)?.end,
            KeyCondition::Compare(Comparator::Greater, value) => equal(value)?.end..all.end,
            KeyCondition::Compare(Comparator::GreaterOrEqual, value) => equal(value)?.start..all.end,
            KeyCondition::Between(low, high) if low <= high => equal(low)?.start..equal(high)?.end,
            KeyCondition::BeginsWith(value @ (Value::String(_) | Value::Binary(_))) => {
                let mut prefix = equal(value)?.start;
                prefix.truncate(prefix.len() - TERMINATOR.len());
                with_prefix(prefix)
            }
            _ => return Err(unsupported()),
        })
    }
}

/// Returns the range of keys in a segment of a scan.
pub(crate) fn segment_range(Segment { index, total }: Segment) -> Result<Range<Vec<u8>>, TableError> {
    if index >= total {
        return Err(invalid!(
            "The Segment parameter is zero-based and must be less than parameter TotalSegments: \
             Segment: {index} is not less than TotalSegments: {total}"
        ));
    }
    let bound = |index: u32| (((u64::from(index) << 31) / u64::from(total)) as u32).to_be_bytes().to_vec();
    Ok(bound(index)..bound(index + 1))
}

/// Returns `prefix` followed by `value`. An empty prefix means that `value` is the partition key.
fn append(prefix: &[u8], value: &Value) -> Vec<u8> {
    let mut key = prefix.to_vec();
    let mut escape = |bytes: &[u8]| {
        for &byte in bytes {
            key.push(byte);
            key.extend((byte == 0).then_some(0xff));
        }
        key.extend(TERMINATOR);
    };
    match value {
        Value::String(text) => escape(text.as_bytes()),
        Value::Binary(bytes) => escape(bytes),
        Value::Number(number) => key.extend(number.ordered_bytes()),
        _ => unreachable!("the type of a key is checked before it is encoded"),
    }
    if prefix.is_empty() {
        // The hash has 31 bits, so that the end of every range is a byte string too.
        let hash = Md5::digest(&key);
        key.splice(..0, [hash[0] & 0x7f, hash[1], hash[2], hash[3]]);
    }
    key
}

fn with_prefix(prefix: Vec<u8>) -> Range<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte != 0xff).expect("a key starts with a byte below 0x80");
    let mut end = prefix[..=last].to_vec();
    end[last] += 1;
    prefix..end
}
