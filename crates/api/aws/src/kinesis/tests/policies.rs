//! The policies of resources on the wire.

use super::recorder::{ARN, CONSUMER, received, response};
use crate::kinesis::Operation::*;
use serde_json::json;

#[tokio::test]
async fn a_policy_passes_as_it_is_written_for_a_stream_or_a_consumer() {
    let policy = r#"{"Version": "2012-10-17"}"#;
    for (arn, passed) in [(ARN, "resource: Stream(StreamArn {"), (CONSUMER, "resource: Consumer(ConsumerArn {")] {
        let put = received(PutResourcePolicy, json!({"ResourceARN": arn, "Policy": policy})).await;
        assert!(put.contains(passed) && put.ends_with(&format!("policy: {policy:?} }}")), "{put}");
        for operation in [GetResourcePolicy, DeleteResourcePolicy] {
            let received = received(operation, json!({"ResourceARN": arn})).await;
            assert!(received.starts_with(operation.name()) && received.contains(passed), "{received}");
        }
    }
}

#[tokio::test]
async fn a_policy_is_returned_as_a_string() {
    let expected = r#"{"Policy":"{\"Version\":\"2012-10-17\"}"}"#;
    assert_eq!(response(GetResourcePolicy, json!({"ResourceARN": ARN})).await, expected);
    assert_eq!(response(PutResourcePolicy, json!({"ResourceARN": ARN, "Policy": "{}"})).await, "");
    assert_eq!(response(DeleteResourcePolicy, json!({"ResourceARN": ARN})).await, "");
}
