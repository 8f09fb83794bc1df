//! Every member of the model either changes the backend's request or is rejected by name.

use super::recorder::{ARN, CONSUMER, recorder, sequence_number, serve};
use crate::kinesis::Operation::{self, *};
use crate::kinesis::bad_inputs::good_input;
use crate::model::{Kind, MODEL, Shape};
use serde_json::{Value, json};

/// Members without an effect. docs/reference/compatibility.md lists them.
const IGNORED_MEMBERS: [(Operation, &str); 2] = [
    // AWS uses it only with AT_TIMESTAMP.
    (GetShardIterator, "Timestamp"),
    (SubscribeToShard, "Timestamp"),
];

/// A value of `member` that should have an effect.
fn value_of(member: &str) -> Value {
    match member {
        "StreamName" => json!("orders"),
        "StreamARN" => json!(ARN),
        "ConsumerARN" => json!(CONSUMER),
        "ConsumerName" => json!("audit"),
        "StreamId" => json!("abcdefghijabcdefghij-abc"),
        "DryRun" | "EnforceConsumerDeletion" => json!(true),
        "Limit" | "MaxResults" | "RetentionPeriodHours" | "ShardCount" | "WarmThroughputMiBps" => json!(7),
        "WaitTimeSeconds" => json!(2),
        "MaxRecordSizeInKiB" => json!(2_048),
        "ShardId" | "ExclusiveStartShardId" => json!("shardId-000000000007"),
        "ExclusiveStartStreamName" | "ExclusiveStartTagKey" => json!("a"),
        "NextToken" => json!("t"),
        "Timestamp" | "StreamCreationTimestamp" => json!(1_742_000_000),
        "StartingSequenceNumber" | "SequenceNumber" | "SequenceNumberForOrdering" => {
            json!(sequence_number(0).to_string())
        }
        "ExplicitHashKey" => json!("7"),
        "ShardFilter" => json!({"Type": "AT_LATEST"}),
        "StreamModeDetails" => json!({"StreamMode": "ON_DEMAND"}),
        "RecordDistributionStrategy" => json!("AUTO"),
        "Tags" => json!({"a": "b"}),
        "StartingPosition" => json!({"Type": "TRIM_HORIZON"}),
        "QueueAttributes" => json!({"VisibilityTimeoutSeconds": 7}),
        "VisibilityTimeoutSeconds" | "DataFreshnessInSeconds" => json!(70),
        "DeadLetterConfiguration" => json!({"TargetType": "NONE"}),
        "StreamFilter" => json!([{"StreamARN": ARN}]),
        "GSRSchemaARN" => json!("arn:aws:glue:eu-west-1:000000000042:schema/a/b"),
        "ErrorOutputPrefix" | "OutputKeyTemplate" => json!("a"),
        "StorageClass" => json!("GLACIER_IR"),
        "EncryptionConfiguration" => json!({"EncryptionType": "KMS", "KeyId": "k"}),
        "LoggingConfiguration" => json!({"CloudWatchLogs": {"Enabled": true}}),
        "S3DestinationConfiguration" => json!({"DataFreshnessInSeconds": 70}),
        "S3TablesDestinationConfiguration" => json!({
            "DataFreshnessInSeconds": 70,
            "DeadLetterQueueS3Configuration": {"BucketARN": "arn:aws:s3:::abc", "ExpectedBucketOwner": "000000000042"},
            "S3TablesConfigurationList": [{
                "TableBucketARN": "arn:aws:s3tables:eu-west-1:000000000042:bucket/abc",
                "Namespace": "n",
                "TableName": "t",
                "CompressionType": "NONE",
            }],
        }),
        new => panic!("add a value for {new}"),
    }
}

/// `base` with each member that it lacks in turn, at any depth, and the member's name.
fn additions(shape: &Shape, base: &Value) -> Vec<(String, Value)> {
    let whole = |key: Value, part: Value| {
        let mut whole = base.clone();
        match key.as_str() {
            Some(name) => whole[name] = part,
            None => whole[0] = part,
        }
        whole
    };
    match &shape.kind {
        Kind::Structure(structure) => (structure.members.iter())
            .flat_map(|member| match base.get(&member.name) {
                None => vec![(member.name.clone(), whole(json!(member.name), value_of(&member.name)))],
                Some(part) => (additions(&member.shape, part).into_iter())
                    .map(|(added, part)| (added, whole(json!(member.name), part)))
                    .collect(),
            })
            .collect(),
        Kind::List { element, .. } => {
            (additions(element, &base[0]).into_iter()).map(|(added, part)| (added, whole(Value::Null, part))).collect()
        }
        _ => Vec::new(),
    }
}

async fn received(operation: Operation, body: &Value) -> Result<String, String> {
    let service = recorder();
    match serve(&service, operation, body.to_string().as_bytes()).await {
        Ok(_) => Ok(service.seen().concat()),
        Err(rejection) => Err(rejection.message.into_owned()),
    }
}

#[tokio::test]
async fn every_member_changes_the_backend_call_or_is_rejected_by_name() {
    let others = [
        (CreateStream, json!({"StreamName": "orders"})),
        (ListShards, json!({"NextToken": "t"})),
        (ListShards, json!({"StreamName": "orders", "ShardFilter": {"Type": "AT_LATEST"}})),
        (ListStreams, json!({"NextToken": "t"})),
        (DeregisterStreamConsumer, json!({"StreamARN": ARN, "ConsumerName": "audit"})),
        (ListStreamConsumers, json!({"StreamARN": ARN, "NextToken": "t"})),
    ];
    let bases = Operation::ALL.iter().map(|operation| (*operation, good_input(*operation))).chain(others);
    for (operation, base) in bases {
        let without = received(operation, &base).await.expect("a good request");
        for (member, body) in additions(MODEL.input(operation), &base) {
            match received(operation, &body).await {
                Ok(with) if IGNORED_MEMBERS.contains(&(operation, &member)) => assert_eq!(with, without, "{body}"),
                Ok(with) => assert_ne!(with, without, "{operation:?} drops {member} of {body}"),
                // The backend names StreamModeDetails after its content.
                Err(message) => {
                    assert!(message.contains(member.trim_end_matches("Details")), "{operation:?} {body}: {message}");
                }
            }
        }
    }
}
