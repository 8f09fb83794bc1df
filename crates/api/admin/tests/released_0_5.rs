//! The documents that version 0.5.0 added or extended. Never edit one.

mod documents;

use anabranch_admin_api::{ClockPlan, PlanClock, RecoveryStatus};
use documents::{assert_response, rewritten};
use serde_json::json;

#[test]
fn the_admin_responses_of_a_released_node_parse_and_keep_their_fields() {
    let overdue = json!({"account": "000000000000", "stream": "orders", "before_ms": 1, "bytes_max": 2});
    assert_response::<ClockPlan>(&json!({
        "deleted": [overdue], "spared": [overdue], "unknown_groups": [3], "is_paused": true,
    }));
    assert_response::<RecoveryStatus>(&json!({
        "plan": {"lost_nodes": [2, 3], "groups": [], "finishes_upgrade": false, "storage_nodes": 1},
        "waiting": [], "silent_nodes": [], "recovered": [], "streams": [],
        "lost_folders": [{"folder": "a/b", "stream": "orders", "shard": "shardId-000000000000"}],
        "is_tier_unlisted": true,
    }));
}

#[test]
fn requests_gain_no_field_because_a_released_node_rejects_unknown_ones() {
    let plan = json!({"now_ms": 1, "confirm": true});
    assert_eq!(rewritten::<PlanClock>(&plan), plan);
}
