//! The modes of streams and their warm throughput on the wire.

use super::recorder::{ARN, received, response};
use crate::kinesis::Operation::*;
use serde_json::json;

#[tokio::test]
async fn a_mode_is_passed_for_the_stream_of_an_arn() {
    for (mode, passed) in [("ON_DEMAND", "OnDemand"), ("PROVISIONED", "Provisioned")] {
        let body = json!({"StreamARN": ARN, "StreamModeDetails": {"StreamMode": mode}});
        let received = received(UpdateStreamMode, body.clone()).await;
        assert!(
            received.starts_with("UpdateStreamMode { stream: StreamSelector { name: None, arn: Some("),
            "{received}"
        );
        assert!(received.ends_with(&format!("mode: {passed}, warm_throughput_mibps: None }}")), "{received}");
        assert_eq!(response(UpdateStreamMode, body).await, "");
    }
}

#[tokio::test]
async fn warm_throughput_returns_the_target_and_current_values() {
    let body = json!({"StreamName": "orders", "WarmThroughputMiBps": 0});
    let received = received(UpdateStreamWarmThroughput, body.clone()).await;
    assert!(received.ends_with("arn: None }, warm_throughput_mibps: 0 }"), "{received}");
    let expected = format!(
        r#"{{"StreamARN":"{ARN}","StreamName":"orders","WarmThroughput":{{"TargetMiBps":20,"CurrentMiBps":10}}}}"#
    );
    assert_eq!(response(UpdateStreamWarmThroughput, body).await, expected);
}
