//! Invalid requests generated from the model, in JSON and CBOR. Every member of every operation is in turn absent, of
//! each wrong type, too small, too large, and outside its pattern or enumeration.
//!
//! Tests use them in this crate and, with the feature `bad-inputs`, against a running server.

mod attachments;
mod messages;
mod rules;
mod transcode;

pub use transcode::{as_json, encoded};

use super::Operation;
use crate::encoding::{Encoded, Encoding};
use crate::model::{Bounds, Kind, MODEL, Presence, Shape, Structure};
use anabranch_service::ErrorCode;
use attachments::sample_text;
use bytes::Bytes;
use serde_json::{Map, Value, json};

/// An invalid request and its expected error.
#[derive(Debug, Clone)]
pub struct BadInput {
    pub operation: Operation,
    /// The request body, which may be malformed.
    pub body: Encoded,
    pub code: ErrorCode,
    /// The complete expected message, which may be empty.
    pub message: String,
}

/// An invalid value of a member, and its expected error.
struct Fault {
    value: Value,
    code: ErrorCode,
    message: String,
    /// The message for CBOR, if it differs.
    in_cbor: Option<String>,
}

impl Fault {
    fn new(code: ErrorCode, value: Value, message: String) -> Self {
        Fault { value, code, message, in_cbor: None }
    }

    /// Embeds the value in a larger one.
    fn within(self, whole: impl FnOnce(Value) -> Value) -> Self {
        Fault { value: whole(self.value), ..self }
    }
}

/// A stream and its consumer, in an account that is not a server's default.
const STREAM: &str = "arn:aws:kinesis:eu-west-1:000000000042:stream/orders";
const CONSUMER: &str = "arn:aws:kinesis:eu-west-1:000000000042:stream/orders/consumer/audit:1742000000";
const RESOURCE: &str = "arn:aws:kinesis:eu-west-1:000000000000:stream/orders";

/// Invalid base64, with the expected reason.
const NO_BASE64: [(&str, &str); 4] = [
    ("abc", "Base64 encoded length is expected a multiple of 4 bytes but found: 3"),
    ("a=bc", "Invalid Base64 character: '='"),
    ("%bcd", "Invalid Base64 character: '%'"),
    ("YR==", "Invalid last non-pad Base64 character dectected"),
];

/// A valid request of `operation`. It is written out only if the one that the model gives is not enough.
pub fn good_input(operation: Operation) -> Value {
    match operation {
        Operation::AddTagsToStream => json!({"StreamName": "orders", "Tags": {"team": "a"}}),
        Operation::CreateStream => json!({"StreamName": "orders", "ShardCount": 1}),
        Operation::DeleteResourcePolicy | Operation::GetResourcePolicy | Operation::ListTagsForResource => {
            json!({"ResourceARN": RESOURCE})
        }
        Operation::DecreaseStreamRetentionPeriod | Operation::IncreaseStreamRetentionPeriod => {
            json!({"StreamName": "orders", "RetentionPeriodHours": 48})
        }
        Operation::DeregisterStreamConsumer | Operation::DescribeStreamConsumer => json!({"ConsumerARN": CONSUMER}),
        Operation::GetRecords => json!({"ShardIterator": "AAAA"}),
        Operation::GetShardIterator => {
            json!({"StreamName": "orders", "ShardId": "shardId-000000000000", "ShardIteratorType": "LATEST"})
        }
        Operation::MergeShards => json!({
            "StreamName": "orders",
            "ShardToMerge": "shardId-000000000000",
            "AdjacentShardToMerge": "shardId-000000000001",
        }),
        Operation::DisableEnhancedMonitoring | Operation::EnableEnhancedMonitoring => {
            json!({"StreamName": "orders", "ShardLevelMetrics": ["IncomingBytes"]})
        }
        Operation::PutRecord => json!({"StreamName": "orders", "Data": "YQ==", "PartitionKey": "k"}),
        Operation::UpdateMaxRecordSize => {
            json!({"StreamARN": "arn:aws:kinesis:r:000000000000:stream/orders", "MaxRecordSizeInKiB": 2_048})
        }
        Operation::PutRecords => {
            json!({"StreamName": "orders", "Records": [{"Data": "YQ==", "PartitionKey": "k"}]})
        }
        Operation::PutResourcePolicy => json!({"ResourceARN": RESOURCE, "Policy": "{}"}),
        Operation::StartStreamEncryption | Operation::StopStreamEncryption => {
            json!({"StreamName": "orders", "EncryptionType": "KMS", "KeyId": "alias/orders"})
        }
        Operation::SplitShard => {
            json!({"StreamName": "orders", "ShardToSplit": "shardId-000000000000", "NewStartingHashKey": "10"})
        }
        Operation::UpdateShardCount => {
            json!({"StreamName": "orders", "TargetShardCount": 2, "ScalingType": "UNIFORM_SCALING"})
        }
        Operation::SubscribeToShard => {
            json!({"ConsumerARN": CONSUMER, "ShardId": "shardId-000000000000", "StartingPosition": {"Type": "LATEST"}})
        }
        Operation::RegisterStreamConsumer => json!({"StreamARN": STREAM, "ConsumerName": "audit"}),
        Operation::RemoveTagsFromStream => json!({"StreamName": "orders", "TagKeys": ["team"]}),
        Operation::TagResource => json!({"ResourceARN": RESOURCE, "Tags": {"team": "a"}}),
        Operation::UntagResource => json!({"ResourceARN": RESOURCE, "TagKeys": ["team"]}),
        Operation::UpdateAccountSettings => json!({"MinimumThroughputBillingCommitment": {"Status": "ENABLED"}}),
        Operation::UpdateStreamWarmThroughput => json!({"StreamName": "orders", "WarmThroughputMiBps": 10}),
        _ => attachments::good_input(operation).unwrap_or_else(|| input_of_model(operation)),
    }
}

/// The members that the model requires, and the stream's name if the operation takes one.
fn input_of_model(operation: Operation) -> Value {
    let shape = MODEL.input(operation);
    let mut input = sample(shape);
    if matches!(&shape.kind, Kind::Structure(structure) if structure.member("StreamName").is_some()) {
        input["StreamName"] = json!("orders");
    }
    input
}

/// All invalid requests in every encoding, with the errors that a caller in `account` gets. Four of them hold more
/// than 10 MiB of data.
pub fn bad_inputs(account: &str) -> Vec<BadInput> {
    let mut inputs = Vec::new();
    for (operation, shape) in MODEL.inputs() {
        let Kind::Structure(structure) = &shape.kind else { continue };
        let faults = structure_faults(structure, &good_input(operation), "");
        inputs.extend(faults.into_iter().flat_map(|fault| in_every_encoding(operation, fault)));
        inputs.extend(malformed(operation));
        inputs.extend(malformed_cbor(operation));
    }
    inputs.extend(rules::rejected_by_rule(account));
    inputs.extend(rules::rejected_as_unsupported());
    inputs
}

fn in_every_encoding(operation: Operation, fault: Fault) -> [BadInput; 2] {
    Encoding::ALL.map(|encoding| BadInput {
        operation,
        body: encoded(operation, &fault.value, encoding),
        code: fault.code,
        message: match (&fault.in_cbor, encoding) {
            (Some(message), Encoding::Cbor) => message.clone(),
            _ => fault.message.clone(),
        },
    })
}

/// A body that is not a request. `message` is empty if the body is malformed.
fn unreadable(operation: Operation, encoding: Encoding, bytes: &[u8], message: &str) -> BadInput {
    let body = Encoded { encoding, bytes: Bytes::copy_from_slice(bytes) };
    BadInput { operation, body, code: ErrorCode::Serialization, message: message.to_owned() }
}

/// Bodies that are not a JSON object.
fn malformed(operation: Operation) -> Vec<BadInput> {
    let deep = format!("{{\"Unknown\":{}{}}}", "[".repeat(5_000), "]".repeat(5_000));
    let trailing = format!("{} x", good_input(operation));
    let bodies: [&[u8]; 9] = [
        b"",
        b"{",
        b"[",
        b"nonsense",
        b"{\"StreamName\":\"\xff\"}",
        b"{\"StreamName\":\"\\ud800\"}",
        b"{\"Limit\":1e999}",
        deep.as_bytes(),
        trailing.as_bytes(),
    ];
    let text = unreadable(operation, Encoding::Json, b"\"text\"", "Expected null");
    bodies.into_iter().map(|body| unreadable(operation, Encoding::Json, body, "")).chain([text]).collect()
}

/// Bodies that are not a CBOR map with string keys.
fn malformed_cbor(operation: Operation) -> Vec<BadInput> {
    let good = encoded(operation, &good_input(operation), Encoding::Cbor).bytes;
    let unknown = |value: &[u8]| [b"\xbf\x67Unknown", value, b"\xff"].concat();
    let bodies: Vec<Vec<u8>> = vec![
        Vec::new(),
        b"{}".to_vec(),
        b"\xbf".to_vec(),
        b"\xff".to_vec(),
        good[..good.len() - 1].to_vec(),
        [&good[..], b"\x00"].concat(),
        // Keys that are not strings.
        b"\xa1\x01\x02".to_vec(),
        b"\xa1\x41a\x02".to_vec(),
        b"\xa1\xf6\x02".to_vec(),
        // Declared lengths past the end of the body.
        b"\xbb\xff\xff\xff\xff\xff\xff\xff\xff".to_vec(),
        unknown(b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff"),
        unknown(b"\x5b\x00\x00\x00\xff\xff\xff\xff\xff"),
        unknown(b"\x7b\x7f\xff\xff\xff\xff\xff\xff\xff"),
        // Invalid UTF-8, a byte chunk in a text string, a break in place of a value, a reserved length and an
        // unassigned simple value.
        unknown(b"\x61\xff"),
        unknown(b"\x7f\x41a\xff"),
        unknown(b"\x82\x01\xff"),
        unknown(b"\x1c"),
        unknown(b"\xf8\x20"),
        unknown(&[vec![0x81; 5_000], vec![0xf6]].concat()),
        unknown(&[b"\x9f".repeat(5_000), b"\xff".repeat(5_000)].concat()),
        unknown(&[vec![0xc1; 5_000], vec![0x00]].concat()),
    ];
    let others = [
        unreadable(operation, Encoding::Cbor, b"\x9f\xff", "Start of list found where not expected"),
        unreadable(operation, Encoding::Cbor, b"\x64text", "Expected null"),
    ];
    bodies.iter().map(|body| unreadable(operation, Encoding::Cbor, body, "")).chain(others).collect()
}

/// `good` with each member in turn absent or replaced by each of its bad values.
fn structure_faults(structure: &Structure, good: &Value, prefix: &str) -> Vec<Fault> {
    let good = good.as_object().cloned().unwrap_or_default();
    let mut faults = Vec::new();
    for member in &structure.members {
        let path = format!("{prefix}{}", member.path);
        if member.presence != Presence::Optional {
            let mut absent = good.clone();
            absent.remove(&member.name);
            faults.push(Fault::new(ErrorCode::Validation, Value::Object(absent), messages::absent(&path)));
        }
        let current = good.get(&member.name).cloned().unwrap_or_else(|| sample(&member.shape));
        for fault in faults_of(&member.shape, &current, &path) {
            let mut whole = good.clone();
            faults.push(fault.within(|value| {
                whole.insert(member.name.clone(), value);
                Value::Object(whole)
            }));
        }
    }
    faults
}

/// The bad values of a shape whose good value is `good`.
fn faults_of(shape: &Shape, good: &Value, path: &str) -> Vec<Fault> {
    let mut faults = wrong_types(&shape.kind);
    faults.extend(out_of_bounds(shape, good).into_iter().map(|value| {
        let message =
            messages::violations(&messages::formatted(shape, &value), path, &messages::violated(shape, &value));
        Fault::new(ErrorCode::Validation, value, message)
    }));
    match &shape.kind {
        Kind::List { element, .. } => {
            let member = format!("{path}.1.member");
            let list = |entry: Value| json!([entry]);
            faults.push(Fault::new(ErrorCode::Validation, list(Value::Null), messages::absent(&member)));
            if matches!(element.kind, Kind::Structure(_)) {
                let entry = good.get(0).cloned().unwrap_or_else(|| sample(element));
                faults.extend(faults_of(element, &entry, &member).into_iter().map(|fault| fault.within(list)));
            } else {
                faults.extend(wrong_types(&element.kind).into_iter().map(|fault| fault.within(list)));
                faults.extend(collection_faults(shape, element, path, "Member", list));
            }
        }
        Kind::Map { key, value, .. } => {
            let member = format!("{path}.k.member");
            let map = |entry: Value| json!({ "k": entry });
            faults.push(Fault::new(ErrorCode::Validation, map(Value::Null), messages::absent(&member)));
            faults.extend(wrong_types(&value.kind).into_iter().map(|fault| fault.within(map)));
            faults.extend(collection_faults(shape, value, path, "Map value", map));
            let named = |text: Value| json!({ (text.as_str().expect("keys are texts")): sample(value) });
            faults.extend(collection_faults(shape, key, path, "Map keys", named));
        }
        Kind::Structure(structure) => faults.extend(structure_faults(structure, good, &format!("{path}."))),
        Kind::Text { .. } | Kind::Integer(_) | Kind::Blob(_) | Kind::Boolean | Kind::Timestamp => {}
    }
    faults
}

/// Lists or maps, built by `within`, with one invalid scalar entry. The error names the whole collection.
fn collection_faults(
    whole: &Shape,
    entry: &Shape,
    path: &str,
    subject: &str,
    within: impl Fn(Value) -> Value,
) -> Vec<Fault> {
    let constraint = [format!("{subject} must satisfy constraint: [{}]", messages::entry_constraints(entry))];
    let fault = |bad| {
        let value = within(bad);
        let message = messages::violations(&messages::formatted(whole, &value), path, &constraint);
        Fault::new(ErrorCode::Validation, value, message)
    };
    out_of_bounds(entry, &sample(entry)).into_iter().map(fault).collect()
}

/// Values of the right type that break a constraint of the shape itself.
fn out_of_bounds(shape: &Shape, good: &Value) -> Vec<Value> {
    match &shape.kind {
        Kind::Text { length, pattern, values } => {
            let odd = (pattern.is_some() || !values.is_empty()).then(|| json!("é *"));
            lengths(length).map(|n| Value::String("a".repeat(n))).chain(odd).collect()
        }
        Kind::Integer(range) => {
            let outside = range.min.map(|min| min - 1).into_iter().chain(range.max.map(|max| max + 1));
            outside.map(Value::from).collect()
        }
        Kind::Blob(length) => {
            lengths(length).map(|n| Value::String(base64_simd::STANDARD.encode_to_string(vec![0; n]))).collect()
        }
        Kind::List { element, length } => {
            let entry = good.get(0).cloned().unwrap_or_else(|| sample(element));
            lengths(length).map(|n| Value::Array(vec![entry.clone(); n])).collect()
        }
        Kind::Map { value, length, .. } => {
            let of = |n: usize| (0..n).map(|i| (i.to_string(), sample(value))).collect::<Map<_, _>>();
            lengths(length).map(|n| Value::Object(of(n))).collect()
        }
        Kind::Structure(_) | Kind::Boolean | Kind::Timestamp => Vec::new(),
    }
}

/// A value of every type of JSON that does not fit.
fn wrong_types(kind: &Kind) -> Vec<Fault> {
    let text = json!("x");
    let number = json!(1.5);
    let boolean = json!(true);
    let list = json!([]);
    let map = json!({});
    let values = match kind {
        Kind::Text { .. } | Kind::Blob(_) => [number, boolean, list, map],
        Kind::Integer(_) | Kind::Timestamp => [text, boolean, list, map],
        Kind::Boolean => [text, number, list, map],
        Kind::List { .. } => [text, number, boolean, map],
        Kind::Map { .. } | Kind::Structure(_) => [text, number, boolean, list],
    };
    let rejected = |value: Value| {
        let message = messages::wrong_type(kind, &value);
        Fault::new(ErrorCode::Serialization, value, message)
    };
    let mut faults: Vec<Fault> = values.into_iter().map(rejected).collect();
    if let Kind::Blob(_) = kind {
        faults.extend(NO_BASE64.iter().map(|(violated, why)| {
            let value = json!(violated);
            // CBOR data must be a byte string, so any text is a type error.
            let in_cbor = Some(messages::wrong_type(kind, &value));
            Fault { in_cbor, ..Fault::new(ErrorCode::Serialization, value, messages::no_base64(violated, why)) }
        }));
    }
    faults
}

/// One below the least length and one above the greatest.
fn lengths(bounds: &Bounds) -> impl Iterator<Item = usize> {
    let below = bounds.min.filter(|min| *min > 0).map(|min| min - 1);
    let above = bounds.max.map(|max| max + 1);
    below.into_iter().chain(above).filter_map(|length| usize::try_from(length).ok())
}

/// A value that fits `shape`.
fn sample(shape: &Shape) -> Value {
    match &shape.kind {
        Kind::Text { values, .. } => json!(values.first().map_or(sample_text(&shape.name), String::as_str)),
        Kind::Integer(range) => json!(range.min.unwrap_or(1)),
        Kind::Boolean => json!(false),
        Kind::Blob(_) => json!("YQ=="),
        Kind::Timestamp => json!(1_742_000_000),
        Kind::List { element, .. } => json!([sample(element)]),
        Kind::Map { value, .. } => json!({"k": sample(value)}),
        Kind::Structure(structure) => {
            let required = structure.members.iter().filter(|member| member.presence == Presence::Required);
            Value::Object(required.map(|member| (member.name.clone(), sample(&member.shape))).collect())
        }
    }
}
