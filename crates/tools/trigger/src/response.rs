//! A handler's partial batch response.

use crate::event::Item;
use crate::handler::excerpt;
use serde::Deserialize;
use serde_json::Value;
use std::collections::HashSet;
use std::sync::Arc;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Response {
    #[serde(alias = "BatchItemFailures")]
    batch_item_failures: Option<Vec<Failure>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Failure {
    #[serde(alias = "ItemIdentifier")]
    item_identifier: String,
}

/// Lambda accepts `[]` as a success.
pub(crate) fn is_empty_list(body: &[u8]) -> bool {
    serde_json::from_slice::<[(); 0]>(body).is_ok()
}

/// Whether the response has a `batchItemFailures` with entries, valid or not.
pub(crate) fn lists_failures(body: &[u8]) -> bool {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let has_entries = |key: &&str| json[*key].as_array().is_some_and(|list| !list.is_empty());
    ["batchItemFailures", "BatchItemFailures"].iter().any(has_entries)
}

/// The index of the oldest item that the response reports as failed.
///
/// # Errors
/// If the response is malformed, or names a record that is not in the batch.
pub(crate) fn first_failure(body: &[u8], items: &[Arc<Item>]) -> Result<Option<usize>, String> {
    if body.trim_ascii().is_empty() {
        return Ok(None);
    }
    let response: Option<Response> = serde_json::from_slice(body).map_err(|_| {
        format!(r#"expected {{"batchItemFailures": [{{"itemIdentifier": "…"}}]}}, but got {}"#, excerpt(body))
    })?;
    let failures = response.and_then(|response| response.batch_item_failures).unwrap_or_default();
    let mut failed: HashSet<&str> = failures.iter().map(|failure| failure.item_identifier.as_str()).collect();
    let first = (0..items.len()).filter(|&index| failed.remove(&*items[index].position.sequence_number)).min();
    match failed.into_iter().next() {
        Some(id) => {
            Err(format!("the itemIdentifier {:?} is not a sequence number of the batch", excerpt(id.as_bytes())))
        }
        None => Ok(first),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_reported_record_counts_and_an_unclear_response_fails_the_batch() {
        let items = [8, 9, 10].map(|number| Arc::new(Item::numbered(number, 1)));
        let parse = |body: &str| first_failure(body.as_bytes(), &items);
        let list = |list: &str| parse(&format!(r#"{{"batchItemFailures": {list}}}"#));
        for success in [parse(""), parse("null"), parse("{}"), list("null"), list("[]")] {
            assert_eq!(success, Ok(None));
        }
        assert_eq!(list(r#"[{"itemIdentifier": "10"}, {"itemIdentifier": "9"}]"#), Ok(Some(1)));
        for id in ["null", "9", r#""""#, r#""7""#] {
            assert!(list(&format!(r#"[{{"itemIdentifier": "10"}}, {{"itemIdentifier": {id}}}]"#)).is_err(), "{id}");
        }
        assert!(parse("ok").is_err() && list(r#"[{"id": "9"}]"#).is_err());
    }

    #[test]
    fn only_a_list_with_entries_reports_failures() {
        for body in [r#"{"batchItemFailures": [7]}"#, r#"{"BatchItemFailures": [{"ItemIdentifier": "9"}]}"#] {
            assert!(lists_failures(body.as_bytes()), "{body}");
        }
        for body in ["", "ok", "[[7]]", r#"{"batchItemFailures": []}"#, r#"{"batchItemFailures": null}"#] {
            assert!(!lists_failures(body.as_bytes()), "{body}");
        }
    }
}
