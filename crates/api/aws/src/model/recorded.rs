//! Where recorded AWS responses differ from the published model.
//!
//! The differences are the order in which members are checked, members that are required although the model calls them
//! optional, and the spelling of values and patterns. Source: Kinesis error messages recorded in public conformance
//! tests.

use super::shape::{Member, Presence};

/// Per shape: the members in the order in which their violations are listed. Members that
/// were never recorded follow in the model's order.
const ORDER: &[(&str, &[&str])] = &[
    ("AddTagsToStreamInput", &["Tags", "StreamName"]),
    ("CreateStreamInput", &["ShardCount", "StreamName"]),
    ("DecreaseStreamRetentionPeriodInput", &["RetentionPeriodHours", "StreamName"]),
    ("DescribeStreamInput", &["Limit", "ExclusiveStartShardId", "StreamName"]),
    ("GetRecordsInput", &["Limit", "ShardIterator"]),
    ("GetShardIteratorInput", &["ShardId", "ShardIteratorType", "StartingSequenceNumber", "StreamName"]),
    ("IncreaseStreamRetentionPeriodInput", &["RetentionPeriodHours", "StreamName"]),
    ("ListStreamsInput", &["Limit", "ExclusiveStartStreamName"]),
    ("ListTagsForStreamInput", &["Limit", "ExclusiveStartTagKey", "StreamName"]),
    ("MergeShardsInput", &["ShardToMerge", "AdjacentShardToMerge", "StreamName"]),
    ("PutRecordInput", &["SequenceNumberForOrdering", "PartitionKey", "ExplicitHashKey", "Data", "StreamName"]),
    ("PutRecordsInput", &["Records", "StreamName"]),
    ("PutRecordsRequestEntry", &["PartitionKey", "Data", "ExplicitHashKey"]),
    ("RemoveTagsFromStreamInput", &["TagKeys", "StreamName"]),
    ("SplitShardInput", &["NewStartingHashKey", "StreamName", "ShardToSplit"]),
    ("UpdateShardCountInput", &["ScalingType", "StreamName", "TargetShardCount"]),
];

/// The values of enumerations in the order in which messages list them.
const VALUES: &[(&str, &[&str])] = &[
    ("ShardIteratorType", &["AFTER_SEQUENCE_NUMBER", "LATEST", "AT_TIMESTAMP", "AT_SEQUENCE_NUMBER", "TRIM_HORIZON"]),
    ("StreamMode", &["ON_DEMAND", "PROVISIONED"]),
];

/// Patterns as the model spells them and as error messages do.
const PATTERNS: &[(&str, &str)] =
    &[(r"^(0|([1-9]\d{0,38}))$", r"0|([1-9]\d{0,38})"), (r"^(0|([1-9]\d{0,128}))$", r"0|([1-9]\d{0,128})")];

/// The operations that require a stream. ListShards has its own message for that, and GetRecords takes the stream from
/// its iterator.
const STREAM_SHAPES: &[&str] = &[
    "AddTagsToStreamInput",
    "DecreaseStreamRetentionPeriodInput",
    "DeleteStreamInput",
    "DescribeStreamInput",
    "DescribeStreamSummaryInput",
    "DisableEnhancedMonitoringInput",
    "EnableEnhancedMonitoringInput",
    "GetShardIteratorInput",
    "IncreaseStreamRetentionPeriodInput",
    "ListTagsForStreamInput",
    "MergeShardsInput",
    "PutRecordInput",
    "PutRecordsInput",
    "RemoveTagsFromStreamInput",
    "SplitShardInput",
    "StartStreamEncryptionInput",
    "StopStreamEncryptionInput",
    "UpdateShardCountInput",
    "UpdateStreamWarmThroughputInput",
];

/// Combines the model's `required` with the recorded behaviour.
pub(super) fn presence(shape: &str, member: &str, required: bool) -> Presence {
    match member {
        "StreamName" if STREAM_SHAPES.contains(&shape) => Presence::RequiredUnlessArnOrId,
        _ if required => Presence::Required,
        _ => Presence::Optional,
    }
}

/// Puts `members` of `shape` into the recorded order.
pub(super) fn order(shape: &str, members: &mut [Member]) {
    let Some((_, recorded)) = ORDER.iter().find(|(name, _)| *name == shape) else {
        return;
    };
    let rank = |member: &Member| recorded.iter().position(|name| *name == member.name).unwrap_or(recorded.len());
    members.sort_by_key(rank);
}

/// The values of the enumeration `shape`, in the recorded order.
pub(super) fn values(shape: &str, published: &[String]) -> Vec<String> {
    match VALUES.iter().find(|(name, _)| *name == shape) {
        Some((_, recorded)) => recorded.iter().map(|value| (*value).to_owned()).collect(),
        None => published.to_vec(),
    }
}

/// `published` as messages spell it.
pub(super) fn pattern(published: &str) -> &str {
    PATTERNS.iter().find(|(model, _)| *model == published).map_or(published, |row| row.1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Kind, MODEL, Shape};

    fn structures<'a>(shape: &'a Shape, found: &mut Vec<&'a Shape>) {
        match &shape.kind {
            Kind::Structure(structure) => {
                found.push(shape);
                structure.members.iter().for_each(|member| structures(&member.shape, found));
            }
            Kind::List { element, .. } => structures(element, found),
            _ => {}
        }
    }

    #[test]
    fn every_recorded_member_is_one_of_the_model() {
        let mut found = Vec::new();
        MODEL.inputs().for_each(|(_, shape)| structures(shape, &mut found));
        for (name, members) in ORDER {
            let shape = found.iter().find(|shape| shape.name == *name).expect("the model has the shape");
            let Kind::Structure(structure) = &shape.kind else { panic!("{name} is a structure") };
            let begin: Vec<&str> = structure.members.iter().take(members.len()).map(|m| m.name.as_str()).collect();
            assert_eq!(begin, *members);
        }
        for name in STREAM_SHAPES {
            assert!(found.iter().any(|shape| shape.name == *name), "{name}");
        }
    }

    #[test]
    fn every_recorded_value_and_pattern_is_one_of_the_model() {
        let file: serde_json::Value =
            serde_json::from_str(include_str!("../../model/kinesis-api.json")).expect("the model is JSON");
        for (name, recorded) in VALUES {
            let mut published: Vec<&str> = file["shapes"][name]["enum"]
                .as_array()
                .expect("values")
                .iter()
                .filter_map(|value| value.as_str())
                .collect();
            let mut recorded = recorded.to_vec();
            published.sort_unstable();
            recorded.sort_unstable();
            assert_eq!(recorded, published, "{name}");
        }
        let shapes = file["shapes"].as_object().expect("shapes");
        for (published, _) in PATTERNS {
            assert!(shapes.values().any(|shape| shape["pattern"].as_str() == Some(*published)), "{published}");
        }
    }
}
