//! The documents of the last release, with all their optional fields. Its nodes and commands work with this build.

use anabranch_admin_api::*;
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

fn assert_request<T: Serialize + DeserializeOwned>(released: &Value) {
    assert_eq!(&rewritten::<T>(released), released);
}

fn nodes() -> Value {
    let known = json!({
        "id": 1, "name": "one", "roles": ["gateway", "metadata", "storage"], "feature_level": 29, "peer": "one:4570",
        "down": false, "pid": 40, "addresses": ["http://one:4567"], "state": "active", "zone": "a", "replicas": 5,
        "leads": 2, "stored_bytes": 1000, "free_bytes": 9000, "round_trip_micros": 300,
        "state_before_scale_in": "active",
    });
    let unreachable = |state: &str| {
        json!({
            "id": 2, "name": "", "roles": [], "feature_level": null, "peer": "", "down": true, "pid": null,
            "addresses": [], "state": state, "zone": "", "replicas": null, "leads": null, "stored_bytes": null,
            "free_bytes": null,
        })
    };
    json!([known, unreachable("draining"), unreachable("decommissioning"), unreachable("lost")])
}

fn groups() -> Value {
    let replicas = json!([
        {"id": 1, "node": 1, "state": "voter", "lag_entries": 0, "down": false},
        {"id": 2, "node": 2, "state": "learner", "lag_entries": 7, "down": false},
        {"id": 3, "node": 3, "state": "leaving", "lag_entries": null, "down": true},
    ]);
    json!([
        {"id": 0, "replicas": replicas, "leader": 1, "term": 3, "applied": 20, "flushed": 10, "failure": null},
        {"id": 1, "replicas": [], "leader": null, "term": 0, "applied": null, "flushed": null, "failure": "corrupt"},
    ])
}

#[test]
fn the_status_of_a_released_node_parses_and_keeps_its_fields() {
    assert_response::<NodeStatus>(&json!({
        "version": "0.7.0", "cluster": "000102030405060708090a0b0c0d0e0f", "cluster_feature_level": 29, "node": 1,
        "ready": false, "reasons": ["starting"], "uptime_seconds": 60, "nodes": nodes(), "groups": groups(),
        "repairs": ["group 1 is corrupt"],
        "shards": [{"stream": "orders", "shard": "shardId-000000000000", "group": 1}],
        "streams": [{"name": "orders", "open_shards": 1, "stored_bytes": 1000}],
        "faults": ["a path is broken"], "slow": ["a disk is slow"], "coordination_group": 4,
        "upgrade": {
            "feature_level": 29, "remaining_seconds": 9, "older_nodes": [2], "down_nodes": [3], "warnings": ["a key"],
        },
        "balancing": {
            "paused": false, "splits": [{"group": 1, "child": 7, "shards": 2}], "cancelled_splits": ["of group 3"],
            "moves": [{"group": 2, "from": 1, "to": 4, "bytes": 1000}], "moves_waiting": 1, "bytes_left": 2000,
        },
    }));
    assert_response::<ProbeResult>(&json!({"ok": false, "reasons": ["starting"]}));
}

#[test]
fn the_admin_responses_of_a_released_node_parse_and_keep_their_fields() {
    assert_response::<NodeList>(&json!({"nodes": nodes(), "cluster_feature_level": 29}));
    assert_response::<GroupList>(&json!({"groups": groups()}));
    assert_response::<ClusterHealth>(&json!({
        "nodes": 3, "nodes_down": 1, "groups": 5, "groups_without_leader": 2, "groups_under_replicated": 4,
        "replica_lag_entries": 7, "problems": ["node 2 is down"], "unavailable_streams": ["orders"],
        "slow": ["a disk is slow"], "cancelled_splits": ["of group 3"], "aged_groups": ["group 3"],
        "missing_redundancy": ["one zone"], "uneven_zones": "zone a has two nodes",
        "warnings": ["node 1: its certificate expires in 3 days"],
    }));
    let replicas = json!([{"node": 1, "applied": 20, "hash": "0001020304050607"}]);
    assert_response::<Comparisons>(&json!({"groups": [{"group": 1, "replicas": replicas, "agree": true}]}));
    let shard = json!({
        "stream": "orders", "shard": "shardId-000000000000", "load_percent": 150, "refused_per_second": 500,
        "hot_key": {"hash_key": "12345", "load_percent": 120, "partition_key": "customer"},
    });
    assert_response::<HotShards>(&json!({"shards": [shard], "unknown": 2}));
    assert_response::<UpgradeFinished>(&json!({"cluster_feature_level": 29}));
    assert_response::<Split>(&json!({"group": 1, "child": 7}));
    assert_response::<SplitState>(&json!({"state": "pending"}));
    assert_response::<SplitState>(&json!({"state": "finished"}));
    assert_response::<SplitState>(&json!({"state": "cancelled", "reason": "a node is down"}));
    let overdue = json!({"account": "000000000000", "stream": "orders", "before_ms": 1, "bytes_max": 2});
    assert_response::<ClockPlan>(&json!({
        "deleted": [overdue], "spared": [overdue], "unknown_groups": [3], "is_paused": true,
    }));
    let group = json!({"group": 1, "is_coordination": false, "survivors": [1], "learners": [4], "discarded": [5]});
    assert_response::<RecoveryStatus>(&json!({
        "plan": {"lost_nodes": [2, 3], "groups": [group], "finishes_upgrade": false, "storage_nodes": 3},
        "waiting": ["for node 1"], "silent_nodes": [6],
        "streams": [{"stream": "orders", "group": 1, "shards": ["shardId-000000000000"], "keeps_tier": true}],
        "recovered": [{
            "group": 1, "is_coordination": false, "generation": 1, "had_survivor": true,
            "newest_arrival": "2026-01-31T09:00:00Z",
        }],
        "catalog": {"generation": 1, "is_restored": true},
        "last_records": [{"group": 1, "node": 1, "arrival": "2026-01-31T09:00:00Z"}],
        "last_backup": "2026-01-31T09:30:00Z", "behind_backup": [1],
        "lost_folders": [{"folder": "a/b", "stream": "orders", "shard": "shardId-000000000000"}],
        "is_tier_unlisted": true,
    }));
    let error: ErrorBody = serde_json::from_value(json!({"error": "NotFound", "message": "no node 9"})).unwrap();
    assert_eq!([error.error, error.message], ["NotFound", "no node 9"]);
}

#[test]
fn requests_gain_no_field_because_a_released_node_rejects_unknown_ones() {
    assert_request::<Empty>(&json!({}));
    assert_request::<SetNodeState>(&json!({"node": 3, "state": "draining"}));
    assert_request::<ScaleInNode>(&json!({"node": 3}));
    assert_request::<PlanClock>(&json!({"now_ms": 1, "confirm": true}));
    assert_request::<MoveReplica>(&json!({"group": 4, "from": 1, "to": 3}));
    assert_request::<SplitGroup>(&json!({"group": 1, "newest_group": 6}));
    assert_request::<SetBalancing>(&json!({"paused": true}));
    assert_request::<RecoverGroups>(&json!({"lost_nodes": [2, 3], "discard_corrupt": true, "confirmed": null}));
    assert_request::<RecoverGroups>(
        &json!({"lost_nodes": [2, 3], "discard_corrupt": false, "confirmed": null, "generation": 2}),
    );
}
