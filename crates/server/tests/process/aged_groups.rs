//! A data group runs out of log indexes, and an operator follows the runbook.

use crate::harness::node::{self, Node};
use crate::harness::{deadline, http, streams};
use anabranch_catalog::{AGED_LOG_INDEX, EXHAUSTED_LOG_INDEX};
use anabranch_consensus::AppliedState;
use anabranch_store::{Batch, Family, RocksProvider, SharedOptions, SharedResources, StateDirs, StoreOptions};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;

const STREAM: &str = "orders";

/// Advances group 1 of a stopped node to `index`, like a snapshot that follows years of entries without an effect.
fn skip_entries(data_dir: &Path, index: u64) {
    let dirs = StateDirs::new(&data_dir.join("groups"), "00001");
    let shared = Arc::new(SharedResources::new(&SharedOptions::default()).expect("valid options"));
    let store = RocksProvider::new(dirs, StoreOptions::default(), shared).open().expect("the node has stopped");
    let row = store.get(Family::Meta, AppliedState::ROW_KEY).expect("readable").expect("the node has flushed");
    let mut applied = AppliedState::from_row(row).expect("a valid row");
    applied.last.as_mut().expect("the group has entries").index = index;

    let mut batch = Batch::new();
    batch.put(Family::Meta, AppliedState::ROW_KEY, &applied.to_row());
    store.write(batch).expect("written");
    store.flush().expect("flushed");
}

/// Returns whether the command succeeded, and its output.
fn anabranch(node: &Node, arguments: &[&str]) -> (bool, String) {
    let endpoint = format!("http://{}", node.address());
    let output = node::command().args(arguments).args(["--endpoint", &endpoint]).output().expect("it runs");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn record() -> Value {
    json!({"StreamName": STREAM, "PartitionKey": "k", "Data": "aGk="})
}

fn put(node: &Node) -> String {
    node.client().must("PutRecord", &record())["SequenceNumber"].as_str().expect("a string").to_owned()
}

fn wait_for_metric(node: &Node, aged: u32) {
    let line = format!("\nanabranch_cluster_groups_aged {aged}\n");
    deadline::until(&line, || http::get(node.address(), "/metrics").1.contains(&line).then_some(()));
}

/// The sequence numbers of all records. One read returns all that a shard has.
fn stored(node: &Node) -> Vec<String> {
    let mut client = node.client();
    let mut numbers = Vec::new();
    for shard in streams::shards(&mut client, STREAM) {
        let iterator = streams::oldest(&mut client, STREAM, &shard.id);
        let response = client.must("GetRecords", &json!({"ShardIterator": iterator}));
        let records = response["Records"].as_array().expect("a list").iter();
        numbers.extend(records.map(|record| record["SequenceNumber"].as_str().expect("a string").to_owned()));
    }
    numbers
}

#[test]
fn a_group_warns_then_rejects_puts_and_a_rebalance_continues_its_stream_in_a_new_group() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut command = node::dev(folder.path(), &["--groups", "1"]);
    let node = Node::serving(&mut command);
    streams::create(&mut node.client(), STREAM, 1);
    let mut written = vec![put(&node)];
    node.stop();

    skip_entries(folder.path(), AGED_LOG_INDEX);
    let mut node = Node::serving(&mut command);
    assert_eq!(node.logged("the group has used half of its log indexes")["group"], "1");
    wait_for_metric(&node, 1);
    let (is_healthy, text) = anabranch(&node, &["health", "--wait"]);
    let warning = "warning: group 1 has used 50% of its log indexes: run `anabranch stream rebalance` on orders";
    assert!(is_healthy && text.contains(warning), "{text}");
    written.push(put(&node));
    node.stop();

    skip_entries(folder.path(), EXHAUSTED_LOG_INDEX - 2);
    let node = Node::serving(&mut command);
    // The new term takes one index, and this put the last.
    written.push(put(&node));
    let rejected = node.client().call("PutRecord", &record()).expect("a response");
    assert!(rejected.status == 503 && rejected.message().contains("run out of log indexes"), "{}", rejected.text());
    let (is_healthy, text) = anabranch(&node, &["health"]);
    assert!(!is_healthy && text.contains("group 1 has run out of log indexes"), "{text}");

    let (has_moved, text) = anabranch(&node, &["stream", "rebalance", STREAM]);
    assert!(has_moved, "{text}");
    written.push(put(&node));
    assert!(written.is_sorted());
    assert_eq!(stored(&node), written);
    wait_for_metric(&node, 0);
    let (is_healthy, text) = anabranch(&node, &["health", "--wait"]);
    assert!(is_healthy && !text.contains("log indexes"), "{text}");
    node.stop();
}
