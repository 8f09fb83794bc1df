//! A starting node. An unresponsive cluster or a blocked store keeps it from finishing.

use crate::harness::http::{call, connect, get};
use crate::harness::node::{self, Node};
use rustix::process::Signal;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Finds `CURRENT`, the first file that the catalog's store reads.
fn first_file(data_dir: &Path) -> PathBuf {
    let mut folders = vec![data_dir.join("groups/00000")];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").path()) {
            if entry.ends_with("CURRENT") {
                return entry;
            }
            if entry.is_dir() {
                folders.push(entry);
            }
        }
    }
    panic!("the store of the catalog has no CURRENT");
}

#[test]
fn a_joining_node_passes_the_liveness_probe() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let member = silent.local_addr().expect("it is bound").to_string();
    let mut node = Node::start(&scratch.path().join("data"), &["--peer-listen", "127.0.0.1:0", "--join", &member]);
    let address = node.listening();
    assert_eq!(get(address, "/health/live").0, 200);
    let (status, ready) = get(address, "/health/ready");
    assert!(status == 503 && ready.contains("cluster: the directory is empty"), "{status} {ready}");
    let (status, error) = call(address);
    assert!(status == 503 && error.contains("ServiceUnavailable"), "{status} {error}");
    node.stop();
}

#[test]
fn a_starting_node_serves_endpoints_and_stops_promptly() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let data_dir = scratch.path().join("data");
    let mut node = Node::start(&data_dir, &["--stream", "kept:1"]);
    node.ready();
    node.stop();

    // Opening a FIFO without a writer blocks.
    let (current, aside) = (first_file(&data_dir), scratch.path().join("aside"));
    fs::rename(&current, &aside).expect("moved");
    assert!(Command::new("mkfifo").arg(&current).status().expect("mkfifo starts").success());
    let mut node = Node::start(&data_dir, &[]);
    let address = node.listening();
    let starting = r#"{"ok":false,"reasons":["the node is starting"]}"#.to_owned();
    assert_eq!(get(address, "/health/startup"), (503, starting.clone()));
    assert_eq!(get(address, "/health/ready"), (503, starting.clone()));
    assert_eq!(get(address, "/status"), (503, starting));
    assert_eq!(get(address, "/health/live").0, 200);
    let (status, metrics) = get(address, "/metrics");
    assert!(status == 200 && metrics.contains("process_open_fds"), "{status} {metrics}");
    let (status, error) = call(address);
    assert!(status == 503 && error.contains("ServiceUnavailable"), "{status} {error}");

    node.signal(Signal::TERM);
    let end = node.end();
    assert_eq!((end.code, end.stdout.as_str()), (Some(0), ""), "{}", end.stderr);

    fs::rename(&aside, &current).expect("moved back");
    let mut node = Node::start(&data_dir, &[]);
    let (status, text) = get(node.ready(), "/status");
    assert!(status == 200 && text.contains("kept"), "{status} {text}");
    node.stop();
}

#[test]
fn a_node_configured_for_the_wrong_account_serves_no_clients_and_reports_why() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut node = Node::start(scratch.path(), &["--stream", "kept:1"]);
    node.ready();
    node.stop();
    let mut node = Node::start(scratch.path(), &["--account", "123456789012", "--stream", "own:1"]);
    let address = node.listening();
    node.logged("not serving clients");
    let (status, ready) = get(address, "/health/ready");
    assert!(status == 503 && ready.contains("123456789012") && ready.contains("000000000000"), "{status} {ready}");
    assert_eq!(call(address).0, 503);
    node.stop();
}

#[test]
fn idle_clients_leave_a_node_the_files_that_it_needs() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut shell = Command::new("sh");
    shell.args(["-c", "ulimit -n 512 && exec \"$0\" \"$@\""]).arg(node::binary());
    shell.args(["dev", "--listen", "127.0.0.1:0", "--tls-listen", "127.0.0.1:0", "--data-dir"]).arg(scratch.path());
    let mut node = Node::start_by(&mut shell);
    let address = node.ready();
    let _idle: Vec<_> = (0..200).map(|_| connect(address)).collect();
    let (status, metrics) = get(address, "/metrics");
    assert!(status == 200 && metrics.contains("anabranch_aws_connections_refused_total"), "{status} {metrics}");
    node.stop();
}

#[test]
fn the_connection_limit_follows_the_replicas_in_the_catalog() {
    let allowed = |created_groups: &str| {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        Node::serving(&mut node::dev(scratch.path(), &["--groups", created_groups])).stop();

        let mut shell = Command::new("sh");
        shell.args(["-c", "ulimit -n 8192 && exec \"$0\" \"$@\""]).arg(node::binary());
        let mut node = Node::serving(shell.args(node::dev(scratch.path(), &["--groups", "1"]).get_args()));
        let warning = node.logged("the open file limit");
        node.stop();
        warning["connections"].as_u64().expect("a number")
    };
    assert_eq!(allowed("1") - allowed("7"), 144, "files for six replicas are always reserved");
}
