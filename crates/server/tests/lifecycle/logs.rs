//! A node whose stderr is not read.

use crate::cluster::Cluster;
use crate::node::{Node, get};
use rustix::process::Signal;
use std::net::SocketAddr;

/// Returns the number of log lines that the node dropped.
fn lines_dropped(address: SocketAddr) -> u64 {
    let (_, metrics) = get(address, "/metrics");
    let mut counts =
        metrics.lines().filter_map(|line| line.strip_prefix("anabranch_telemetry_log_lines_dropped_total "));
    counts.next().and_then(|count| count.parse().ok()).expect("they are counted")
}

#[test]
fn a_cluster_stops_while_its_stderr_is_blocked() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::start(&scratch.path().join("data"), 1, &["--log-filter", "debug"]);
    let nodes = cluster.ready(1);
    // The parent's stderr is blocked, so it stops reading the node's.
    while lines_dropped(nodes[0].api) == 0 {}
    cluster.signal(Signal::TERM);
    assert_eq!(cluster.end().code, Some(0));
}

#[test]
fn a_node_serves_and_stops_while_its_stderr_is_blocked() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    // At debug level even an idle node logs thousands of lines per second.
    let mut node = Node::start(&scratch.path().join("data"), &["--log-filter", "debug"]);
    let address = node.ready();
    while lines_dropped(address) == 0 {}
    node.signal(Signal::TERM);
    let end = node.end();
    assert_eq!((end.code, end.stdout.as_str()), (Some(0), ""));
}
