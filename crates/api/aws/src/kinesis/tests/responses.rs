//! Every operation's response, byte for byte.

use super::recorder::{recorder, sequence_number, serve};
use crate::kinesis::Operation;
use crate::kinesis::bad_inputs::good_input;
use anabranch_types::SequenceNumber;

async fn response(operation: Operation, body: &str) -> String {
    serve(&recorder(), operation, body.as_bytes()).await.expect("a good request")
}

async fn response_to_good_input(operation: Operation) -> String {
    response(operation, &good_input(operation).to_string()).await
}

const STREAM: &str = r#""StreamName":"orders","StreamARN":"arn:aws:kinesis:eu-west-1:000000000042:stream/orders""#;
const RANGE: &str = r#"{"StartingHashKey":"0","EndingHashKey":"340282366920938463463374607431768211455"}"#;

#[tokio::test]
async fn operations_without_output_return_an_empty_body() {
    assert_eq!(response_to_good_input(Operation::CreateStream).await, "");
    assert_eq!(response_to_good_input(Operation::DeleteStream).await, "");
    assert_eq!(response_to_good_input(Operation::SplitShard).await, "");
    assert_eq!(response_to_good_input(Operation::MergeShards).await, "");
}

#[tokio::test]
async fn update_shard_count_returns_the_counts_before_and_after() {
    let expected = r#"{"StreamName":"orders","CurrentShardCount":3,"TargetShardCount":2,"StreamARN":"arn:aws:kinesis:eu-west-1:000000000042:stream/orders"}"#;
    assert_eq!(response_to_good_input(Operation::UpdateShardCount).await, expected);
    assert_eq!(response_to_good_input(Operation::IncreaseStreamRetentionPeriod).await, "");
    assert_eq!(response_to_good_input(Operation::DecreaseStreamRetentionPeriod).await, "");
    assert_eq!(response_to_good_input(Operation::UpdateMaxRecordSize).await, "");
    assert_eq!(response_to_good_input(Operation::DeregisterStreamConsumer).await, "");
}

#[tokio::test]
async fn describe_stream_returns_the_stream_and_its_page_of_shards() {
    let starting = SequenceNumber::starting(super::recorder::epoch(0));
    let expected = format!(
        r#"{{"StreamDescription":{{{STREAM},"StreamStatus":"ACTIVE","StreamModeDetails":{{"StreamMode":"PROVISIONED"}},"Shards":[{{"ShardId":"shardId-000000000000","HashKeyRange":{RANGE},"SequenceNumberRange":{{"StartingSequenceNumber":"{starting}"}}}}],"HasMoreShards":false,"RetentionPeriodHours":24,"StreamCreationTimestamp":1742000000.045,"EnhancedMonitoring":[{{"ShardLevelMetrics":[]}}],"EncryptionType":"NONE"}}}}"#
    );
    assert_eq!(response_to_good_input(Operation::DescribeStream).await, expected);
}

#[tokio::test]
async fn describe_stream_summary_never_returns_a_stream_id() {
    let expected = format!(
        r#"{{"StreamDescriptionSummary":{{{STREAM},"StreamStatus":"UPDATING","StreamModeDetails":{{"StreamMode":"ON_DEMAND"}},"RetentionPeriodHours":24,"StreamCreationTimestamp":1742000000.045,"EnhancedMonitoring":[{{"ShardLevelMetrics":["IncomingBytes","IteratorAgeMilliseconds"]}}],"EncryptionType":"KMS","KeyId":"alias/orders","OpenShardCount":3,"ConsumerCount":2,"WarmThroughput":{{"TargetMiBps":20,"CurrentMiBps":10}},"MaxRecordSizeInKiB":1024,"ChannelCount":0,"QueueCount":0,"RecordDistributionStrategy":"USER_PARTITION_KEY"}}}}"#
    );
    assert_eq!(response_to_good_input(Operation::DescribeStreamSummary).await, expected);
}

#[tokio::test]
async fn list_streams_returns_names_summaries_and_whether_more_follow() {
    let summary = format!(
        r#"{{{STREAM},"StreamStatus":"ACTIVE","StreamModeDetails":{{"StreamMode":"PROVISIONED"}},"StreamCreationTimestamp":1742000000.045}}"#
    );
    let last = format!(r#"{{"StreamNames":["orders"],"HasMoreStreams":false,"StreamSummaries":[{summary}]}}"#);
    assert_eq!(response(Operation::ListStreams, "{}").await, last);
    let first = format!(
        r#"{{"StreamNames":["orders"],"HasMoreStreams":true,"NextToken":"more","StreamSummaries":[{summary}]}}"#
    );
    assert_eq!(response(Operation::ListStreams, r#"{"Limit":1}"#).await, first);
}

#[tokio::test]
async fn list_shards_returns_both_parents_and_the_end_of_a_closed_shard() {
    let starting = SequenceNumber::starting(super::recorder::epoch(2));
    let response = response_to_good_input(Operation::ListShards).await;
    let begin = format!(
        r#"{{"Shards":[{{"ShardId":"shardId-000000000002","ParentShardId":"shardId-000000000000","AdjacentParentShardId":"shardId-000000000001","HashKeyRange":{RANGE},"SequenceNumberRange":{{"StartingSequenceNumber":"{starting}","EndingSequenceNumber":"49"#
    );
    assert!(response.starts_with(&begin), "{response}");
    assert!(response.ends_with(r#""}}],"NextToken":"next"}"#), "{response}");
}

#[tokio::test]
async fn puts_return_the_position_or_error_of_each_record() {
    let number = sequence_number(1);
    assert_eq!(
        response_to_good_input(Operation::PutRecord).await,
        format!(r#"{{"ShardId":"shardId-000000000001","SequenceNumber":"{number}"}}"#)
    );
    let expected = format!(
        r#"{{"FailedRecordCount":2,"Records":[{{"SequenceNumber":"{number}","ShardId":"shardId-000000000001"}},{{"ErrorCode":"ProvisionedThroughputExceededException","ErrorMessage":"Rate exceeded for shard \"x\"."}},{{"ErrorCode":"InternalFailure","ErrorMessage":"Internal Service Failure"}}]}}"#
    );
    assert_eq!(response_to_good_input(Operation::PutRecords).await, expected);
}

#[tokio::test]
async fn get_shard_iterator_returns_the_iterator() {
    assert_eq!(response_to_good_input(Operation::GetShardIterator).await, r#"{"ShardIterator":"AAAA=="}"#);
}

#[tokio::test]
async fn get_records_returns_the_next_iterator_or_the_children() {
    let number = sequence_number(1);
    let record = |data: &str| {
        format!(
            r#"{{"SequenceNumber":"{number}","ApproximateArrivalTimestamp":1742000000.045,"Data":"{data}","PartitionKey":"k\"ä"}}"#
        )
    };
    let records = format!(r#""Records":[{},{}]"#, record("aGVsbG8="), record(""));
    assert_eq!(
        response_to_good_input(Operation::GetRecords).await,
        format!(r#"{{{records},"NextShardIterator":"BBBB","MillisBehindLatest":7}}"#)
    );
    let ended = response(Operation::GetRecords, r#"{"ShardIterator":"A","Limit":2}"#).await;
    let child = format!(
        r#"{{"ShardId":"shardId-000000000002","ParentShards":["shardId-000000000000","shardId-000000000001"],"HashKeyRange":{RANGE}}}"#
    );
    assert_eq!(ended, format!(r#"{{{records},"MillisBehindLatest":7,"ChildShards":[{child}]}}"#));
}

#[tokio::test]
async fn consumers_return_their_arn_and_status() {
    let members = format!(
        r#""ConsumerName":"audit","ConsumerARN":"{}","ConsumerStatus":"ACTIVE","ConsumerCreationTimestamp":1742000000.045"#,
        super::recorder::CONSUMER
    );
    let registered = response_to_good_input(Operation::RegisterStreamConsumer).await;
    assert_eq!(registered, format!(r#"{{"Consumer":{{{members}}}}}"#));
    assert_eq!(
        response_to_good_input(Operation::DescribeStreamConsumer).await,
        format!(r#"{{"ConsumerDescription":{{{members},"StreamARN":"{}"}}}}"#, super::recorder::ARN)
    );
    let listed = response_to_good_input(Operation::ListStreamConsumers).await;
    assert_eq!(listed, format!(r#"{{"Consumers":[{{{members}}}]}}"#));
    let first = format!(r#"{{"StreamARN":"{}","MaxResults":1}}"#, super::recorder::ARN);
    assert_eq!(
        response(Operation::ListStreamConsumers, &first).await,
        format!(r#"{{"Consumers":[{{{members}}}],"NextToken":"more"}}"#)
    );
}
