//! Formats rejected values for error messages.

use super::document::Document;
use super::shape::{Kind, Shape};
use anabranch_http::shortened;

/// Formats a value in single quotes. `null` has none.
pub(super) fn quoted(shape: &Shape, value: &Document) -> String {
    match value {
        Document::Null => "null".to_owned(),
        value => format!("'{}'", shortened(&plain(shape, value))),
    }
}

/// Imitates Java's `toString`.
fn plain(shape: &Shape, value: &Document) -> String {
    match (value, &shape.kind) {
        (Document::Null, _) => "null".to_owned(),
        (Document::Text(text), _) => text.clone(),
        (Document::Integer(number), _) => number.to_string(),
        (Document::Boolean(value), _) => value.to_string(),
        (Document::Timestamp(timestamp), _) => timestamp.to_string(),
        (Document::Blob(bytes), _) => format!("java.nio.HeapByteBuffer[pos=0 lim={0} cap={0}]", bytes.len()),
        (Document::List { kept, .. }, Kind::List { element, .. }) => {
            let entries: Vec<String> = kept.iter().map(|entry| plain(element, entry)).collect();
            format!("[{}]", entries.join(", "))
        }
        (Document::Map { kept, .. }, Kind::Map { value, .. }) => {
            let entries: Vec<String> =
                kept.iter().map(|(key, entry)| format!("{key}={}", plain(value, entry))).collect();
            format!("{{{}}}", entries.join(", "))
        }
        // AWS also appends an object address, which is of no use to a client.
        (Document::Structure(_) | Document::List { .. } | Document::Map { .. }, _) => {
            format!("com.amazonaws.kinesis.v20131202.{}", shape.name)
        }
    }
}
