//! The settings of an account on the wire.

use super::recorder::{received, response};
use crate::kinesis::Operation::*;
use serde_json::json;

#[tokio::test]
async fn a_commitment_is_enabled_or_disabled() {
    for (status, is_committed) in [("ENABLED", true), ("DISABLED", false)] {
        let body = json!({"MinimumThroughputBillingCommitment": {"Status": status}});
        let expected = format!("UpdateAccountSettings {{ is_committed: {is_committed} }}");
        assert_eq!(received(UpdateAccountSettings, body).await, expected);
    }
}

#[tokio::test]
async fn only_an_existing_commitment_has_times() {
    let none = r#"{"MinimumThroughputBillingCommitment":{"Status":"DISABLED"}}"#;
    assert_eq!(response(DescribeAccountSettings, json!({})).await, none);
    let started = r#"{"MinimumThroughputBillingCommitment":{"Status":"ENABLED","StartedAt":1742000000.045,"EarliestAllowedEndAt":1742000000.045}}"#;
    let body = json!({"MinimumThroughputBillingCommitment": {"Status": "ENABLED"}});
    assert_eq!(response(UpdateAccountSettings, body).await, started);
}
