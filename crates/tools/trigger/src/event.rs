//! Lambda's Kinesis event.

use anabranch_client::{Position, Record};
use serde::Serialize;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

pub(crate) const SCHEMA_VERSION: &str = "1.0";
const OPENING: &str = r#"{"Records":["#;
const CLOSING: &str = "]}";

/// A record that waits for the handler.
#[derive(Debug)]
pub(crate) struct Item {
    pub position: Position,
    pub arrival: SystemTime,
    /// Its element of the event. Unlike the record's data, it does not keep a whole message in memory.
    pub json: Box<str>,
}

/// The names that Lambda would give to the stream and the function.
#[derive(Debug, Clone)]
pub(crate) struct Names {
    pub stream_arn: String,
    pub region: String,
    pub function: String,
    pub function_arn: String,
    role_arn: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Element<'a> {
    kinesis: Kinesis<'a>,
    event_source: &'a str,
    event_version: &'a str,
    #[serde(rename = "eventID")]
    event_id: String,
    event_name: &'a str,
    invoke_identity_arn: &'a str,
    aws_region: &'a str,
    #[serde(rename = "eventSourceARN")]
    event_source_arn: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Kinesis<'a> {
    kinesis_schema_version: &'a str,
    partition_key: &'a str,
    sequence_number: &'a str,
    data: String,
    approximate_arrival_timestamp: f64,
}

impl Names {
    pub fn new(stream_arn: &str, group: &str) -> Self {
        let [partition, region, account] = [1, 3, 4].map(|index| stream_arn.split(':').nth(index).unwrap_or_default());
        Names {
            stream_arn: stream_arn.to_owned(),
            region: region.to_owned(),
            function: group.to_owned(),
            function_arn: format!("arn:{partition}:lambda:{region}:{account}:function:{group}"),
            role_arn: format!("arn:{partition}:iam::{account}:role/{group}"),
        }
    }
}

impl Item {
    pub fn new(names: &Names, shard: &str, record: &Record) -> Self {
        let element = Element {
            kinesis: Kinesis {
                kinesis_schema_version: SCHEMA_VERSION,
                partition_key: &record.partition_key,
                sequence_number: &record.sequence_number,
                data: base64_simd::STANDARD.encode_to_string(&record.data),
                approximate_arrival_timestamp: epoch_seconds(record.arrival),
            },
            event_source: "aws:kinesis",
            event_version: SCHEMA_VERSION,
            event_id: format!("{shard}:{}", record.sequence_number),
            event_name: "aws:kinesis:record",
            invoke_identity_arn: &names.role_arn,
            aws_region: &names.region,
            event_source_arn: &names.stream_arn,
        };
        let json = serde_json::to_string(&element).expect("it has only strings and a number").into();
        Item { position: record.position(), arrival: record.arrival, json }
    }
}

pub(crate) fn epoch_seconds(time: SystemTime) -> f64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as f64 / 1000.0
}

/// The first items whose event fits in `bytes_max`, and always the very first.
pub(crate) fn fitting<'a>(items: impl Iterator<Item = &'a Arc<Item>>, bytes_max: usize) -> Vec<Arc<Item>> {
    let mut taken = Vec::new();
    let mut bytes = OPENING.len() + CLOSING.len();
    for item in items {
        bytes += item.json.len() + ",".len();
        if bytes > bytes_max && !taken.is_empty() {
            break;
        }
        taken.push(Arc::clone(item));
    }
    taken
}

pub(crate) fn encode(items: &[Arc<Item>]) -> String {
    let elements: Vec<&str> = items.iter().map(|item| &*item.json).collect();
    [OPENING, elements.join(",").as_str(), CLOSING].concat()
}

#[cfg(test)]
impl Item {
    pub fn numbered(number: usize, bytes: usize) -> Self {
        Item { position: Position::new(number.to_string(), None), arrival: UNIX_EPOCH, json: "1".repeat(bytes).into() }
    }
}
