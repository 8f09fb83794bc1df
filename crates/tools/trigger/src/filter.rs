//! Lambda's filter patterns, which have the syntax of EventBridge's event patterns.

mod rule;
#[cfg(test)]
mod tests;

use crate::event::{SCHEMA_VERSION, epoch_seconds};
use anabranch_client::Record;
use anabranch_types::{bytes_without_bom, without_bom};
use rule::Rule;
use serde::Deserialize;
use serde_json::{Value, json};

const FIELDS: [&str; 5] =
    ["data", "partitionKey", "sequenceNumber", "approximateArrivalTimestamp", "kinesisSchemaVersion"];

/// A valid pattern.
#[derive(Debug, Clone)]
pub struct Filter(Pattern);

#[derive(Debug, Clone)]
enum Pattern {
    All(Vec<Pattern>),
    Any(Vec<Pattern>),
    Field(String, Box<Pattern>),
    Leaf(Rule),
}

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
        if value.get("Filters").is_none() {
            return Pattern::object(&value, true).map(Filter);
        }
        let criteria: Criteria = serde_json::from_value(value).map_err(|error| format!("invalid Filters: {error}"))?;
        let patterns = criteria.filters.iter().map(|filter| Pattern::object(&parse_json(&filter.pattern)?, true));
        let patterns = patterns.collect::<Result<Vec<_>, String>>()?;
        // An empty list turns filtering off.
        Ok(Filter(if patterns.is_empty() { Pattern::All(patterns) } else { Pattern::Any(patterns) }))
    }
}

fn parse_json(text: &str) -> Result<Value, String> {
    serde_json::from_str(without_bom(text)).map_err(|error| format!("invalid JSON: {error}"))
}

/// Whether a filter matches. `key` and `data` are those of the record, or of a part of it.
pub(crate) fn passes(filters: &[Filter], record: &Record, key: &str, data: &[u8]) -> bool {
    let mut fields = json!({
        "partitionKey": key,
        "sequenceNumber": &*record.sequence_number,
        "approximateArrivalTimestamp": epoch_seconds(record.arrival),
        "kinesisSchemaVersion": SCHEMA_VERSION,
    });
    if let Ok(data) = serde_json::from_slice::<Value>(bytes_without_bom(data)) {
        fields["data"] = data;
    }
    filters.iter().any(|filter| filter.0.matches(Some(&fields)))
}

impl Pattern {
    fn object(value: &Value, is_root: bool) -> Result<Self, String> {
        let fields = value.as_object().filter(|fields| is_root || !fields.is_empty());
        let fields = fields.ok_or_else(|| format!("expected an object with fields, but got {value}"))?;
        let patterns = fields
            .iter()
            .map(|(name, value)| Pattern::field(name, value, is_root).map_err(|error| format!("{name:?}: {error}")));
        patterns.collect::<Result<_, _>>().map(Pattern::All)
    }

    fn field(name: &str, value: &Value, is_root: bool) -> Result<Self, String> {
        let pattern = match value {
            Value::Array(list) if list.is_empty() => return Err("an empty list matches nothing".to_owned()),
            Value::Array(list) if name == "$or" => {
                let patterns = list.iter().map(|value| Pattern::object(value, is_root));
                return patterns.collect::<Result<_, _>>().map(Pattern::Any);
            }
            _ if name == "$or" => return Err("expected a list of patterns".to_owned()),
            _ if is_root && !FIELDS.contains(&name) && !name.starts_with("data.") => {
                return Err(format!("a record has only the fields {}", FIELDS.join(", ")));
            }
            Value::Object(_) => Pattern::object(value, false)?,
            _ if is_root && name == "data" => return Err("expected an object; only JSON data is matched".to_owned()),
            Value::Array(list) => {
                let rules = list.iter().map(|value| Rule::parse(value).map(Pattern::Leaf));
                Pattern::Any(rules.collect::<Result<_, _>>()?)
            }
            _ => return Err(format!("expected a list, such as [{value}]")),
        };
        Ok(Pattern::Field(name.to_owned(), Box::new(pattern)))
    }

    fn matches(&self, value: Option<&Value>) -> bool {
        if let Some(elements) = value.and_then(Value::as_array).filter(|elements| !elements.is_empty()) {
            return elements.iter().any(|element| self.matches(Some(element)));
        }
        match self {
            Pattern::All(patterns) => patterns.iter().all(|pattern| pattern.matches(value)),
            Pattern::Any(patterns) => patterns.iter().any(|pattern| pattern.matches(value)),
            Pattern::Field(name, pattern) => pattern.matches(value.and_then(|value| {
                value.get(name).or_else(|| name.split('.').try_fold(value, |value, name| value.get(name)))
            })),
            Pattern::Leaf(rule) => rule.matches(value.filter(|value| !value.is_object() && !value.is_array())),
        }
    }
}
