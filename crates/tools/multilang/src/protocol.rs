//! The messages of the MultiLang protocol. Each is one line of JSON.

use anabranch_client::Record;
use anabranch_types::without_bom;
use serde::Serialize;
use serde_json::Value;
use std::time::UNIX_EPOCH;

/// A message to a processor.
#[derive(Debug, Serialize)]
#[serde(tag = "action", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(crate) enum Action<'a> {
    Initialize {
        shard_id: &'a str,
        sequence_number: &'a str,
        sub_sequence_number: u64,
    },
    ProcessRecords {
        records: Vec<Action<'a>>,
        millis_behind_latest: u64,
    },
    /// Appears only inside `ProcessRecords`. `amazon_kclpy` needs an `action` in every object.
    Record {
        data: String,
        partition_key: &'a str,
        sequence_number: &'a str,
        sub_sequence_number: u64,
        approximate_arrival_timestamp: u64,
    },
    LeaseLost,
    ShardEnded,
    ShutdownRequested,
    /// The response to a processor's checkpoint.
    Checkpoint {
        sequence_number: Option<&'a str>,
        sub_sequence_number: Option<u64>,
        error: Option<CheckpointError>,
    },
}

/// Why a checkpoint failed. Processors match on the names of KCL's exceptions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) enum CheckpointError {
    #[serde(rename = "IllegalArgumentException")]
    OutOfRange,
    #[serde(rename = "InvalidStateException")]
    InvalidState,
    #[serde(rename = "ShutdownException")]
    LeaseLost,
    #[serde(rename = "ThrottlingException")]
    Throttled,
    #[serde(rename = "KinesisClientLibDependencyException")]
    Unavailable,
}

impl<'a> Action<'a> {
    pub fn record(record: &'a Record) -> Self {
        let arrival = record.arrival.duration_since(UNIX_EPOCH).unwrap_or_default();
        Action::Record {
            data: base64_simd::STANDARD.encode_to_string(&record.data),
            partition_key: &record.partition_key,
            sequence_number: &record.sequence_number,
            sub_sequence_number: record.sub_sequence_number,
            approximate_arrival_timestamp: arrival.as_millis() as u64,
        }
    }

    /// The `responseFor` of the processor's status.
    pub fn name(&self) -> &'static str {
        match self {
            Action::Initialize { .. } => "initialize",
            Action::ProcessRecords { .. } => "processRecords",
            Action::Record { .. } => "record",
            Action::LeaseLost => "leaseLost",
            Action::ShardEnded => "shardEnded",
            Action::ShutdownRequested => "shutdownRequested",
            Action::Checkpoint { .. } => "checkpoint",
        }
    }

    pub fn to_line(&self) -> String {
        let json = serde_json::to_string(self).expect("an action always serializes");
        // Some versions of Node.js end a line at these separators, which a partition key may contain.
        let json =
            if json.is_ascii() { json } else { json.replace('\u{2028}', "\\u2028").replace('\u{2029}', "\\u2029") };
        json + "\n"
    }
}

/// A processor's request for a checkpoint. Without a sequence number it means the last delivered record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub sequence_number: Option<String>,
    pub sub_sequence_number: Option<u64>,
}

/// A message from a processor.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Message {
    /// The processor has handled the action of this name.
    Status(String),
    Checkpoint(Checkpoint),
    /// A status or a checkpoint with a field of the wrong type. Holds the line.
    Malformed(String),
}

impl Message {
    /// Returns `None` for a line that is ordinary output.
    pub fn parse(line: &str) -> Option<Self> {
        let object: Value = serde_json::from_str(without_bom(line)).ok()?;
        let message = match object["action"].as_str()? {
            "status" => object["responseFor"].as_str().map(|action| Message::Status(action.to_owned())),
            "checkpoint" => checkpoint(&object).map(Message::Checkpoint),
            _ => return None,
        };
        Some(message.unwrap_or_else(|| Message::Malformed(line.to_owned())))
    }
}

fn checkpoint(object: &Value) -> Option<Checkpoint> {
    // Early libraries name the field `checkpoint`. Missing it would checkpoint records that are not processed yet.
    let sequence_number = match object.get("sequenceNumber").unwrap_or(&object["checkpoint"]) {
        Value::Null => None,
        number => Some(number.as_str()?.to_owned()),
    };
    let sub_sequence_number = match &object["subSequenceNumber"] {
        Value::Null => None,
        Value::String(text) => Some(text.parse().ok()?),
        number => Some(number.as_u64()?),
    };
    Some(Checkpoint { sequence_number, sub_sequence_number })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn value(action: &Action<'_>) -> Value {
        serde_json::from_str(&action.to_line()).expect("JSON")
    }

    #[test]
    fn actions_have_the_fields_that_the_libraries_require() {
        let initialize = Action::Initialize { shard_id: "s", sequence_number: "LATEST", sub_sequence_number: 0 };
        assert_eq!(
            value(&initialize),
            json!({"action": "initialize", "shardId": "s", "sequenceNumber": "LATEST", "subSequenceNumber": 0})
        );
        let error = Some(CheckpointError::LeaseLost);
        assert_eq!(
            value(&Action::Checkpoint { sequence_number: None, sub_sequence_number: None, error }),
            json!({"action": "checkpoint", "sequenceNumber": null, "subSequenceNumber": null, "error": "ShutdownException"})
        );
        for action in [Action::LeaseLost, Action::ShardEnded, Action::ShutdownRequested] {
            assert_eq!(value(&action), json!({"action": action.name()}));
        }
    }

    #[test]
    fn a_line_is_a_message_or_ordinary_output() {
        let at = |number: Option<&str>, sub_sequence_number| {
            Some(Message::Checkpoint(Checkpoint { sequence_number: number.map(str::to_owned), sub_sequence_number }))
        };
        let malformed = r#"{"action":"checkpoint","sequenceNumber":7}"#;
        for (line, expected) in [
            ("\u{feff}{\"action\":\"status\",\"responseFor\":\"x\"}\r", Some(Message::Status("x".to_owned()))),
            (r#"{"action":"checkpoint","sequenceNumber":null,"subSequenceNumber":null}"#, at(None, None)),
            (r#"{"action":"checkpoint","sequenceNumber":"7","subSequenceNumber":2}"#, at(Some("7"), Some(2))),
            (r#"{"action":"checkpoint","checkpoint":"7"}"#, at(Some("7"), None)),
            (malformed, Some(Message::Malformed(malformed.to_owned()))),
            (r#"{"action":"login"}"#, None),
            ("[1]", None),
            ("starting", None),
        ] {
            assert_eq!(Message::parse(line), expected, "{line}");
        }
    }

    proptest! {
        #![proptest_config(crate::seeded())]

        #[test]
        fn any_partition_key_stays_on_one_line(key in "[a\"\\\\\n\r\u{0}\u{2028}\u{2029}é]{1,12}") {
            let records = vec![Action::Record {
                data: String::new(),
                partition_key: &key,
                sequence_number: "1",
                sub_sequence_number: 0,
                approximate_arrival_timestamp: 0,
            }];
            let action = Action::ProcessRecords { records, millis_behind_latest: 0 };
            let line_ends = action.to_line().matches(['\n', '\r', '\u{2028}', '\u{2029}']).count();
            prop_assert_eq!(line_ends, 1);
            let decoded = value(&action);
            prop_assert_eq!(decoded["records"][0]["partitionKey"].as_str(), Some(key.as_str()));
        }
    }
}
