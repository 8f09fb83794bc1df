//! The parent of `anabranch dev --nodes` and its children.

use crate::harness::cluster::Cluster;
use crate::harness::http::get;
use crate::harness::node::{self, Node};
use rustix::process::Signal;
use std::net::TcpListener;
use std::path::Path;

#[test]
fn a_parent_prints_its_nodes_addresses_and_drains_them() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::start(&scratch.path().join("data"), 1, &["--log-filter", "info,openraft=error"]);
    let [node] = &cluster.ready(1)[..] else { unreachable!("the cluster has one node") };
    assert_eq!((node.id, get(node.api, "/health/ready").0), (1, 200));
    assert!(Path::new(&node.data).is_absolute() && node.data.ends_with("/data/node-1"), "{}", node.data);

    cluster.signal(Signal::TERM);
    let end = cluster.end();
    assert_eq!((end.code, end.stdout.as_str()), (Some(0), ""), "{}", end.stderr);
    assert!(end.stderr.lines().any(|line| line.starts_with("[node 1] ")), "its log is passed on: {}", end.stderr);
    node.wait_until_gone();
}

#[test]
fn nodes_log_only_warnings_and_errors_unless_a_filter_is_set() {
    for (filter, logs_info) in [(None, false), (Some(""), false), (Some("info,openraft=error"), true)] {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let mut command = node::dev(scratch.path(), &["--nodes", "1"]);
        command.envs(filter.map(|filter| ("ANABRANCH_LOG_FILTER", filter)));
        let mut cluster = Cluster(Node::start_by(&mut command));
        cluster.ready(1);
        cluster.signal(Signal::TERM);

        let log = cluster.end().stderr;
        let is_info_of_node = |line: &str| line.starts_with("[node 1] ") && line.contains(r#""level":"INFO""#);
        assert_eq!(log.lines().any(is_info_of_node), logs_info, "{filter:?}: {log}");
    }
}

#[test]
fn nodes_end_with_a_parent_that_is_killed() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::start(scratch.path(), 1, &[]);
    let nodes = cluster.ready(1);
    cluster.signal(Signal::KILL);
    assert_eq!(cluster.end().code, None);
    nodes[0].wait_until_gone();
}

#[test]
fn a_parent_never_restarts_a_node_but_the_start_command_does() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let data_dir = scratch.path().join("it's a $HOME of \"one\" node");
    let mut cluster = Cluster::start(&data_dir, 1, &["--stream", "kept:1"]);
    let nodes = cluster.ready(1);
    nodes[0].kill();
    let end = cluster.end();
    assert_eq!(end.code, Some(1), "{}", end.stderr);
    let message = end.stderr.lines().find(|line| line.contains("the node exited and will not be restarted"));
    let warning: serde_json::Value = serde_json::from_str(message.expect("a warning")).expect("a line of JSON");
    assert_eq!((&warning["level"], &warning["fields"]["pid"]), (&"WARN".into(), &nodes[0].pid.into()));
    assert_eq!(warning["fields"]["start"], nodes[0].start.as_str());

    let mut by_hand = nodes[0].start_in_a_shell();
    assert_eq!(by_hand.ready(), nodes[0].api);
    let (status, text) = get(nodes[0].api, "/status");
    assert!(status == 200 && text.contains("kept"), "{status} {text}");

    let mut cluster = Cluster::start(&data_dir, 1, &["--stream", "late:1"]);
    let found = cluster.ready(1);
    cluster.logged("ignoring --stream because all nodes were already running");
    assert_eq!((found[0].pid, &found[0].start), (by_hand.pid(), &nodes[0].start));
    cluster.stop();
    assert_eq!(get(nodes[0].api, "/health/ready").0, 200, "the parent does not stop a node that it did not start");
    by_hand.stop();
}

#[test]
fn a_restarted_cluster_keeps_its_ports_and_data() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::start(scratch.path(), 1, &["--stream", "kept:2"]);
    let before = cluster.ready(1);
    cluster.stop();

    let mut cluster = Cluster::start(scratch.path(), 1, &[]);
    let after = cluster.ready(1);
    assert_eq!((after[0].api, after[0].peer, after[0].id), (before[0].api, before[0].peer, before[0].id));
    let (_, text) = get(after[0].api, "/status");
    assert!(text.contains("kept"), "{text}");
    cluster.stop();

    let taken = TcpListener::bind(before[0].peer).expect("the node has ended");
    let end = Cluster::start(scratch.path(), 1, &[]).end();
    assert_eq!((end.code, end.stdout.as_str()), (Some(1), ""));
    let last = end.stderr.lines().last().unwrap_or_default();
    let message =
        format!("port {} is in use: another process is listening on {}", before[0].peer.port(), before[0].peer);
    assert!(last.contains("cannot start node 1 on the port from nodes.json") && last.contains(&message), "{last}");
    drop(taken);
}

#[test]
fn a_parent_that_is_stopped_during_startup_exits_cleanly() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::start(scratch.path(), 1, &[]);
    cluster.logged("started the node");
    cluster.signal(Signal::INT);
    let end = cluster.end();
    assert_eq!(end.code, Some(0), "{}", end.stderr);
}

#[test]
fn a_parent_with_a_closed_stdout_keeps_running() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Node::start_with_closed_stdout(scratch.path(), &["--nodes", "1"]);
    cluster.logged("cannot write to stdout");
    cluster.signal(Signal::TERM);
    let end = cluster.end();
    assert_eq!(end.code, Some(0), "{}", end.stderr);
}

#[test]
fn a_node_that_cannot_start_ends_the_parent_with_its_reason() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let strange = scratch.path().join("node-1");
    std::fs::create_dir(&strange).and_then(|()| std::fs::write(strange.join("letter"), "dear")).expect("written");
    let end = Cluster::start(scratch.path(), 1, &[]).end();
    assert_eq!((end.code, end.stdout.as_str()), (Some(1), ""));
    let reason = |line: &str| line.starts_with("[node 1] error: ") && line.contains("contains \"letter\"");
    assert!(end.stderr.lines().any(reason), "{}", end.stderr);
    let last = end.stderr.lines().last().unwrap_or_default();
    assert!(last.starts_with("error: node 1 exited before it was ready (exit status: 1); "), "{last}");
}

#[test]
fn a_single_nodes_directory_is_rejected() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut node = Node::start(scratch.path(), &[]);
    node.ready();
    node.stop();
    let end = Cluster::start(scratch.path(), 3, &[]).end();
    assert_eq!(end.code, Some(1), "{}", end.stderr);
    assert!(end.stderr.contains("belongs to a single node. To grow it"), "{}", end.stderr);
}
