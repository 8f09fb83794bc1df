//! A node whose stderr is not read.

use crate::harness::cluster::Cluster;
use crate::harness::deadline;
use crate::harness::http::get;
use crate::harness::node::Node;
use rustix::process::Signal;
use std::net::SocketAddr;

fn wait_until_lines_are_dropped(address: SocketAddr) {
    deadline::until("dropped log lines", || {
        let (_, metrics) = get(address, "/metrics");
        let count = metrics.lines().find_map(|line| line.strip_prefix("anabranch_telemetry_log_lines_dropped_total "));
        let count: u64 = count.and_then(|count| count.parse().ok()).expect("they are counted");
        (count > 0).then_some(())
    });
}

#[test]
fn a_cluster_stops_while_its_stderr_is_blocked() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let options = ["--nodes", "1", "--log-filter", "debug"];
    let mut cluster = Cluster(Node::start_with_blocked_stderr(&scratch.path().join("data"), &options));
    let nodes = cluster.ready(1);
    // The parent's stderr is blocked, so it stops reading the node's.
    wait_until_lines_are_dropped(nodes[0].api);
    cluster.signal(Signal::TERM);
    assert_eq!(cluster.end().code, Some(0));
}

#[test]
fn a_node_serves_and_stops_while_its_stderr_is_blocked() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    // At debug level even an idle node logs thousands of lines per second.
    let mut node = Node::start_with_blocked_stderr(&scratch.path().join("data"), &["--log-filter", "debug"]);
    wait_until_lines_are_dropped(node.ready());
    node.signal(Signal::TERM);
    let end = node.end();
    assert_eq!((end.code, end.stdout.as_str()), (Some(0), ""));
}
