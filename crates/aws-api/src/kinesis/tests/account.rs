//! The settings of an account on the wire.

use super::recorder::{received, response};
use crate::kinesis::Operation::*;
use serde_json::json;

#[tokio::test]
async fn an_account_asks_for_its_commitment_to_begin_or_to_end() {
    for (status, is_committed) in [("ENABLED", true), ("DISABLED", false)] {
        let body = json!({"MinimumThroughputBillingCommitment": {"Status": status}});
        let expected = format!("UpdateAccountSettings {{ is_committed: {is_committed} }}");
        assert_eq!(received(UpdateAccountSettings, body).await, expected);
    }
}

#[tokio::test]
async fn a_commitment_prints_its_times_and_none_has_none() {
    let none = r#"{"MinimumThroughputBillingCommitment":{"Status":"DISABLED"}}"#;
    assert_eq!(response(DescribeAccountSettings, json!({})).await, none);
    let started = r#"{"MinimumThroughputBillingCommitment":{"Status":"ENABLED","StartedAt":1742000000.045,"EarliestAllowedEndAt":1742000000.045}}"#;
    let body = json!({"MinimumThroughputBillingCommitment": {"Status": "ENABLED"}});
    assert_eq!(response(UpdateAccountSettings, body).await, started);
}
