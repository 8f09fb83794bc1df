//! The documents that version 0.7.0 added or extended. Never edit one.

mod documents;

use anabranch_admin_api::ClusterHealth;
use documents::assert_response;
use serde_json::json;

#[test]
fn the_admin_responses_of_a_released_node_parse_and_keep_their_fields() {
    assert_response::<ClusterHealth>(&json!({
        "nodes": 3, "nodes_down": 0, "groups": 9, "groups_without_leader": 0, "groups_under_replicated": 0,
        "replica_lag_entries": 0, "problems": [], "warnings": ["node 1: its certificate expires in 3 days"],
    }));
}
