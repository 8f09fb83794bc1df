//! The documents of version 0.2.0, which nodes and commands of that version still send and read. Never edit one.

use anabranch_admin_api::{
    ClusterHealth, Comparisons, Empty, ErrorBody, GroupList, HotShards, MoveReplica, NodeList, NodeStatus, ProbeResult,
    SetNodeState,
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

fn nodes() -> Value {
    let known = json!({
        "id": 1, "name": "one", "roles": ["gateway", "metadata", "storage"], "feature_level": 16, "peer": "one:4570",
        "down": false, "pid": 40, "addresses": ["http://one:4567"], "state": "active", "zone": "a", "replicas": 5,
        "leads": 2, "stored_bytes": 1000, "free_bytes": 9000,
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
        "version": "0.2.0", "cluster": "000102030405060708090a0b0c0d0e0f", "cluster_feature_level": 16, "node": 1,
        "ready": false, "reasons": ["starting"], "uptime_seconds": 60, "nodes": nodes(), "groups": groups(),
        "repairs": ["group 1 is corrupt"],
        "shards": [{"stream": "orders", "shard": "shardId-000000000000", "group": 1}],
        "streams": [{"name": "orders", "open_shards": 1, "stored_bytes": 1000}],
    }));
    assert_response::<ProbeResult>(&json!({"ok": false, "reasons": ["starting"]}));
}

#[test]
fn the_admin_responses_of_a_released_node_parse_and_keep_their_fields() {
    assert_response::<NodeList>(&json!({"nodes": nodes(), "cluster_feature_level": 16}));
    assert_response::<GroupList>(&json!({"groups": groups()}));
    assert_response::<ClusterHealth>(&json!({
        "nodes": 3, "nodes_down": 1, "groups": 5, "groups_without_leader": 2, "groups_under_replicated": 4,
        "replica_lag_entries": 7, "problems": ["node 2 is down"], "unavailable_streams": ["orders"],
    }));
    let replicas = json!([{"node": 1, "applied": 20, "hash": "0001020304050607"}]);
    assert_response::<Comparisons>(&json!({"groups": [{"group": 1, "replicas": replicas, "agree": true}]}));
    let shard = json!({
        "stream": "orders", "shard": "shardId-000000000000", "load_percent": 150, "refused_per_second": 500,
        "hot_key": {"hash_key": "12345", "load_percent": 120, "partition_key": "customer"},
    });
    assert_response::<HotShards>(&json!({"shards": [shard], "unknown": 2}));
    let error: ErrorBody = serde_json::from_value(json!({"error": "NotFound", "message": "no node 9"})).unwrap();
    assert_eq!([error.error, error.message], ["NotFound", "no node 9"]);
}

#[test]
fn requests_gain_no_field_because_a_released_node_rejects_unknown_ones() {
    assert_eq!(rewritten::<Empty>(&json!({})), json!({}));
    let set_state = json!({"node": 3, "state": "draining"});
    assert_eq!(rewritten::<SetNodeState>(&set_state), set_state);
    let move_replica = json!({"group": 4, "from": 1, "to": 3});
    assert_eq!(rewritten::<MoveReplica>(&move_replica), move_replica);
}
