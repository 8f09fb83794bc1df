//! The service's error messages.
//!
//! Source: responses of Amazon Kinesis, as recorded by public conformance tests. These are byte-exact. Where none was
//! recorded, the text is ours.

mod attachments;
mod capacity;
mod dates;
mod encryption;
mod storage;

pub use attachments::*;
pub use capacity::*;
pub use encryption::*;
pub use storage::*;

use crate::error::{ApiError, ErrorCode};
use anabranch_types::{
    AccountId, ConsumerArn, ConsumerName, HashKey, Reason, Region, ShardId, StreamArn, StreamName, Timestamp,
};
use dates::{iso_date, java_date};
use std::fmt;
use std::time::Duration;

/// `Stream <s> under account <A> not found.`
pub fn stream_not_found(stream: &StreamName, account: AccountId) -> ApiError {
    ApiError::new(ErrorCode::ResourceNotFound, format!("Stream {stream} under account {account} not found."))
        .about(Reason::Stream)
}

/// The name of a Produce call's stream belongs to another stream now.
pub fn stream_replaced(stream: &StreamName, account: AccountId) -> ApiError {
    let message = format!(
        "Stream {stream} under account {account} was deleted, and another stream has its name now. To write to that \
         one, start a new producer."
    );
    ApiError::new(ErrorCode::ResourceNotFound, message).about(Reason::Stream)
}

/// The stream of this name has a different creation time.
pub fn stream_of_other_creation(stream: &StreamName, account: AccountId, created: Timestamp) -> ApiError {
    let created = iso_date(created);
    let message = format!("Stream {stream} under account {account} with creation time {created} not found.");
    ApiError::new(ErrorCode::ResourceNotFound, message).about(Reason::Stream)
}

/// `Stream <s> under account <A> already exists.`
pub fn stream_exists(stream: &StreamName, account: AccountId) -> ApiError {
    ApiError::new(ErrorCode::ResourceInUse, format!("Stream {stream} under account {account} already exists."))
}

/// `Stream <s> under account <A> not ACTIVE, instead in state <STATE>`
pub fn stream_not_active(stream: &StreamName, account: AccountId, state: &str) -> ApiError {
    let message = format!("Stream {stream} under account {account} not ACTIVE, instead in state {state}");
    ApiError::new(ErrorCode::ResourceInUse, message)
}

/// The shard id is malformed, or the shard never existed.
pub fn shard_not_found(shard: &str, stream: &StreamName, account: AccountId) -> ApiError {
    let message = format!("Could not find shard {shard} in stream {stream} under account {account}.");
    ApiError::new(ErrorCode::ResourceNotFound, message)
}

/// The shard id is well-formed, but the stream has no such shard.
pub fn shard_absent(shard: ShardId, stream: &StreamName, account: AccountId) -> ApiError {
    let message = format!("Shard {shard} in stream {stream} under account {account} does not exist");
    ApiError::new(ErrorCode::ResourceNotFound, message)
}

/// The shard was already split or merged.
pub fn shard_closed(shard: ShardId, stream: &StreamName, account: AccountId) -> ApiError {
    let message = format!(
        "Shard {shard} in stream {stream} under account {account} has already been merged or split, and thus is not \
         eligible for merging or splitting."
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// The retention period is below the minimum.
pub fn retention_too_short(hours: i64, min: u64) -> ApiError {
    let message = format!(
        "Minimum allowed retention period is {min} hours. Requested retention period ({hours} hours) is too short."
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

pub fn shards_not_adjacent(parent: ShardId, adjacent: ShardId, stream: &StreamName, account: AccountId) -> ApiError {
    let message = format!(
        "Shards {parent} and {adjacent} in stream {stream} under account {account} are not an adjacent pair of shards \
         eligible for merging"
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// The retention period is above the maximum.
pub fn retention_too_long(hours: u64, max: u64) -> ApiError {
    let message = format!(
        "Maximum allowed retention period is {max} hours. Requested retention period ({hours} hours) is too long."
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// The split point is not inside the shard's range. `requested` is the caller's text.
pub fn split_hash_key(
    requested: &str,
    shard: ShardId,
    stream: &StreamName,
    account: AccountId,
    range: (HashKey, HashKey),
) -> ApiError {
    let message = format!(
        "NewStartingHashKey {requested} used in SplitShard() on shard {shard} in stream {stream} under account \
         {account} is not both greater than one plus the shard's StartingHashKey {} and less than the shard's \
         EndingHashKey {}.",
        range.0, range.1
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// IncreaseStreamRetentionPeriod requests less than the current period.
pub fn retention_below_existing(hours: i64, stream: &StreamName, existing: u64) -> ApiError {
    let message = format!(
        "Requested retention period ({hours} hours) for stream {stream} can not be shorter than existing retention \
         period ({existing} hours). Use DecreaseRetentionPeriod API."
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// The target of UpdateShardCount violates `rule`.
pub fn target_shard_count(target: u32, stream: &StreamName, account: AccountId, rule: &str) -> ApiError {
    let message = format!("TargetShardCount {target} for stream {stream} under account {account} is invalid: {rule}");
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// A per-stream limit is reached. `rule` describes it.
pub fn stream_limit(stream: &StreamName, account: AccountId, rule: &str) -> ApiError {
    let message = format!("Stream {stream} under account {account}: {rule}");
    ApiError::new(ErrorCode::LimitExceeded, message)
}

/// DecreaseStreamRetentionPeriod requests more than the current period.
pub fn retention_above_existing(hours: i64, stream: &StreamName, existing: u64) -> ApiError {
    let message = format!(
        "Requested retention period ({hours} hours) for stream {stream} can not be longer than existing retention \
         period ({existing} hours). Use IncreaseRetentionPeriod API."
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// The maximum record size is out of range. The text is ours.
pub fn record_size_out_of_bounds(requested: u32, min: u64, max: u64) -> ApiError {
    let message = format!("MaxRecordSizeInKiB {requested} is not between {min} and {max}.");
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// The call is valid, but cannot be served now.
pub fn not_yet(reason: impl fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::ServiceUnavailable, format!("Service temporarily unavailable: {reason}. Retry."))
}

/// The account's shard limit would be exceeded.
pub fn shard_limit(account: AccountId, region: &Region, current: u64, limit: u64, requested: u64) -> ApiError {
    let message = format!(
        "This request would exceed the shard limit for the account {account} in {region}. Current shard count for \
         the account: {current}. Limit: {limit}. Number of additional shards that would have resulted from this \
         request: {requested}. Refer to the AWS Service Limits page \
         (http://docs.aws.amazon.com/general/latest/gr/aws_service_limits.html) for current limits and how to \
         request higher limits."
    );
    ApiError::new(ErrorCode::LimitExceeded, message)
}

/// The resource does not exist. The text is ours.
pub fn resource_not_found(resource: &str, account: AccountId) -> ApiError {
    let message = format!("Resource {resource} under account {account} not found.");
    ApiError::new(ErrorCode::ResourceNotFound, message)
}

/// The ARN matches the API model's pattern, but is not a Kinesis resource.
pub fn invalid_resource_arn() -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, "ResourceARN is not the ARN of a stream, consumer, channel or queue.")
}

pub fn invalid_tag_characters() -> ApiError {
    let message = "Some tags contain invalid characters. Valid characters: Unicode letters, digits, white space, _ . / \
                   = + - % @ :.";
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// A tag contains `%`, which passes AWS's first check and fails its second.
pub fn illegal_tag_characters(stream: &StreamName, account: AccountId) -> ApiError {
    illegal_characters("add tags to", stream, account)
}

/// A tag key to remove contains `%`.
pub fn illegal_tag_key_characters(stream: &StreamName, account: AccountId) -> ApiError {
    illegal_characters("remove tags from", stream, account)
}

fn illegal_characters(failed_to: &str, stream: &StreamName, account: AccountId) -> ApiError {
    let message = format!(
        "Failed to {failed_to} stream {stream} under account {account} because some tags contained illegal \
         characters. The allowed characters are Unicode letters, white-spaces, '_',',','/','=','+','-','@',':'."
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

pub fn reserved_tag_key() -> ApiError {
    let message = "Some tag keys in the request started with 'aws:'. System tags cannot be modified.";
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// The stream would have more tags than `limit`.
pub fn too_many_tags(stream: &StreamName, account: AccountId, limit: usize) -> ApiError {
    let message = format!(
        "Failed to add tags to stream {stream} under account {account} because a given stream cannot have more than \
         {limit} tags associated with it."
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// `Rate exceeded for shard <id> in stream <s> under account <A>.`, followed by the exhausted rate and the retry delay,
/// rounded up to milliseconds.
pub fn rate_exceeded(
    shard: ShardId,
    stream: &StreamName,
    account: AccountId,
    bucket: impl fmt::Display,
    retry_after: Duration,
) -> ApiError {
    let message = format!(
        "Rate exceeded for shard {shard} in stream {stream} under account {account}. The shard's {bucket} are used \
         up; retry after {} ms.",
        retry_after.as_nanos().div_ceil(1_000_000)
    );
    ApiError::new(ErrorCode::ProvisionedThroughputExceeded, message).with_retry_after(retry_after)
}

/// The error for a record that a slow replication group did not get. An outage looks the same in its first seconds.
pub fn group_overloaded() -> ApiError {
    let message = "Rate exceeded: the shard's replication group is getting more writes than it can replicate. Retry \
                   with backoff.";
    ApiError::new(ErrorCode::ProvisionedThroughputExceeded, message).with_retry_after(Duration::from_millis(250))
}

/// Has the code of [`rate_exceeded`], after which every client backs off.
pub fn disk_busy(shard: ShardId, stream: &StreamName, retry_after: Duration) -> ApiError {
    let message = format!(
        "The disk that holds shard {shard} of stream {stream} is busy with other reads. The shard is within its limits; \
         retry after {} ms.",
        retry_after.as_millis()
    );
    ApiError::new(ErrorCode::ProvisionedThroughputExceeded, message).with_retry_after(retry_after)
}

/// The iterator is older than five minutes.
pub fn iterator_expired(created: Timestamp, now: Timestamp, tolerated: Duration) -> ApiError {
    iterator_expired_since(&java_date(created), now, tolerated)
}

/// The iterator's key has expired, so its creation time is known only to be `latest` or earlier.
pub fn iterator_expired_long_ago(latest: Timestamp, now: Timestamp, tolerated: Duration) -> ApiError {
    iterator_expired_since(&format!("{} or earlier", java_date(latest)), now, tolerated)
}

fn iterator_expired_since(created: &str, now: Timestamp, tolerated: Duration) -> ApiError {
    let message = format!(
        "Iterator expired. The iterator was created at time {created} while right now it is {} which is further in \
         the future than the tolerated delay of {} milliseconds.",
        java_date(now),
        tolerated.as_millis()
    );
    ApiError::new(ErrorCode::ExpiredIterator, message)
}

/// The text is not an iterator of this cluster.
pub fn invalid_iterator() -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, "Invalid ShardIterator.")
}

/// The explicit hash key is a number of 2^128 or more.
pub fn invalid_explicit_hash_key(value: &str) -> ApiError {
    let message = format!(
        "Invalid ExplicitHashKey. ExplicitHashKey must be in the range: [0, 2^128-1]. Specified value was {value}"
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// PutRecord's `SequenceNumberForOrdering` is invalid.
pub fn invalid_minimum_sequence_number(value: &str, stream: &StreamName, account: AccountId) -> ApiError {
    let message = format!(
        "ExclusiveMinimumSequenceNumber {value} used in PutRecord on stream {stream} under account {account} is \
         invalid."
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// `StartingSequenceNumber` is invalid. `shard` is the canonical id, or the caller's text if that is not a shard id.
/// SubscribeToShard reuses this text, because its own was not recorded.
pub fn invalid_starting_sequence_number(value: &str, shard: &str, stream: &StreamName, account: AccountId) -> ApiError {
    let message = format!(
        "StartingSequenceNumber {value} used in GetShardIterator on shard {shard} in stream {stream} under account \
         {account} is invalid."
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// A starting sequence number is `given` for an iterator type that allows none, or is missing for one that requires it.
pub fn starting_sequence_number_rule(iterator_type: &str, given: bool) -> ApiError {
    let what = if given { "also a" } else { "no" };
    let message = format!(
        "Must either specify (1) AT_SEQUENCE_NUMBER or AFTER_SEQUENCE_NUMBER and StartingSequenceNumber or (2) \
         TRIM_HORIZON or LATEST and no StartingSequenceNumber. Request specified {iterator_type} and {what} \
         StartingSequenceNumber."
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// An iterator of type AT_TIMESTAMP needs a timestamp.
pub fn iterator_timestamp_missing() -> ApiError {
    let message = "Must specify timestampInMillis parameter for iterator of type AT_TIMESTAMP. Current request has \
                   no timestamp parameter.";
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// ListShards has neither a stream nor a token.
pub fn neither_token_nor_stream() -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, "Either NextToken or StreamName should be provided.")
}

/// ListShards has both a token and `member`, which the token already determines.
pub fn token_together_with(member: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, format!("NextToken and {member} cannot be provided together."))
}

/// Members contradict each other. The text is ours.
pub fn contradiction(rule: &'static str) -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, rule)
}

/// The ARN matches the API model's pattern, but is not a stream's.
pub fn invalid_stream_arn(member: &str) -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, format!("{member} is not the ARN of a stream."))
}

pub fn stream_name_and_arn_differ(name: &StreamName, arn: &StreamArn) -> ApiError {
    let message = format!("Input stream name {name} doesn't match the inferred name in stream arn {}", arn.name);
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// The page token belongs to another stream than the name.
pub fn next_token_and_name_differ() -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, "NextToken does not match the provided StreamName.")
}

/// The page token belongs to another stream than the ARN. The text is ours.
pub fn next_token_and_arn_differ(arn: &StreamArn) -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, format!("NextToken and StreamARN {arn} do not name the same stream."))
}

/// The caller is not authorized. `reason` is AWS's phrase, such as "with an explicit deny in an identity-based policy".
pub fn not_authorized(user: &str, action: &str, resource: &str, reason: impl fmt::Display) -> ApiError {
    let message = format!("User: {user} is not authorized to perform: {action} on resource: {resource} {reason}");
    ApiError::new(ErrorCode::AccessDenied, message)
}

/// No policy can allow the call. AWS has no such error.
pub fn not_an_operator(user: &str, operation: &str) -> ApiError {
    let message = format!("{user} may not call {operation}. Use the credentials of an operator.");
    ApiError::new(ErrorCode::AccessDenied, message).about(Reason::OperatorRequired)
}

/// The credentials or the certificate no longer belong to a user.
pub fn unrecognized_client() -> ApiError {
    ApiError::new(ErrorCode::UnrecognizedClient, "The security token included in the request is invalid.")
}

/// The node serves only the region `served`, and the request names an ARN of another.
pub fn arn_of_other_region(arn: impl fmt::Display, region: &Region, served: &Region) -> ApiError {
    let message = format!("The ARN {arn} is in region {region}, but this cluster serves only {served}.");
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// The policy is malformed, or invalid for this resource.
pub fn invalid_policy(reason: impl fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, format!("Policy validation error: {reason}"))
}

pub fn invalid_policy_principal() -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, "Invalid principal in policy document.")
}

/// There is no policy to delete.
pub fn no_resource_policy(resource: impl fmt::Display) -> ApiError {
    let message = format!("No resource policy found for resource ARN {resource}.");
    ApiError::new(ErrorCode::ResourceNotFound, message)
}

/// A feature of the API model is not implemented.
pub fn not_supported(what: &'static str) -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, what)
}

/// The text of every InternalFailure.
pub const INTERNAL_FAILURE: &str = "Internal Service Failure";

pub fn no_stream_named() -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, "Either StreamARN or StreamName must be specified.")
}

/// The page token is older than five minutes.
pub fn next_token_expired() -> ApiError {
    ApiError::new(ErrorCode::ExpiredNextToken, "The NextToken is older than 300 seconds. List again from the start.")
}

/// The text is not a page token of this operation.
pub fn invalid_next_token() -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, "Invalid NextToken.")
}

pub fn consumer_not_found(consumer: &ConsumerName, stream: &StreamName, account: AccountId) -> ApiError {
    let message = format!("Consumer {consumer} under stream: {stream}, account {account} not found.");
    ApiError::new(ErrorCode::ResourceNotFound, message)
}

/// No consumer matches the ARN's name and creation time. The text is ours.
pub fn consumer_arn_not_found(arn: &ConsumerArn) -> ApiError {
    ApiError::new(ErrorCode::ResourceNotFound, format!("Consumer {arn} not found."))
}

pub fn consumer_exists(consumer: &ConsumerName, stream: &StreamName, account: AccountId) -> ApiError {
    let message = format!("Consumer {consumer} under stream {stream} already exists for account {account}.");
    ApiError::new(ErrorCode::ResourceInUse, message)
}

/// The stream's consumer limit is reached. The text is ours.
pub fn consumer_limit(stream: &StreamName, account: AccountId, current: u32, limit: u32) -> ApiError {
    let message = format!(
        "This request would exceed the limit of registered consumers for stream {stream} under account {account}. \
         Current consumer count: {current}. Limit: {limit}."
    );
    ApiError::new(ErrorCode::LimitExceeded, message)
}

/// The account exceeds an operation's call rate. The text starts with `Rate exceeded for stream <s> under account
/// <A>.`, by which Terraform distinguishes it from a quota, or with `Rate exceeded for account <A>.` if no stream is
/// named.
pub fn too_many_calls(
    operation: &str,
    stream: Option<&StreamName>,
    account: AccountId,
    per_second: u64,
    retry_after: Duration,
) -> ApiError {
    let whose = match stream {
        Some(stream) => format!("stream {stream} under account {account}"),
        None => format!("account {account}"),
    };
    let message = format!(
        "Rate exceeded for {whose}. {operation} is limited to {per_second} per second; retry after {} ms.",
        retry_after.as_nanos().div_ceil(1_000_000)
    );
    ApiError::new(ErrorCode::LimitExceeded, message).with_retry_after(retry_after)
}

/// The stream has consumers, and `EnforceConsumerDeletion` is not set.
pub fn stream_has_consumers(stream: &StreamName, account: AccountId) -> ApiError {
    let message = format!(
        "DeleteStream can’t delete {account}:{stream} because there are consumers associated with this data stream. \
         To delete {stream} anyway, set the EnforceConsumerDeletion parameter to true to force the deletion of all \
         the consumers that are associated with it."
    );
    ApiError::new(ErrorCode::ResourceInUse, message)
}

/// The consumer's subscription to the shard is too recent to be taken over.
pub fn subscription_in_use(consumer: &ConsumerArn, shard: ShardId, retry_after: Duration) -> ApiError {
    subscription_taken_over(consumer, shard).with_retry_after(retry_after)
}

pub fn subscription_taken_over(consumer: &ConsumerArn, shard: ShardId) -> ApiError {
    let message = format!(
        "Another active subscription exists for this consumer: {}:{}:{shard}:{}",
        consumer.stream.account, consumer.stream.name, consumer.name
    );
    ApiError::new(ErrorCode::ResourceInUse, message)
}

/// The ARN matches the API model's pattern, but is not a consumer's.
pub fn invalid_consumer_arn() -> ApiError {
    ApiError::new(ErrorCode::InvalidArgument, "ConsumerARN is not the ARN of a consumer.")
}

pub fn no_consumer_named() -> ApiError {
    let message = "Either ConsumerARN, or both StreamARN and ConsumerName must be specified.";
    ApiError::new(ErrorCode::InvalidArgument, message)
}

pub fn consumer_arn_differs(arn: &ConsumerArn, member: &str) -> ApiError {
    let message = format!("ConsumerARN {arn} and {member} do not name the same consumer.");
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// The call needs a higher feature level than the cluster's.
pub fn cluster_below_level() -> ApiError {
    let message = "The cluster is at the feature level of an older version that does not support this call. \
                   Upgrade all nodes, then run `anabranch upgrade finish`.";
    ApiError::new(ErrorCode::ServiceUnavailable, message)
}

pub fn shard_filter_in_future(moment: Timestamp, now: Timestamp) -> ApiError {
    let message = format!("ShardFilter.Timestamp {moment} is after the current time {now}.");
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// A record exceeds its stream's size limit. `path` locates the data member, as in constraint
/// errors.
pub fn record_too_large(path: &str, limit_bytes: u64) -> ApiError {
    let message = format!(
        "1 validation error detected: Value at '{path}' failed to satisfy constraint: Member must have length less \
         than or equal to {limit_bytes}"
    );
    ApiError::new(ErrorCode::Validation, message)
}

/// The records together exceed the limit of one call.
pub fn records_too_large(limit_bytes: u64) -> ApiError {
    let message = format!("Records size exceeds {} MB limit", limit_bytes / 1024 / 1024);
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// StartingSequenceNumber belongs to another stream, perhaps a deleted one of the same name.
pub fn starting_number_of_other_stream(
    value: &str,
    shard: ShardId,
    stream: &StreamName,
    account: AccountId,
) -> ApiError {
    let message = format!(
        "StartingSequenceNumber {value} used in GetShardIterator on shard {shard} in stream {stream} under account \
         {account} is invalid because it did not come from this stream."
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// StartingSequenceNumber belongs to another shard.
pub fn starting_number_of_other_shard(encoded: ShardId, used: ShardId) -> ApiError {
    let message = format!(
        "Invalid StartingSequenceNumber. It encodes {encoded}, while it was used in a call to a shard with {used}"
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

/// An AT_TIMESTAMP iterator's time is in the future.
pub fn timestamp_in_future(requested: Timestamp, now: Timestamp) -> ApiError {
    let message = format!(
        "The timestampInMillis parameter cannot be greater than the currentTimestampInMillis. timestampInMillis: {}, \
         currentTimestampInMillis: {}",
        requested.as_millis(),
        now.as_millis()
    );
    ApiError::new(ErrorCode::InvalidArgument, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_types::KmsKeyId;

    #[test]
    fn messages_recorded_from_aws_are_exact() {
        let (stream, account) = (StreamName::new("orders").expect("valid"), AccountId::DEFAULT);
        let arn = "arn:aws:kinesis:eu-west-1:000000000000:stream/orders/consumer/audit:1742000000";
        let consumer = ConsumerArn::parse(arn).expect("an arn");
        let key = KmsKeyId::new("alias/orders").expect("valid");
        for (error, text) in [
            (
                stream_of_other_creation(&stream, account, Timestamp::from_millis(1_421_889_722_000)),
                "Stream orders under account 000000000000 with creation time 2015-01-22T01:22:02Z not found.",
            ),
            (
                shards_on_demand(&stream, account),
                "Request is invalid. Stream orders under account 000000000000 is in On-Demand mode.",
            ),
            (
                stream_has_consumers(&stream, account),
                "DeleteStream can’t delete 000000000000:orders because there are consumers associated with this data \
                 stream. To delete orders anyway, set the EnforceConsumerDeletion parameter to true to force the \
                 deletion of all the consumers that are associated with it.",
            ),
            (
                consumer_not_found(&consumer.name, &stream, account),
                "Consumer audit under stream: orders, account 000000000000 not found.",
            ),
            (
                consumer_exists(&consumer.name, &stream, account),
                "Consumer audit under stream orders already exists for account 000000000000.",
            ),
            (
                subscription_in_use(&consumer, ShardId(3), Duration::from_secs(1)),
                "Another active subscription exists for this consumer: 000000000000:orders:shardId-000000000003:audit",
            ),
            (kms_key_not_found(&key), "Key 'alias/orders' does not exist"),
            (kms_key_disabled(&key), "alias/orders is disabled."),
        ] {
            assert_eq!(error.message, text);
        }
    }

    #[test]
    fn the_retry_delay_is_rounded_up() {
        let stream = StreamName::new("orders").expect("valid");
        let message = |nanos| {
            let wait = Duration::from_nanos(nanos);
            rate_exceeded(ShardId(0), &stream, AccountId::DEFAULT, "write bytes", wait).message.into_owned()
        };
        assert!(message(1).ends_with(" retry after 1 ms."));
        assert!(message(2_000_000).ends_with(" retry after 2 ms."));
        assert!(message(2_000_001).ends_with(" retry after 3 ms."));
    }

    #[test]
    fn an_expired_iterator_is_dated_as_far_as_it_can_be() {
        let (created, now) = (Timestamp::from_millis(1_421_889_722_000), Timestamp::from_millis(1_421_890_023_000));
        let tolerated = Duration::from_secs(300);
        let text = |created: &str| {
            format!(
                "Iterator expired. The iterator was created at time {created} while right now it is Thu Jan 22 \
                 01:27:03 UTC 2015 which is further in the future than the tolerated delay of 300000 milliseconds."
            )
        };
        assert_eq!(iterator_expired(created, now, tolerated).message, text("Thu Jan 22 01:22:02 UTC 2015"));
        assert_eq!(
            iterator_expired_long_ago(created, now, tolerated).message,
            text("Thu Jan 22 01:22:02 UTC 2015 or earlier")
        );
    }
}
