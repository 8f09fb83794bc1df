//! The metrics of shards on the wire.

use super::recorder::{ARN, received, response};
use crate::kinesis::Operation::*;
use serde_json::json;

#[tokio::test]
async fn metrics_pass_once_each_and_all_stands_for_every_one() {
    for (operation, name) in [
        (EnableEnhancedMonitoring, "EnableEnhancedMonitoring"),
        (DisableEnhancedMonitoring, "DisableEnhancedMonitoring"),
    ] {
        let request = |metrics: &str| {
            format!(
                r#"{name} {{ stream: StreamSelector {{ name: Some(StreamName("orders")), arn: None }}, metrics: {{{metrics}}} }}"#
            )
        };
        let twice = json!(["OutgoingBytes", "IncomingBytes", "OutgoingBytes"]);
        let body = json!({"StreamName": "orders", "ShardLevelMetrics": twice});
        assert_eq!(received(operation, body).await, request("IncomingBytes, OutgoingBytes"));
        let body = json!({"StreamName": "orders", "ShardLevelMetrics": ["IncomingBytes", "ALL"]});
        let every_one = "IncomingBytes, IncomingRecords, OutgoingBytes, OutgoingRecords, \
                         WriteProvisionedThroughputExceeded, ReadProvisionedThroughputExceeded, IteratorAgeMilliseconds";
        assert_eq!(received(operation, body).await, request(every_one));
    }
}

#[tokio::test]
async fn a_change_returns_the_metrics_before_and_after() {
    let body = json!({"StreamName": "orders", "ShardLevelMetrics": ["ALL"]});
    let expected = format!(
        r#"{{"StreamName":"orders","CurrentShardLevelMetrics":[],"DesiredShardLevelMetrics":["IncomingBytes","IteratorAgeMilliseconds"],"StreamARN":"{ARN}"}}"#
    );
    assert_eq!(response(EnableEnhancedMonitoring, body.clone()).await, expected);
    assert_eq!(response(DisableEnhancedMonitoring, body).await, expected);
}
