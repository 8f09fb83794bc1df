//! The expected error messages. They follow the recorded rules and share no code with the checks under test.

use crate::model::{Bounds, Kind, Shape};
use serde_json::Value;

/// The most characters of a value that a message repeats. AWS repeats all of them.
const REPEATED_MAX: usize = 4_096;

/// The message for a missing member or a null entry.
pub(super) fn absent(path: &str) -> String {
    violations("null", path, &["Member must not be null".to_owned()])
}

/// The message for one [`formatted`] value that violates `constraints`.
pub(super) fn violations(value: &str, path: &str, constraints: &[String]) -> String {
    let plural = if constraints.len() == 1 { "" } else { "s" };
    let items: Vec<String> = constraints
        .iter()
        .map(|constraint| format!("Value {value} at '{path}' failed to satisfy constraint: {constraint}"))
        .collect();
    format!("{} validation error{plural} detected: {}", items.len(), items.join("; "))
}

/// A value as messages repeat it.
pub(super) fn formatted(shape: &Shape, value: &Value) -> String {
    let whole = unquoted(shape, value);
    match whole.chars().count() {
        ..=REPEATED_MAX => format!("'{whole}'"),
        _ => format!("'{}...'", whole.chars().take(REPEATED_MAX).collect::<String>()),
    }
}

fn unquoted(shape: &Shape, value: &Value) -> String {
    match (&shape.kind, value) {
        (Kind::Blob(_), data) => format!("java.nio.HeapByteBuffer[pos=0 lim={0} cap={0}]", bytes_of(data)),
        (Kind::List { element, .. }, Value::Array(entries)) => {
            let entries: Vec<String> = entries.iter().map(|entry| unquoted(element, entry)).collect();
            format!("[{}]", entries.join(", "))
        }
        (Kind::Map { value, .. }, Value::Object(entries)) => {
            let entries: Vec<String> =
                entries.iter().map(|(key, entry)| format!("{key}={}", unquoted(value, entry))).collect();
            format!("{{{}}}", entries.join(", "))
        }
        (Kind::Structure(_), _) => format!("com.amazonaws.kinesis.v20131202.{}", shape.name),
        (_, Value::String(text)) => text.clone(),
        (_, other) => other.to_string(),
    }
}

/// The decoded length of base64 data.
fn bytes_of(data: &Value) -> usize {
    let text = data.as_str().expect("data is a text in JSON");
    base64_simd::STANDARD.decode_to_vec(text).expect("data of the right type is base64").len()
}

/// The constraints that a value violates: enumeration, pattern, then limits. Entries are not checked.
pub(super) fn violated(shape: &Shape, value: &Value) -> Vec<String> {
    match (&shape.kind, value) {
        (Kind::Text { length, pattern, values }, Value::String(text)) => {
            let set = (!values.is_empty() && !values.contains(text)).then(|| one_of(values));
            let pattern = pattern.as_ref().filter(|pattern| !pattern.matches(text));
            let pattern = pattern.map(|pattern| matching(pattern.source()));
            set.into_iter().chain(pattern).chain(beyond(length, "length", text.chars().count() as i64)).collect()
        }
        (Kind::Integer(range), number) => beyond(range, "value", number.as_i64().expect("a whole number")),
        (Kind::Blob(length), data) => beyond(length, "length", bytes_of(data) as i64),
        (Kind::List { length, .. }, Value::Array(entries)) => beyond(length, "length", entries.len() as i64),
        (Kind::Map { length, .. }, Value::Object(entries)) => beyond(length, "length", entries.len() as i64),
        _ => Vec::new(),
    }
}

fn beyond(bounds: &Bounds, what: &str, number: i64) -> Vec<String> {
    let below = bounds.min.filter(|min| number < *min).map(|min| at_least(what, min));
    let above = bounds.max.filter(|max| number > *max).map(|max| at_most(what, max));
    below.into_iter().chain(above).collect()
}

/// All constraints of an entry, with the upper limit first.
pub(super) fn entry_constraints(entry: &Shape) -> String {
    let Kind::Text { length, pattern, values } = &entry.kind else { panic!("entries without members are texts") };
    let limits = [length.max.map(|max| at_most("length", max)), length.min.map(|min| at_least("length", min))];
    let pattern = pattern.as_ref().map(|pattern| matching(pattern.source()));
    let set = (!values.is_empty()).then(|| one_of(values));
    limits.into_iter().flatten().chain(pattern).chain(set).collect::<Vec<_>>().join(", ")
}

fn at_least(what: &str, min: i64) -> String {
    format!("Member must have {what} greater than or equal to {min}")
}

fn at_most(what: &str, max: i64) -> String {
    format!("Member must have {what} less than or equal to {max}")
}

fn matching(pattern: &str) -> String {
    format!("Member must satisfy regular expression pattern: {pattern}")
}

fn one_of(values: &[String]) -> String {
    format!("Member must satisfy enum value set: [{}]", values.join(", "))
}

/// The message for a `value` that is not of the kind `wanted`.
pub(super) fn wrong_type(wanted: &Kind, value: &Value) -> String {
    let found = match (wanted, value) {
        (_, Value::Array(_)) => return "Start of list found where not expected".to_owned(),
        (_, Value::Object(_)) => return "Start of structure or map found where not expected.".to_owned(),
        (Kind::List { .. }, _) => return "Expected list or null".to_owned(),
        (Kind::Map { .. }, _) => return "Expected map or null".to_owned(),
        (Kind::Structure(_), _) => return "Expected null".to_owned(),
        (Kind::Boolean, Value::String(text)) => {
            return format!("'{}' can not be converted to an Boolean", text.to_uppercase());
        }
        (_, Value::Number(_)) => "com.amazon.coral.value.json.numbers.TruncatingBigNumber",
        (_, Value::Bool(_)) => "java.lang.Boolean",
        (_, Value::String(_)) => "java.lang.String",
        (_, Value::Null) => panic!("null is of every type"),
    };
    let wanted = match wanted {
        Kind::Text { .. } => "an String",
        Kind::Integer(_) => "an Integer",
        Kind::Boolean => "an Boolean",
        Kind::Blob(_) => "a Blob",
        Kind::Timestamp => "milliseconds since epoch",
        Kind::List { .. } | Kind::Map { .. } | Kind::Structure(_) => panic!("these have texts of their own"),
    };
    format!("class {found} can not be converted to {wanted}")
}

/// The message for invalid base64.
pub(super) fn no_base64(text: &str, why: &str) -> String {
    format!("'{text}' can not be converted to a Blob: {why}")
}
