//! Requests whose members are valid individually, but conflict or are unsupported.

use super::{BadInput, CONSUMER, Fault, STREAM, good_input, in_every_encoding};
use crate::kinesis::Operation::{self, *};
use crate::kinesis::unsupported;
use crate::model::{Kind, MODEL};
use anabranch_service::ErrorCode;
use serde_json::{Value, json};

/// A change to a valid request, and the complete expected message.
type Row = (Operation, Value, String);

const NO_CONSUMER: &str = "ConsumerARN is not the ARN of a consumer.";
const NO_RESOURCE: &str = "ResourceARN is not the ARN of a stream, consumer, channel or queue.";
const NO_KMS: &str = "EncryptionType must be KMS.";
const SHARD_OF_FILTER: &str = "ShardFilter: ShardId goes with Type AFTER_SHARD_ID, and only with it.";
const TIME_MISSING: &str = "Must specify timestampInMillis parameter for iterator of type AT_TIMESTAMP. Current \
                            request has no timestamp parameter.";
/// 2^128.
const BEYOND: &str = "340282366920938463463374607431768211456";
/// A sequence number of the earliest layout, but of the year 2477.
const CREATED_TOO_LATE: &str = "26227199374822427428162556223570313216";

/// Requests with conflicting members, and the errors that a caller in `account` gets.
pub(super) fn rejected_by_rule(account: &str) -> Vec<BadInput> {
    let rows = [of_streams(), of_lists(), of_positions(account), of_records(account)].concat();
    let rejected = |(operation, patch, message): Row| {
        let value = patched(&good_input(operation), &patch);
        in_every_encoding(operation, Fault::new(ErrorCode::InvalidArgument, value, message))
    };
    rows.into_iter().flat_map(rejected).collect()
}

fn row(operation: Operation, patch: Value, message: &str) -> Row {
    (operation, patch, message.to_owned())
}

fn of_streams() -> Vec<Row> {
    let no_region = "arn:aws:kinesis::000000000000:stream/orders";
    vec![
        row(
            CreateStream,
            json!({"StreamModeDetails": {"StreamMode": "ON_DEMAND"}}),
            "ShardCount cannot be set while creating stream in On-Demand StreamMode",
        ),
        row(
            DescribeStream,
            json!({"StreamARN": "arn:aws:kinesis:r:000000000000:stream/other"}),
            "Input stream name orders doesn't match the inferred name in stream arn other",
        ),
        row(DescribeStream, json!({"StreamARN": no_region}), "StreamARN is not the ARN of a stream."),
        row(UpdateMaxRecordSize, json!({"StreamARN": null}), "Either StreamARN or StreamName must be specified."),
        row(StartStreamEncryption, json!({"EncryptionType": "NONE"}), NO_KMS),
        row(StopStreamEncryption, json!({"EncryptionType": "NONE"}), NO_KMS),
        row(DeregisterStreamConsumer, json!({"ConsumerARN": format!("{STREAM}/consumer/audit:05")}), NO_CONSUMER),
        row(DescribeStreamConsumer, json!({"ConsumerARN": format!("{CONSUMER}99999999999")}), NO_CONSUMER),
        row(TagResource, json!({"ResourceARN": no_region}), NO_RESOURCE),
        row(
            ListTagsForResource,
            json!({"ResourceARN": "arn:aws:kinesis:r:000000000000:stream/orders/shard/0"}),
            NO_RESOURCE,
        ),
    ]
}

fn of_lists() -> Vec<Row> {
    let filter = |members: Value| json!({ "ShardFilter": members });
    vec![
        row(
            ListStreamConsumers,
            json!({"NextToken": "t", "StreamCreationTimestamp": 1}),
            "NextToken and StreamCreationTimestamp cannot be provided together.",
        ),
        row(
            ListShards,
            json!({"NextToken": "t", "StreamCreationTimestamp": 1}),
            "NextToken and StreamCreationTimestamp cannot be provided together.",
        ),
        row(ListShards, json!({"StreamName": null}), "Either NextToken or StreamName should be provided."),
        row(ListShards, filter(json!({"Type": "AFTER_SHARD_ID"})), SHARD_OF_FILTER),
        row(ListShards, filter(json!({"Type": "AT_LATEST", "ShardId": "shardId-1"})), SHARD_OF_FILTER),
        row(
            ListShards,
            filter(json!({"Type": "AT_TIMESTAMP"})),
            "Timestamp must be provided when the ShardFilter Type is AT_TIMESTAMP or FROM_TIMESTAMP.",
        ),
        row(
            ListShards,
            filter(json!({"Type": "AT_LATEST", "Timestamp": 1})),
            "ShardFilter: Timestamp goes with Type AT_TIMESTAMP or FROM_TIMESTAMP, and only with them.",
        ),
        row(
            ListShards,
            json!({"ShardFilter": {"Type": "AT_LATEST"}, "ExclusiveStartShardId": "shardId-1"}),
            "ExclusiveStartShardId and ShardFilter cannot be provided together.",
        ),
    ]
}

fn of_positions(account: &str) -> Vec<Row> {
    let rule = |specified: &str| {
        format!(
            "Must either specify (1) AT_SEQUENCE_NUMBER or AFTER_SEQUENCE_NUMBER and StartingSequenceNumber or (2) \
             TRIM_HORIZON or LATEST and no StartingSequenceNumber. Request specified {specified} \
             StartingSequenceNumber."
        )
    };
    let no_number = format!(
        "StartingSequenceNumber 5 used in GetShardIterator on shard shardId-000000000000 in stream orders under \
         account {account} is invalid."
    );
    let after_five = json!({"ShardIteratorType": "AFTER_SEQUENCE_NUMBER", "StartingSequenceNumber": "5"});
    let position_after_five = json!({"Type": "AFTER_SEQUENCE_NUMBER", "SequenceNumber": "5"});
    vec![
        row(GetShardIterator, json!({"ShardIteratorType": "AT_TIMESTAMP"}), TIME_MISSING),
        (GetShardIterator, json!({"ShardIteratorType": "AT_SEQUENCE_NUMBER"}), rule("AT_SEQUENCE_NUMBER and no")),
        (GetShardIterator, json!({"StartingSequenceNumber": "5"}), rule("LATEST and also a")),
        row(GetShardIterator, after_five, &no_number),
        row(SubscribeToShard, json!({"StartingPosition": {"Type": "AT_TIMESTAMP"}}), TIME_MISSING),
        row(SubscribeToShard, json!({ "StartingPosition": position_after_five }), &no_number),
    ]
}

fn of_records(account: &str) -> Vec<Row> {
    let no_hash_key = format!(
        "Invalid ExplicitHashKey. ExplicitHashKey must be in the range: [0, 2^128-1]. Specified value was {BEYOND}"
    );
    let no_minimum = format!(
        "ExclusiveMinimumSequenceNumber {CREATED_TOO_LATE} used in PutRecord on stream orders under account {account} \
         is invalid."
    );
    let records = json!([{"Data": "", "PartitionKey": "k", "ExplicitHashKey": BEYOND}]);
    vec![
        row(PutRecord, json!({"ExplicitHashKey": BEYOND}), &no_hash_key),
        row(PutRecords, json!({ "Records": records }), &no_hash_key),
        (PutRecord, json!({"SequenceNumberForOrdering": CREATED_TOO_LATE}), no_minimum),
    ]
}

/// Each unsupported member, in every operation that has it.
pub(super) fn rejected_as_unsupported() -> Vec<BadInput> {
    let members = [(
        "StreamId",
        json!("abcdefghijabcdefghij-abc"),
        "StreamId is not supported; name the stream with StreamName or StreamARN.",
    )];
    let mut inputs = Vec::new();
    for (operation, shape) in MODEL.inputs() {
        let Kind::Structure(structure) = &shape.kind else { continue };
        let rejected = |name: &str| structure.member(name).is_some() && unsupported::rejects(name);
        for (name, value, message) in members.iter().filter(|(name, ..)| rejected(name)) {
            let value = patched(&good_input(operation), &json!({ (*name): value }));
            let fault = Fault::new(ErrorCode::InvalidArgument, value, (*message).to_owned());
            inputs.extend(in_every_encoding(operation, fault));
        }
    }
    inputs
}

fn patched(good: &Value, patch: &Value) -> Value {
    let mut members = good.as_object().cloned().unwrap_or_default();
    members.extend(patch.as_object().cloned().unwrap_or_default());
    Value::Object(members)
}
