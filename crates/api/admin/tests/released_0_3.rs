//! The documents that version 0.3.0 added or extended. Never edit one.

use anabranch_admin_api::{
    ClusterHealth, ConfirmClock, NodeStatus, RecoverGroups, RecoveryStatus, SetBalancing, Split, SplitGroup,
    SplitState, UpgradeFinished,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

fn rewritten<T: Serialize + DeserializeOwned>(released: &Value) -> Value {
    let parsed: T = serde_json::from_value(released.clone()).expect("a released document parses");
    serde_json::to_value(parsed).expect("a document serializes")
}

/// `current` may have more fields, at any depth.
fn assert_keeps(current: &Value, released: &Value, path: &str) {
    match (current, released) {
        (Value::Object(current), Value::Object(released)) => {
            for (name, value) in released {
                let kept = current.get(name).unwrap_or_else(|| panic!("{path}.{name} is missing"));
                assert_keeps(kept, value, &format!("{path}.{name}"));
            }
        }
        (Value::Array(current), Value::Array(released)) if current.len() == released.len() => {
            for (kept, value) in current.iter().zip(released) {
                assert_keeps(kept, value, &format!("{path}[]"));
            }
        }
        _ => assert_eq!(current, released, "{path}"),
    }
}

/// The response also parses with a field that a later version adds.
fn assert_response<T: Serialize + DeserializeOwned>(released: &Value) {
    assert_keeps(&rewritten::<T>(released), released, "");
    let mut later = released.clone();
    later["added_later"] = json!(1);
    assert_keeps(&rewritten::<T>(&later), released, "");
}

fn plan() -> Value {
    let group = json!({"group": 1, "is_coordination": false, "survivors": [1], "learners": [4], "discarded": [5]});
    json!({"lost_nodes": [2, 3], "groups": [group], "finishes_upgrade": false, "storage_nodes": 3})
}

#[test]
fn the_status_of_a_released_node_parses_and_keeps_its_fields() {
    assert_response::<NodeStatus>(&json!({
        "version": "0.3.0", "cluster": "000102030405060708090a0b0c0d0e0f", "node": 1, "ready": true, "reasons": [],
        "uptime_seconds": 60, "groups": [], "shards": [], "faults": ["a path is broken"], "slow": ["a disk is slow"],
        "nodes": [{"id": 2, "addresses": [], "state": "active", "zone": "", "round_trip_micros": 300}],
        "upgrade": {
            "feature_level": 22, "remaining_seconds": 9, "older_nodes": [2], "down_nodes": [3], "warnings": ["a key"],
        },
        "balancing": {
            "paused": false, "splits": [{"group": 1, "child": 7, "shards": 2}], "cancelled_splits": ["of group 3"],
            "moves": [{"group": 2, "from": 1, "to": 4, "bytes": 1000}], "moves_waiting": 1, "bytes_left": 2000,
        },
    }));
}

#[test]
fn the_admin_responses_of_a_released_node_parse_and_keep_their_fields() {
    assert_response::<ClusterHealth>(&json!({
        "nodes": 3, "nodes_down": 0, "groups": 5, "groups_without_leader": 0, "groups_under_replicated": 0,
        "replica_lag_entries": 0, "problems": [], "slow": ["a disk is slow"], "cancelled_splits": ["of group 3"],
    }));
    assert_response::<UpgradeFinished>(&json!({"cluster_feature_level": 22}));
    assert_response::<Split>(&json!({"group": 1, "child": 7}));
    assert_response::<SplitState>(&json!({"state": "pending"}));
    assert_response::<SplitState>(&json!({"state": "finished"}));
    assert_response::<SplitState>(&json!({"state": "cancelled", "reason": "a node is down"}));
    assert_response::<RecoveryStatus>(&json!({
        "plan": plan(), "waiting": ["for node 1"], "silent_nodes": [6],
        "streams": [{"stream": "orders", "group": 1, "shards": ["shardId-000000000000"]}],
        "recovered": [{
            "group": 1, "is_coordination": false, "generation": 1, "had_survivor": true,
            "newest_arrival": "2026-01-31T09:00:00Z",
        }],
    }));
}

#[test]
fn requests_gain_no_field_because_a_released_node_rejects_unknown_ones() {
    let confirm = json!({"now_ms": 1000});
    assert_eq!(rewritten::<ConfirmClock>(&confirm), confirm);
    let split = json!({"group": 1, "newest_group": 6});
    assert_eq!(rewritten::<SplitGroup>(&split), split);
    let pause = json!({"paused": true});
    assert_eq!(rewritten::<SetBalancing>(&pause), pause);
    let recover = json!({"lost_nodes": [2, 3], "discard_corrupt": true, "confirmed": null});
    assert_eq!(rewritten::<RecoverGroups>(&recover), recover);
}
