//! Encodes a decoded request as JSON again.

use crate::service::ApiCall;
use anabranch_service::{
    ConsumerPage, ConsumerSelector, DisableEnhancedMonitoring, EnableEnhancedMonitoring, GetShardIterator,
    IteratorStart, ListShards, ListStreamConsumers, PutEntry, ResourceArn, ShardFilter, ShardPage,
    StartStreamEncryption, StopStreamEncryption, StreamSelector,
};
use anabranch_types::{ShardMetric, StreamMode, TagKey, TagValue, Tags, Timestamp};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

type Members = Map<String, Value>;

fn put(members: &mut Members, name: &str, value: Option<impl Into<Value>>) {
    if let Some(value) = value {
        members.insert(name.to_owned(), value.into());
    }
}

fn stream(members: &mut Members, stream: &StreamSelector) {
    put(members, "StreamName", stream.name.as_ref().map(ToString::to_string));
    put(members, "StreamARN", stream.arn.as_ref().map(ToString::to_string));
}

fn resource(members: &mut Members, resource: &ResourceArn) {
    let arn = match resource {
        ResourceArn::Stream(arn) => arn.to_string(),
        ResourceArn::Consumer(arn) => arn.to_string(),
        ResourceArn::Attachment(arn) => arn.to_string(),
        ResourceArn::Other(arn) => arn.clone(),
    };
    put(members, "ResourceARN", Some(arn));
}

fn tags(members: &mut Members, tags: &Tags) {
    let tag = |(key, value): (&TagKey, &TagValue)| (key.to_string(), Value::from(value.as_str()));
    put(members, "Tags", (!tags.is_empty()).then(|| tags.iter().map(tag).collect::<Members>()));
}

fn keys(members: &mut Members, keys: &BTreeSet<TagKey>) {
    put(members, "TagKeys", Some(keys.iter().map(ToString::to_string).collect::<Vec<String>>()));
}

fn seconds(time: Timestamp) -> Value {
    serde_json::from_str(&time.to_string()).expect("seconds with decimals are a number")
}

fn entry(members: &mut Members, entry: &PutEntry) {
    put(members, "Data", Some(base64_simd::STANDARD.encode_to_string(&entry.data)));
    put(members, "PartitionKey", Some(entry.partition_key.as_str()).filter(|key| !key.is_empty()));
    put(members, "ExplicitHashKey", entry.explicit_hash_key.map(|key| key.to_string()));
}

fn shards(members: &mut Members, request: &ListShards) {
    put(members, "MaxResults", request.max_results);
    let (named, after, filter, created) = match &request.page {
        ShardPage::First { stream, after, filter, created } => (stream, after, filter, created),
        ShardPage::Next { token, stream_name, stream_arn } => {
            put(members, "NextToken", Some(token.as_str()));
            put(members, "StreamName", stream_name.as_ref().map(ToString::to_string));
            return put(members, "StreamARN", stream_arn.as_ref().map(ToString::to_string));
        }
    };
    stream(members, named);
    put(members, "ExclusiveStartShardId", after.map(|shard| shard.to_string()));
    put(members, "StreamCreationTimestamp", created.map(seconds));
    if after.is_none() {
        let filter = match filter {
            ShardFilter::AfterShardId(shard) => json!({"Type": "AFTER_SHARD_ID", "ShardId": shard.to_string()}),
            ShardFilter::AtTrimHorizon => json!({"Type": "AT_TRIM_HORIZON"}),
            ShardFilter::FromTrimHorizon => json!({"Type": "FROM_TRIM_HORIZON"}),
            ShardFilter::AtLatest => json!({"Type": "AT_LATEST"}),
            ShardFilter::AtTimestamp(at) => json!({"Type": "AT_TIMESTAMP", "Timestamp": seconds(*at)}),
            ShardFilter::FromTimestamp(from) => json!({"Type": "FROM_TIMESTAMP", "Timestamp": seconds(*from)}),
        };
        put(members, "ShardFilter", Some(filter));
    }
}

fn iterator(members: &mut Members, request: &GetShardIterator) {
    stream(members, &request.stream);
    put(members, "ShardId", Some(request.shard.as_str()));
    start(members, request.start, ["ShardIteratorType", "StartingSequenceNumber"]);
}

/// Adds a starting position, with `names` as the member names of its type and sequence number.
fn start(members: &mut Members, start: IteratorStart, names: [&str; 2]) {
    let (kind, number, time) = match start {
        IteratorStart::AtSequenceNumber(number) => ("AT_SEQUENCE_NUMBER", Some(number), None),
        IteratorStart::AfterSequenceNumber(number) => ("AFTER_SEQUENCE_NUMBER", Some(number), None),
        IteratorStart::TrimHorizon => ("TRIM_HORIZON", None, None),
        IteratorStart::Latest => ("LATEST", None, None),
        IteratorStart::AtTimestamp(time) => ("AT_TIMESTAMP", None, Some(time)),
    };
    put(members, names[0], Some(kind));
    put(members, names[1], number.map(|number| number.to_string()));
    put(members, "Timestamp", time.map(seconds));
}

fn consumer(members: &mut Members, selector: &ConsumerSelector) {
    put(members, "ConsumerARN", selector.arn.as_ref().map(ToString::to_string));
    put(members, "StreamARN", selector.stream.as_ref().map(ToString::to_string));
    put(members, "ConsumerName", selector.name.as_ref().map(ToString::to_string));
}

fn consumers(members: &mut Members, request: &ListStreamConsumers) {
    put(members, "StreamARN", Some(request.stream.to_string()));
    put(members, "MaxResults", request.max_results);
    match &request.page {
        ConsumerPage::First { created } => put(members, "StreamCreationTimestamp", created.map(seconds)),
        ConsumerPage::Next { token } => put(members, "NextToken", Some(token.as_str())),
    }
}

/// Quotes an iterator if needed, because decoding strips one pair of quotes.
fn quoted(iterator: &str) -> String {
    let needs = iterator.is_empty() || (iterator.len() > 1 && iterator.starts_with('"') && iterator.ends_with('"'));
    if needs { format!("\"{iterator}\"") } else { iterator.to_owned() }
}

/// The members of a request that is about tags.
fn of_tags(members: &mut Members, call: &ApiCall) {
    match call {
        ApiCall::AddTags(request) => {
            stream(members, &request.stream);
            tags(members, &request.tags);
        }
        ApiCall::RemoveTags(request) => {
            stream(members, &request.stream);
            keys(members, &request.keys);
        }
        ApiCall::ListTags(request) => {
            stream(members, &request.stream);
            put(members, "ExclusiveStartTagKey", request.after.as_ref().map(ToString::to_string));
            put(members, "Limit", request.limit);
        }
        ApiCall::Tag(request) => {
            resource(members, &request.resource);
            tags(members, &request.tags);
        }
        ApiCall::Untag(request) => {
            resource(members, &request.resource);
            keys(members, &request.keys);
        }
        ApiCall::TagsOf(request) => resource(members, &request.resource),
        other => panic!("not about tags: {other:?}"),
    }
}

/// A request that changes a stream's shards or settings.
fn of_changes(members: &mut Members, call: &ApiCall) {
    match call {
        ApiCall::Increase(request) => {
            stream(members, &request.stream);
            put(members, "RetentionPeriodHours", Some(request.hours));
        }
        ApiCall::Decrease(request) => {
            stream(members, &request.stream);
            put(members, "RetentionPeriodHours", Some(request.hours));
        }
        ApiCall::Resize(request) => {
            stream(members, &request.stream);
            put(members, "MaxRecordSizeInKiB", Some(request.max_record_kib));
        }
        ApiCall::Split(request) => {
            stream(members, &request.stream);
            put(members, "ShardToSplit", Some(request.shard.as_str()));
            put(members, "NewStartingHashKey", Some(request.at.as_str()));
        }
        ApiCall::Merge(request) => {
            stream(members, &request.stream);
            put(members, "ShardToMerge", Some(request.shard.as_str()));
            put(members, "AdjacentShardToMerge", Some(request.adjacent.as_str()));
        }
        ApiCall::Scale(request) => {
            stream(members, &request.stream);
            put(members, "TargetShardCount", Some(request.target.get()));
            put(members, "ScalingType", Some("UNIFORM_SCALING"));
        }
        other => panic!("changes no stream: {other:?}"),
    }
}

/// A request that changes the settings of a stream or the account.
fn of_settings(members: &mut Members, call: &ApiCall) {
    match call {
        ApiCall::Mode(request) => {
            stream(members, &request.stream);
            put(members, "StreamModeDetails", Some(json!({"StreamMode": request.mode.as_str()})));
            put(members, "WarmThroughputMiBps", request.warm_throughput_mibps);
        }
        ApiCall::Distribute(request) => {
            stream(members, &request.stream);
            put(members, "RecordDistributionStrategy", Some(request.distribution.as_str()));
        }
        ApiCall::Warm(request) => {
            stream(members, &request.stream);
            put(members, "WarmThroughputMiBps", Some(request.warm_throughput_mibps));
        }
        ApiCall::StartEncryption(StartStreamEncryption { stream: named, key })
        | ApiCall::StopEncryption(StopStreamEncryption { stream: named, key }) => {
            stream(members, named);
            put(members, "EncryptionType", Some("KMS"));
            put(members, "KeyId", Some(key.as_str()));
        }
        ApiCall::EnableMonitoring(EnableEnhancedMonitoring { stream: named, metrics })
        | ApiCall::DisableMonitoring(DisableEnhancedMonitoring { stream: named, metrics }) => {
            stream(members, named);
            put(members, "ShardLevelMetrics", Some(metrics.iter().map(ShardMetric::as_str).collect::<Vec<_>>()));
        }
        ApiCall::UpdateAccount(request) => {
            let status = if request.is_committed { "ENABLED" } else { "DISABLED" };
            put(members, "MinimumThroughputBillingCommitment", Some(json!({"Status": status})));
        }
        other => panic!("not about settings: {other:?}"),
    }
}

/// A request about the policy of a resource.
fn of_policies(members: &mut Members, call: &ApiCall) {
    match call {
        ApiCall::PutPolicy(request) => {
            resource(members, &request.resource);
            put(members, "Policy", Some(request.policy.as_str()));
        }
        ApiCall::GetPolicy(request) => resource(members, &request.resource),
        ApiCall::DeletePolicy(request) => resource(members, &request.resource),
        other => panic!("not about policies: {other:?}"),
    }
}

/// A request about consumers.
fn of_consumers(members: &mut Members, call: &ApiCall) {
    match call {
        ApiCall::RegisterConsumer(request) => {
            put(members, "StreamARN", Some(request.stream.to_string()));
            put(members, "ConsumerName", Some(request.name.as_str()));
            tags(members, &request.tags);
        }
        ApiCall::DeregisterConsumer(request) => consumer(members, &request.consumer),
        ApiCall::DescribeConsumer(request) => consumer(members, &request.consumer),
        ApiCall::Consumers(request) => consumers(members, request),
        ApiCall::Subscribe(request) => {
            put(members, "ConsumerARN", Some(request.consumer.to_string()));
            put(members, "ShardId", Some(request.shard.as_str()));
            let mut position = Members::new();
            start(&mut position, request.start, ["Type", "SequenceNumber"]);
            put(members, "StartingPosition", Some(position));
        }
        other => panic!("not about consumers: {other:?}"),
    }
}

/// Returns JSON that decodes to exactly this request.
pub fn rewritten(call: &ApiCall) -> Value {
    let mut members = Members::new();
    match call {
        ApiCall::Create(request) => {
            put(&mut members, "StreamName", Some(request.name.as_str()));
            let is_counted = request.mode == StreamMode::Provisioned;
            put(&mut members, "ShardCount", is_counted.then_some(request.shard_count.get()));
            put(&mut members, "StreamModeDetails", Some(json!({"StreamMode": request.mode.as_str()})));
            put(&mut members, "WarmThroughputMiBps", request.warm_throughput_mibps);
            put(&mut members, "MaxRecordSizeInKiB", Some(request.max_record_kib));
            put(&mut members, "RecordDistributionStrategy", Some(request.distribution.as_str()));
            tags(&mut members, &request.tags);
        }
        ApiCall::Delete(request) => {
            stream(&mut members, &request.stream);
            put(&mut members, "EnforceConsumerDeletion", Some(request.enforce_consumer_deletion));
        }
        ApiCall::Describe(request) => {
            stream(&mut members, &request.stream);
            put(&mut members, "Limit", request.limit);
            put(&mut members, "ExclusiveStartShardId", request.after.map(|shard| shard.to_string()));
        }
        ApiCall::Summarize(request) => stream(&mut members, &request.stream),
        ApiCall::Streams(request) => {
            put(&mut members, "Limit", request.limit);
            put(&mut members, "ExclusiveStartStreamName", request.after.as_ref().map(ToString::to_string));
            put(&mut members, "NextToken", request.next_token.as_deref());
        }
        ApiCall::Shards(request) => shards(&mut members, request),
        ApiCall::Put(request) => {
            stream(&mut members, &request.stream);
            entry(&mut members, &request.entry);
            put(&mut members, "SequenceNumberForOrdering", request.above.map(|number| number.to_string()));
        }
        ApiCall::Puts(request) => {
            stream(&mut members, &request.stream);
            let entries = request.entries.iter().map(|one| {
                let mut members = Members::new();
                entry(&mut members, one);
                Value::from(members)
            });
            put(&mut members, "Records", Some(entries.collect::<Vec<Value>>()));
        }
        ApiCall::Iterator(request) => iterator(&mut members, request),
        ApiCall::Records(request) => {
            put(&mut members, "ShardIterator", Some(quoted(&request.iterator.0)));
            put(&mut members, "Limit", request.limit);
            put(&mut members, "StreamARN", request.stream_arn.as_ref().map(ToString::to_string));
        }
        ApiCall::Increase(_) | ApiCall::Decrease(_) | ApiCall::Resize(_) => of_changes(&mut members, call),
        ApiCall::Split(_) | ApiCall::Merge(_) | ApiCall::Scale(_) => of_changes(&mut members, call),
        ApiCall::RegisterConsumer(_) | ApiCall::DeregisterConsumer(_) => of_consumers(&mut members, call),
        ApiCall::DescribeConsumer(_) | ApiCall::Consumers(_) | ApiCall::Subscribe(_) => {
            of_consumers(&mut members, call)
        }
        ApiCall::AddTags(_) | ApiCall::RemoveTags(_) | ApiCall::ListTags(_) => of_tags(&mut members, call),
        ApiCall::Tag(_) | ApiCall::Untag(_) | ApiCall::TagsOf(_) => of_tags(&mut members, call),
        ApiCall::Mode(_) | ApiCall::Warm(_) | ApiCall::UpdateAccount(_) => of_settings(&mut members, call),
        ApiCall::Distribute(_) => of_settings(&mut members, call),
        ApiCall::StartEncryption(_) | ApiCall::StopEncryption(_) => of_settings(&mut members, call),
        ApiCall::EnableMonitoring(_) | ApiCall::DisableMonitoring(_) => of_settings(&mut members, call),
        ApiCall::PutPolicy(_) | ApiCall::GetPolicy(_) | ApiCall::DeletePolicy(_) => of_policies(&mut members, call),
        ApiCall::Limits | ApiCall::AccountSettings => {}
    }
    members.into()
}
