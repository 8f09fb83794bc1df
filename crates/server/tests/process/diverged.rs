//! A replica differs from the others, and the cluster reports it while the group is busy.

use crate::harness::client::Client;
use crate::harness::cluster::{Cluster, NodeLine};
use crate::harness::{deadline, http, node, streams};
use anabranch_store::{Batch, Family, RocksProvider, SharedOptions, SharedResources, StateDirs, StoreOptions};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use std::path::Path;
use std::process::Output;
use std::sync::Arc;
use std::thread;

/// See docs/internals/formats/shard.md.
const GROUP_ROW: &[u8] = b"Sg";
const DIGEST_OFFSET: usize = 46;

/// Gives group 1 of a stopped node the digest of a replica that once stored another record.
fn change_history(data_dir: &Path) {
    let dirs = StateDirs::new(&data_dir.join("groups"), "00001");
    let shared = Arc::new(SharedResources::new(&SharedOptions::default()).expect("valid options"));
    let store = RocksProvider::new(dirs, StoreOptions::default(), shared).open().expect("the node has stopped");
    let mut row = store.get(Family::Meta, GROUP_ROW).expect("readable").expect("the node has flushed").to_vec();
    row[DIGEST_OFFSET] ^= 1;

    let mut batch = Batch::new();
    batch.put(Family::Meta, GROUP_ROW, &row);
    store.write(batch).expect("written");
    store.flush().expect("flushed");
}

fn health(node: &NodeLine, more: &[&str]) -> Output {
    node::command()
        .args(["health", "--endpoint", &format!("http://{}", node.api)])
        .args(more)
        .output()
        .expect("it runs")
}

fn wait_for_report(node: &NodeLine) {
    deadline::until("the gauge", || {
        http::get(node.api, "/metrics").1.contains("\nanabranch_cluster_groups_diverged 1\n").then_some(())
    });
    let problem = "the replicas of group 1 differ between nodes 1 and 2, and between nodes 1 and 3:";
    let report = deadline::until(problem, || {
        Some(health(node, &[])).filter(|report| String::from_utf8_lossy(&report.stdout).contains(problem))
    });
    assert_eq!(report.status.code(), Some(1));
}

#[test]
fn other_nodes_report_a_replica_that_differs_in_a_busy_group() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::start(folder.path(), 3, &["--groups", "1", "--no-limits"]);
    let nodes = cluster.ready(3);
    let mut client = Client::new(nodes[1].api);
    streams::create(&mut client, "orders", 1);
    assert!(health(&nodes[0], &["--wait"]).status.success());

    kill_process(Pid::from_raw(nodes[0].pid).expect("a pid"), Signal::TERM).expect("it runs");
    nodes[0].wait_until_gone();
    change_history(Path::new(&nodes[0].data));
    let mut changed = nodes[0].start_in_a_shell();
    changed.ready();

    thread::scope(|scope| {
        let waiting = scope.spawn(|| nodes[1..].iter().for_each(wait_for_report));
        while !waiting.is_finished() {
            client.must("PutRecord", &json!({"StreamName": "orders", "PartitionKey": "k", "Data": "aGk="}));
        }
    });
    assert_eq!(changed.logged("another node's replica differs")["group"], "1");
    changed.kill();
    cluster.stop();
}
