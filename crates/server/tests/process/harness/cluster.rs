//! Runs `anabranch dev --nodes`.

use super::deadline;
use super::node::Node;
use rustix::fs::{FlockOperation, flock};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::File;
use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::Command;

/// A parsed `anabranch node` line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeLine {
    pub id: u64,
    pub pid: i32,
    pub api: SocketAddr,
    pub peer: SocketAddr,
    pub data: String,
    pub start: String,
}

impl NodeLine {
    fn read(line: &str) -> Self {
        let (rest, start) = line.split_once(" start=\"").expect("a start command");
        let (rest, data) = rest.split_once(" data=").expect("a directory");
        let words: Vec<_> = rest.split(' ').collect();
        let ["anabranch", "node", id, pid, api, tls, peer] = words[..] else { panic!("no line of a node: {line:?}") };
        assert!(tls.starts_with("tls=https://"), "{line}");
        let value = |word: &str, key: &str| word.strip_prefix(key).expect(key).to_owned();
        NodeLine {
            id: value(id, "id=").parse().expect("a number"),
            pid: value(pid, "pid=").parse().expect("a number"),
            api: value(api, "api=http://").parse().expect("an address"),
            peer: value(peer, "peer=").parse().expect("an address"),
            data: data.to_owned(),
            start: start.strip_suffix('"').expect("the end of the line").to_owned(),
        }
    }

    pub fn kill(&self) {
        let pid = Pid::from_raw(self.pid).expect("a pid");
        kill_process(pid, Signal::KILL).expect("it runs");
    }

    /// Waits for the process to exit, which releases its directory lock.
    pub fn wait_until_gone(&self) {
        let lock = File::open(Path::new(&self.data).join("LOCK")).expect("the node has made it");
        deadline::until("the node's exit", || flock(&lock, FlockOperation::NonBlockingLockExclusive).ok());
    }

    /// Restarts the node by running its start command in a shell.
    pub fn start_in_a_shell(&self) -> Node {
        let mut shell = Command::new("sh");
        Node::start_by(shell.arg("-c").arg(format!("exec {}", self.start)))
    }
}

/// A running parent.
pub struct Cluster(pub Node);

impl Cluster {
    pub fn start(data_dir: &Path, nodes: u8, more: &[&str]) -> Self {
        Cluster(Node::start(data_dir, &[&["--nodes", &nodes.to_string()], more].concat()))
    }

    /// Waits for the lines of its `nodes` nodes and for the ready line, which names the first.
    pub fn ready(&mut self, nodes: usize) -> Vec<NodeLine> {
        let lines: Vec<_> = (0..nodes).map(|_| NodeLine::read(self.0.line().trim_end_matches('\n'))).collect();
        let (first, ready) = (&lines[0], self.0.line());
        assert!(ready.starts_with(&format!("anabranch ready api=http://{} tls=https://", first.api)), "{ready}");
        assert!(ready.ends_with(&format!(" node={} data={}\n", first.id, first.data)), "{ready}");
        lines
    }

    pub fn stop(self) {
        self.0.stop();
    }
}

impl Deref for Cluster {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.0
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Node {
        &mut self.0
    }
}
