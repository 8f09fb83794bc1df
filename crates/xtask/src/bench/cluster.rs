//! A local Anabranch cluster, started with `anabranch dev --nodes` and empty data.

use super::Harness;
use super::deployment::Deployment;
use super::http;
use super::server::STREAM;
use crate::workspace;
use anyhow::{Context, bail};
use serde_json::Value;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// The default number of nodes, and of replicas per group.
pub const NODES: usize = 3;
/// Two data groups per node, so that the cluster does not create more by itself.
const GROUPS: usize = 6;
/// The default number of shards.
pub const SHARDS: u32 = 8;
/// The limit for each of starting, replicating and stopping.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A running cluster. Dropping it kills the nodes and removes their data.
pub struct Cluster {
    /// The nodes exit with this process.
    parent: Child,
    nodes: Vec<Node>,
    /// How it was started.
    pub command_line: String,
    data: PathBuf,
    shards: u32,
}

/// A node, parsed from its `anabranch node` line.
#[derive(Debug, PartialEq, Eq)]
struct Node {
    pid: u32,
    api: SocketAddr,
}

impl Cluster {
    /// Starts the nodes, waits until every group has all its replicas, and creates the stream. The nodes' output goes
    /// to the bench folder.
    pub fn start(harness: &Harness, nodes: usize, shards: u32) -> anyhow::Result<Cluster> {
        let data = harness.folder.join("cluster");
        if data.exists() {
            fs::remove_dir_all(&data)?;
        }
        let output = harness.folder.join("cluster.out");
        let mut command = Command::new(&harness.server);
        command.args(["dev", "--nodes", &nodes.to_string(), "--groups", &GROUPS.to_string(), "--no-limits"]);
        command.args(["--listen", "127.0.0.1:0", "--log-filter", "warn,openraft=error", "--data-dir"]).arg(&data);
        command.stdin(Stdio::null()).stdout(fs::File::create(&output)?);
        command.stderr(fs::File::create(harness.folder.join("cluster.log"))?);
        let command_line = workspace::spelled(&command);
        let parent = command.spawn().with_context(|| format!("start {command_line}"))?;
        let mut cluster = Cluster { parent, nodes: Vec::new(), command_line, data, shards };
        cluster.nodes = cluster.wait_until("is ready", || nodes_in(&fs::read_to_string(&output).ok()?))?;
        let apis: Vec<SocketAddr> = cluster.nodes.iter().map(|node| node.api).collect();
        cluster
            .wait_until("has all replicas", || apis.iter().all(|api| has_all_replicas(*api, nodes)).then_some(()))?;
        let mut client = Command::new(&harness.client);
        client.args(["stream", "--stream", STREAM, "--shards", &shards.to_string(), "--address"]);
        workspace::run(client.arg(cluster.addresses()))?;
        Ok(cluster)
    }

    fn wait_until<T>(&mut self, what: &str, look: impl Fn() -> Option<T>) -> anyhow::Result<T> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(seen) = look() {
                return Ok(seen);
            }
            if let Some(status) = self.parent.try_wait()? {
                bail!("{} exited with {status} before it {what}", self.command_line);
            }
            if Instant::now() > deadline {
                bail!("{}: timed out after {TIMEOUT:?} waiting until it {what}", self.command_line);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Sends SIGTERM and waits for the exit.
    pub fn stop(mut self) -> anyhow::Result<()> {
        workspace::run(Command::new("kill").args(["-TERM", &self.parent.id().to_string()]))?;
        let deadline = Instant::now() + TIMEOUT;
        while self.parent.try_wait()?.is_none() {
            if Instant::now() > deadline {
                bail!("{} did not stop in time", self.command_line);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }
}

impl Deployment for Cluster {
    fn addresses(&self) -> String {
        self.nodes.iter().map(|node| node.api.to_string()).collect::<Vec<_>>().join(",")
    }

    fn shards(&self) -> u32 {
        self.shards
    }

    fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(|node| node.pid).collect()
    }

    fn syncs(&self) -> anyhow::Result<Option<u64>> {
        let mut sum = Some(0);
        for node in &self.nodes {
            let syncs = http::syncs_in(&http::get(node.api, "/metrics")?);
            sum = sum.zip(syncs).map(|(sum, syncs)| sum + syncs);
        }
        Ok(sum)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.parent.kill();
        let _ = self.parent.wait();
        // The kernel kills the nodes after their parent. Wait for that before removing their data.
        let deadline = Instant::now() + TIMEOUT;
        let lives = |node: &Node| Path::new("/proc").join(node.pid.to_string()).exists();
        while self.nodes.iter().any(lives) && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
        }
        let _ = fs::remove_dir_all(&self.data);
    }
}

/// Parses the nodes from the parent's output, once it has the ready line.
fn nodes_in(output: &str) -> Option<Vec<Node>> {
    output.lines().any(|line| line.starts_with("anabranch ready ")).then_some(())?;
    let nodes = output.lines().filter_map(|line| line.strip_prefix("anabranch node "));
    nodes
        .map(|line| {
            let word = |name: &str| line.split(' ').find_map(|word| word.strip_prefix(name));
            Some(Node { pid: word("pid=")?.parse().ok()?, api: word("api=http://")?.parse().ok()? })
        })
        .collect()
}

/// Whether the node reports all data groups, each with a leader and a voter on every node.
fn has_all_replicas(api: SocketAddr, nodes: usize) -> bool {
    let response = http::get(api, "/status").unwrap_or_default();
    let status: Option<Value> = http::body(&response).and_then(|body| serde_json::from_slice(body).ok());
    status.is_some_and(|status| is_healthy(&status, nodes))
}

fn is_healthy(status: &Value, nodes: usize) -> bool {
    let groups: Vec<&Value> = status["groups"].as_array().into_iter().flatten().collect();
    let is_healthy = |group: &&Value| {
        let replicas = group["replicas"].as_array().map_or(&[][..], Vec::as_slice);
        replicas.len() == nodes
            && replicas.iter().all(|replica| replica["state"] == "voter")
            && !group["leader"].is_null()
    };
    groups.iter().filter(|group| group["id"] != 0).count() == GROUPS && groups.iter().all(is_healthy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn nodes_are_known_once_all_are_ready() {
        let node = "anabranch node id=1 pid=47 api=http://127.0.0.1:4567 tls=https://127.0.0.1:4568 peer=127.0.0.1:4569 \
                    data=/d/node-1 start=\"/usr/bin/anabranch dev\"\n";
        assert_eq!(nodes_in(node), None);
        let ready =
            format!("{node}anabranch ready api=http://127.0.0.1:4567 tls=https://127.0.0.1:4568 node=1 data=/d\n");
        assert_eq!(nodes_in(&ready), Some(vec![Node { pid: 47, api: "127.0.0.1:4567".parse().expect("an address") }]));
    }

    #[test]
    fn a_group_is_healthy_with_a_leader_and_three_voters() {
        let group = |id: usize, third: &str, leader: Value| {
            let replica = |state: &str| json!({ "state": state });
            json!({ "id": id, "leader": leader, "replicas": [replica("voter"), replica("voter"), replica(third)] })
        };
        let status = |third: &str, leader: Value| {
            let groups: Vec<Value> = (0..=GROUPS).map(|id| group(id, third, leader.clone())).collect();
            json!({ "groups": groups })
        };
        assert!(is_healthy(&status("voter", json!(2)), NODES));
        assert!(!is_healthy(&status("learner", json!(2)), NODES));
        assert!(!is_healthy(&status("voter", Value::Null), NODES));
        assert!(!is_healthy(&json!({ "groups": [group(1, "voter", json!(2))] }), NODES));
        assert!(!is_healthy(&Value::Null, NODES));
    }
}
