//! How messages print the values that they refuse.

use super::document::Document;
use super::shape::{Kind, Shape};
use anabranch_http::shortened;

/// A value with the quotes that messages put around it; `null` has none.
pub(super) fn quoted(shape: &Shape, value: &Document) -> String {
    match value {
        Document::Null => "null".to_owned(),
        value => format!("'{}'", shortened(&plain(shape, value))),
    }
}

/// As Java prints the service's own value.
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
        // The service prints the class and an address here; the address means nothing to anyone.
        (Document::Structure(_) | Document::List { .. } | Document::Map { .. }, _) => {
            format!("com.amazonaws.kinesis.v20131202.{}", shape.name)
        }
    }
}
