//! A draining node. An incomplete request keeps it from exiting.

use crate::harness::deadline;
use crate::harness::http::{call, connect, get, wait_until_draining};
use crate::harness::node::Node;
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

/// Sends a request without its body, which the node then waits for.
fn begin_call(address: SocketAddr) -> BufReader<TcpStream> {
    let mut connection = connect(address);
    let target = "x-amz-target: Kinesis_20131202.ListStreams\r\ncontent-type: application/x-amz-json-1.1";
    let head =
        format!("POST / HTTP/1.1\r\nhost: node\r\n{target}\r\ncontent-length: 2\r\nexpect: 100-continue\r\n\r\n");
    connection.write_all(head.as_bytes()).expect("written");
    let mut connection = BufReader::new(connection);
    let mut message = String::new();
    while !message.ends_with("\r\n\r\n") {
        connection.read_line(&mut message).expect("the node sends 100 Continue");
    }
    assert_eq!(message, "HTTP/1.1 100 Continue\r\n\r\n");
    connection
}

/// Sends SIGTERM and waits until the node drains.
fn drain(node: &Node, address: SocketAddr) {
    node.signal(Signal::TERM);
    wait_until_draining(address);
}

#[test]
fn a_draining_node_serves_endpoints_and_finishes_in_flight_requests() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut node = Node::start(&scratch.path().join("data"), &[]);
    let address = node.ready();
    let mut open = begin_call(address);
    drain(&node, address);

    let draining = r#"{"ok":false,"reasons":["the node is draining"]}"#.to_owned();
    assert_eq!(get(address, "/health/ready"), (503, draining));
    assert_eq!((get(address, "/health/live").0, get(address, "/health/startup").0), (200, 200));
    assert_eq!((get(address, "/metrics").0, get(address, "/status").0), (200, 200));
    let (status, error) = call(address);
    assert!(status == 503 && error.contains("ServiceUnavailable"), "{status} {error}");

    open.get_mut().write_all(b"{}").expect("written");
    let mut response = String::new();
    open.read_to_string(&mut response).expect("a response, then the end");
    assert!(response.starts_with("HTTP/1.1 400 ") && response.contains("MissingAuthenticationToken"), "{response}");
    let end = node.end();
    assert_eq!((end.code, end.stdout.as_str()), (Some(0), ""), "{}", end.stderr);
}

#[test]
fn a_second_signal_ends_a_draining_node_with_1() {
    for second in [Signal::TERM, Signal::INT] {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let mut node = Node::start(&scratch.path().join("data"), &[]);
        let address = node.ready();
        let _open = begin_call(address);
        drain(&node, address);

        // An immediate repeat of the first signal is ignored.
        deadline::until("the node's exit", || {
            node.signal(second);
            (!node.is_alive()).then_some(())
        });
        let end = node.end();
        assert_eq!(end.code, Some(1), "{}", end.stderr);
        let last = end.stderr.lines().last().unwrap_or_default();
        assert!(last.starts_with("error: stopped by a second SIG"), "{last}");
    }
}
