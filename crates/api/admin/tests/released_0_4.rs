//! The documents that version 0.4.0 added or extended. Never edit one.

mod documents;

use anabranch_admin_api::{ClusterHealth, NodeStatus, RecoverGroups, RecoveryStatus, ScaleInNode};
use documents::{assert_response, rewritten};
use serde_json::json;

#[test]
fn the_status_of_a_released_node_parses_and_keeps_its_fields() {
    assert_response::<NodeStatus>(&json!({
        "version": "0.4.0", "cluster": "000102030405060708090a0b0c0d0e0f", "node": 1, "ready": true, "reasons": [],
        "uptime_seconds": 60, "groups": [], "shards": [], "coordination_group": 4,
        "nodes": [
            {"id": 2, "addresses": [], "state": "decommissioning", "state_before_scale_in": "active", "zone": ""},
        ],
    }));
}

#[test]
fn the_admin_responses_of_a_released_node_parse_and_keep_their_fields() {
    assert_response::<ClusterHealth>(&json!({
        "nodes": 3, "nodes_down": 0, "groups": 5, "groups_without_leader": 0, "groups_under_replicated": 0,
        "replica_lag_entries": 0, "problems": [], "aged_groups": ["group 3"], "missing_redundancy": ["one zone"],
    }));
    let group = json!({"group": 0, "is_coordination": false, "survivors": [1], "learners": [], "discarded": []});
    assert_response::<RecoveryStatus>(&json!({
        "plan": {"lost_nodes": [2, 3], "groups": [group], "finishes_upgrade": false, "storage_nodes": 1},
        "waiting": [], "silent_nodes": [], "recovered": [],
        "streams": [{"stream": "orders", "group": 1, "shards": ["shardId-000000000000"], "keeps_tier": true}],
        "catalog": {"generation": 1, "is_restored": true},
        "last_records": [{"group": 1, "node": 1, "arrival": "2026-01-31T09:00:00Z"}],
        "last_backup": "2026-01-31T09:30:00Z", "behind_backup": [1],
    }));
}

#[test]
fn requests_gain_no_field_because_a_released_node_rejects_unknown_ones() {
    let scale_in = json!({"node": 3});
    assert_eq!(rewritten::<ScaleInNode>(&scale_in), scale_in);
    let recover = json!({"lost_nodes": [2, 3], "discard_corrupt": false, "confirmed": null, "generation": 2});
    assert_eq!(rewritten::<RecoverGroups>(&recover), recover);
}
