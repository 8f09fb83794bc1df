//! Lambda's filter patterns, which have the syntax of EventBridge's event patterns.
//!
//! They follow event-ruler, AWS's matcher. It knows a field only by its path, which joins the names with dots.

mod json;
mod rule;
mod scope;
mod search;
#[cfg(test)]
mod tests;

use crate::event::{SCHEMA_VERSION, epoch_seconds};
use anabranch_client::Record;
use anabranch_types::{bytes_without_bom, without_bom};
use rule::Rule;
use scope::Scope;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const FIELDS: [&str; 5] =
    ["data", "partitionKey", "sequenceNumber", "approximateArrivalTimestamp", "kinesisSchemaVersion"];
/// Each `$or` multiplies the alternatives of a pattern.
const ALTERNATIVES_MAX: usize = 10_000;

/// A valid pattern.
#[derive(Debug, Clone)]
pub struct Filter {
    conditions: Vec<Condition>,
    /// A record must meet all conditions of one alternative. They are indexes, in the order of their paths.
    alternatives: Vec<Vec<usize>>,
}

/// A field must match one of the rules.
#[derive(Debug, Clone)]
struct Condition {
    path: String,
    rules: Vec<Rule>,
}

/// The index of each path's condition. A later condition for a path replaces the earlier one.
type Alternative = BTreeMap<String, usize>;

/// A record is too deeply nested, or has too many combinations of array elements, to be matched in bounded time.
struct TooComplex;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Criteria {
    filters: Vec<Criterion>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Criterion {
    pattern: String,
}

impl Filter {
    /// Parses one pattern, or Lambda's `FilterCriteria` with several.
    ///
    /// # Errors
    /// Names the invalid part. That includes an unknown field of the record, which would filter out the whole stream.
    pub fn parse(text: &str) -> Result<Self, String> {
        let value = parse_json(text)?;
        let mut patterns = vec![text.to_owned()];
        if value.get("Filters").is_some() {
            let criteria = Criteria::deserialize(value).map_err(|error| format!("invalid Filters: {error}"))?;
            patterns = criteria.filters.into_iter().map(|filter| filter.pattern).collect();
        }
        // An empty list turns filtering off.
        if patterns.is_empty() {
            patterns.push("{}".to_owned());
        }
        let mut filter = Filter { conditions: Vec::new(), alternatives: Vec::new() };
        for pattern in &patterns {
            // This also bounds the nesting.
            parse_json(pattern)?;
            let mut alternatives = vec![Alternative::new()];
            filter.add_object("", without_bom(pattern), &mut alternatives)?;
            filter.alternatives.extend(alternatives.into_iter().map(|paths| paths.into_values().collect()));
        }
        Ok(filter)
    }

    /// `prefix` is the object's path with a final dot, or empty at the root.
    fn add_object(&mut self, prefix: &str, text: &str, alternatives: &mut Vec<Alternative>) -> Result<(), String> {
        let mut fields = Vec::new();
        let is_object = json::children(text, |name, value| fields.extend(name.map(|name| (name, value))))
            && text.trim_start().starts_with('{');
        if !is_object || (fields.is_empty() && !prefix.is_empty()) {
            return Err(format!("expected an object with fields, but got {text}"));
        }
        fields.into_iter().try_for_each(|(name, value)| {
            self.add_field(prefix, &name, value, alternatives).map_err(|error| format!("{name:?}: {error}"))
        })
    }

    fn add_field(
        &mut self,
        prefix: &str,
        name: &str,
        text: &str,
        alternatives: &mut Vec<Alternative>,
    ) -> Result<(), String> {
        let path = format!("{prefix}{name}");
        match parse_json(text)? {
            Value::Array(list) if list.is_empty() => Err("an empty list matches nothing".to_owned()),
            Value::Array(_) if name == "$or" => self.add_branches(prefix, text, alternatives),
            _ if name == "$or" => Err("expected a list of patterns".to_owned()),
            _ if prefix.is_empty() && !FIELDS.contains(&name) && !name.starts_with("data.") => {
                Err(format!("a record has only the fields {}", FIELDS.join(", ")))
            }
            Value::Object(_) => self.add_object(&format!("{path}."), text, alternatives),
            _ if path == "data" => Err("expected an object; only JSON data is matched".to_owned()),
            Value::Array(list) => {
                for alternative in alternatives {
                    alternative.insert(path.clone(), self.conditions.len());
                }
                let rules = list.iter().map(Rule::parse).collect::<Result<_, _>>()?;
                self.conditions.push(Condition { path, rules });
                Ok(())
            }
            value => Err(format!("expected a list, such as [{value}]")),
        }
    }

    fn add_branches(&mut self, prefix: &str, list: &str, alternatives: &mut Vec<Alternative>) -> Result<(), String> {
        let before = std::mem::take(alternatives);
        let mut branches = Vec::new();
        json::children(list, |_, branch| branches.push(branch));
        for branch in branches {
            let mut extended = before.clone();
            self.add_object(prefix, branch, &mut extended)?;
            alternatives.append(&mut extended);
            if alternatives.len() > ALTERNATIVES_MAX {
                return Err(format!("the pattern has over {ALTERNATIVES_MAX} combinations; use fewer $or"));
            }
        }
        Ok(())
    }

    /// `metadata` has a value for each of [`FIELDS`] after `data`.
    fn matches(&self, metadata: &[Value], data: &[u8]) -> Result<bool, TooComplex> {
        let mut root = Scope::default();
        for (path, value) in FIELDS[1..].iter().zip(metadata) {
            root.add_value(&self.conditions, path, value);
        }
        let data = serde_json::from_slice::<&RawValue>(bytes_without_bom(data)).ok();
        if let Some(data) = data {
            root.add_json(&self.conditions, "data", data.get(), 0)?;
        }
        // Data that is not JSON meets no condition, not even that a field is missing.
        let applies = |index: &usize| data.is_some() || !self.conditions[*index].path.starts_with("data.");
        let alternatives = self.alternatives.iter().filter(|alternative| alternative.iter().all(applies));
        search::any(&self.conditions, &root, alternatives)
    }
}

fn parse_json(text: &str) -> Result<Value, String> {
    serde_json::from_str(without_bom(text)).map_err(|error| format!("invalid JSON: {error}"))
}

/// Whether a filter matches, or may match. `key` and `data` are those of the record, or of a part of it.
pub(crate) fn passes(filters: &[Filter], record: &Record, key: &str, data: &[u8]) -> bool {
    let metadata =
        [json!(key), json!(&*record.sequence_number), json!(epoch_seconds(record.arrival)), json!(SCHEMA_VERSION)];
    filters.iter().any(|filter| filter.matches(&metadata, data).unwrap_or(true))
}
