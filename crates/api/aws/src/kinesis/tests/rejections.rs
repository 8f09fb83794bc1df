//! Every invalid request gets its expected error and never reaches the backend.

use super::recorder::{recorder, serve, serve_encoded};
use crate::kinesis::Operation::{self, *};
use crate::kinesis::bad_inputs::{bad_inputs, good_input};
use anabranch_service::{ApiError, ErrorCode};

fn beginning(body: &[u8]) -> String {
    String::from_utf8_lossy(&body[..body.len().min(300)]).into_owned()
}

#[tokio::test]
async fn every_bad_input_gets_the_aws_message_and_never_reaches_the_backend() {
    let service = recorder();
    let inputs = bad_inputs("000000000042");
    assert!(inputs.len() > 1_000, "only {} inputs", inputs.len());
    for input in inputs {
        let body = format!("{:?} {}", input.body.encoding, beginning(&input.body.bytes));
        let rejection = serve_encoded(&service, input.operation, input.body).await;
        let Err(error) = rejection else { panic!("{:?} took {body}", input.operation) };
        assert_eq!(error.code, input.code, "{:?} {body}: {error}", input.operation);
        assert_eq!(error.message, input.message, "{:?} {body}", input.operation);
    }
    assert_eq!(service.seen(), Vec::<String>::new());
}

#[tokio::test]
async fn every_good_input_is_accepted() {
    for operation in Operation::ALL {
        let service = recorder();
        let response = serve(&service, *operation, good_input(*operation).to_string().as_bytes()).await;
        assert!(response.is_ok(), "{operation:?}: {response:?}");
        assert_eq!(service.seen().len(), 1);
    }
}

async fn rejection(operation: Operation, body: &str) -> ApiError {
    serve(&recorder(), operation, body.as_bytes()).await.expect_err("a bad request")
}

#[tokio::test]
async fn a_change_of_a_retention_needs_hours_and_a_stream() {
    for operation in [IncreaseStreamRetentionPeriod, DecreaseStreamRetentionPeriod] {
        let error = rejection(operation, "{}").await;
        assert_eq!(error.code, ErrorCode::Validation);
        assert_eq!(
            error.message,
            "2 validation errors detected: Value null at 'retentionPeriodHours' failed to satisfy constraint: Member \
             must not be null; Value null at 'streamName' failed to satisfy constraint: Member must not be null"
        );
        let unnamed =
            rejection(operation, r#"{"RetentionPeriodHours":48,"StreamId":"abcdefghijabcdefghij-abc"}"#).await;
        assert!(unnamed.message.contains("StreamId") || unnamed.message.contains("streamName"), "{unnamed}");
    }
}

#[tokio::test]
async fn rules_between_members_have_the_texts_that_were_recorded() {
    let must = "Must either specify (1) AT_SEQUENCE_NUMBER or AFTER_SEQUENCE_NUMBER and StartingSequenceNumber or (2) \
                TRIM_HORIZON or LATEST and no StartingSequenceNumber. Request specified ";
    let iterator = |members: &str| format!(r#"{{"StreamName":"s","ShardId":"shardId-5",{members}}}"#);
    let put = |members: &str| format!(r#"{{"StreamName":"s","PartitionKey":"k","Data":"",{members}}}"#);
    let beyond = "340282366920938463463374607431768211456";
    let created_too_late = "26227199374822427428162556223570313216";
    let cases = [
        (
            GetShardIterator,
            iterator(r#""ShardIteratorType":"AT_SEQUENCE_NUMBER""#),
            format!("{must}AT_SEQUENCE_NUMBER and no StartingSequenceNumber."),
        ),
        (
            GetShardIterator,
            iterator(r#""ShardIteratorType":"LATEST","StartingSequenceNumber":"5""#),
            format!("{must}LATEST and also a StartingSequenceNumber."),
        ),
        (
            GetShardIterator,
            iterator(r#""ShardIteratorType":"AT_TIMESTAMP""#),
            "Must specify timestampInMillis parameter for iterator of type AT_TIMESTAMP. Current request has no \
             timestamp parameter."
                .to_owned(),
        ),
        (
            GetShardIterator,
            iterator(r#""ShardIteratorType":"AT_SEQUENCE_NUMBER","StartingSequenceNumber":"99""#),
            "StartingSequenceNumber 99 used in GetShardIterator on shard shardId-000000000005 in stream s under \
             account 000000000042 is invalid."
                .to_owned(),
        ),
        (
            PutRecord,
            put(&format!(r#""ExplicitHashKey":"{beyond}""#)),
            format!(
                "Invalid ExplicitHashKey. ExplicitHashKey must be in the range: [0, 2^128-1]. Specified value was \
                 {beyond}"
            ),
        ),
        (
            PutRecord,
            put(&format!(r#""SequenceNumberForOrdering":"{created_too_late}""#)),
            format!(
                "ExclusiveMinimumSequenceNumber {created_too_late} used in PutRecord on stream s under account \
                 000000000042 is invalid."
            ),
        ),
        (ListShards, "{}".to_owned(), "Either NextToken or StreamName should be provided.".to_owned()),
        (
            ListShards,
            r#"{"ExclusiveStartShardId":"shardId-1","NextToken":"t"}"#.to_owned(),
            "NextToken and ExclusiveStartShardId cannot be provided together.".to_owned(),
        ),
    ];
    for (operation, body, text) in cases {
        assert_eq!(rejection(operation, &body).await, ApiError::new(ErrorCode::InvalidArgument, text), "{body}");
    }
}

#[tokio::test]
async fn a_page_that_starts_after_no_shard_is_not_found() {
    let error = rejection(DescribeStream, r#"{"StreamName":"s","ExclusiveStartShardId":"x"}"#).await;
    let text = "Could not find shard x in stream s under account 000000000042.";
    assert_eq!(error, ApiError::new(ErrorCode::ResourceNotFound, text));
}

#[tokio::test]
async fn a_malformed_shard_id_is_reported_before_other_errors() {
    let body = r#"{"StreamName":"s","ShardId":"ABKLFD8","ShardIteratorType":"AT_SEQUENCE_NUMBER"}"#;
    let text = "Could not find shard ABKLFD8 in stream s under account 000000000042.";
    assert_eq!(rejection(GetShardIterator, body).await, ApiError::new(ErrorCode::ResourceNotFound, text));
}

#[tokio::test]
async fn a_provisioned_stream_requires_a_shard_count() {
    let body = r#"{"StreamName":"s","StreamModeDetails":{"StreamMode":"PROVISIONED"}}"#;
    let text = "1 validation error detected: Value null at 'shardCount' failed to satisfy constraint: Member must not \
                be null";
    assert_eq!(rejection(CreateStream, body).await, ApiError::new(ErrorCode::Validation, text));
}
