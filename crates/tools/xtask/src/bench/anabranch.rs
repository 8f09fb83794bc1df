//! Starts Anabranch nodes with `anabranch server`, which verifies signatures and reads the configuration variables.
//!
//! The configuration has only keys that the release with feature level 8 knows, so that it can be the baseline.

use super::deployment::{Deployment, START_TIMEOUT, file_sizes};
use super::job::{self, Job};
use super::loads::{Load, Stage, System, Work};
use super::relay::Relay;
use super::{Harness, metrics};
use crate::workspace;
use anyhow::{Context, ensure};
use serde_json::Value;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// The credential that the load generator's `sigv4.rs` signs with.
const ACCESS_KEY: &str = "benchaccesskey";
const SECRET_KEY: &str = "bench-secret-key";
const CLUSTER_SECRET: &str = "what the nodes of a benchmark share";
const NODES: usize = 3;
/// Two data groups per node, so that the cluster creates no more during a load.
const GROUPS: usize = 2 * NODES;
const BALANCE_TIMEOUT: Duration = Duration::from_secs(20);
/// The smallest value that a node accepts.
const SMALL_FLUSHES: (&str, &str) = ("ANABRANCH_SERVER_MEMORY_MEMTABLE_BYTES", "8388608");
/// A pause must cause no election, and a short row must include its own flushes.
const FOR_TURNS: [(&str, &str); 2] =
    [("ANABRANCH_SERVER_CLUSTER_ELECTION_TIMEOUT_MS", "5000"), ("ANABRANCH_SERVER_MEMORY_MEMTABLE_BYTES", "33554432")];
/// A variable, because a baseline ignores one that it does not know.
const COMPRESSION: (&str, &str) = ("ANABRANCH_SERVER_ENCRYPTION_COMPRESS", "true");
const KEY_FILE: &str = "master-keys";
/// A bucket is compacted at 64 files, and the loads add more.
const AGED_FILES_PER_GROUP: usize = 40;
const WARM_UP_SECONDS: u32 = 10;

/// Starts `binary` as `system` and creates the streams.
pub fn start(harness: &Harness, Load(system, work): Load, binary: &Path) -> anyhow::Result<Deployment> {
    let nodes = if matches!(system, System::ThreeNodes | System::DefaultLimits) { NODES } else { 1 };
    let mut deployment = Deployment::new(harness, system, nodes)?;
    if work.is_delayed() && !harness.options.links.are_shaped() {
        deployment.advertised = deployment.relay.insert(Relay::start(&deployment.peers)?).addresses.clone();
    }
    deployment.is_for_job = work.is_job();
    if work.is_job() && !matches!(work.stage(), Stage::StoredJob | Stage::LightJob) {
        age(harness, &mut deployment, system, binary).context("age the nodes")?;
        return Ok(deployment);
    }
    launch(harness, &mut deployment, system, binary, &[])?;
    deployment.run("stream")?;
    if system == System::OneGroup {
        deployment.run("stream --stream idle --shards 1000")?;
    }
    Ok(deployment)
}

/// Starts three nodes with TLS that tolerate pauses, and creates their stream.
pub fn start_for_turns(
    harness: &Harness,
    system: System,
    name: &str,
    binary: &Path,
    shards: u32,
    is_encrypted: bool,
) -> anyhow::Result<Deployment> {
    let mut deployment = Deployment::named(harness, system, NODES, name)?;
    deployment.is_for_job = true;
    std::os::unix::fs::symlink(binary, harness.folder.join(deployment.program_link()))?;

    let variables: Vec<_> = FOR_TURNS.into_iter().chain(is_encrypted.then_some(COMPRESSION)).collect();
    launch(harness, &mut deployment, system, binary, &variables)?;
    deployment.run(&format!("stream --shards {shards} --encrypted {is_encrypted}"))?;
    Ok(deployment)
}

/// Starts the nodes with these additional variables, and waits until they have settled.
fn launch(
    harness: &Harness,
    deployment: &mut Deployment,
    system: System,
    binary: &Path,
    variables: &[(&str, &str)],
) -> anyhow::Result<()> {
    let nodes = deployment.addresses.len();
    let groups = match system {
        System::ThreeNodes | System::DefaultLimits => GROUPS,
        System::OneGroup => 1,
        _ => 4,
    };
    let key_file = deployment.data.join(KEY_FILE);
    if !key_file.exists() {
        workspace::stdout_of(Command::new(binary).args(["key", "new", "--file"]).arg(key_file))?;
    }

    for index in 0..nodes {
        let config = deployment.write_config(&config(harness, deployment, system, index, groups))?;
        // The proxy finds a node's process by its peer address on the command line.
        let name = deployment.peers[index].to_string();
        let mut node = Command::new(binary);
        node.env("ANABRANCH_SECRET", CLUSTER_SECRET);
        deployment.spawn(node.arg0(name).args(["server", "--config"]).arg(config).envs(variables.iter().copied()))?;
    }
    deployment.wait_until("it is ready", START_TIMEOUT, |node| status(node)["ready"] == true)?;
    if nodes == NODES {
        deployment.wait_until("every group has its replicas", START_TIMEOUT, |node| is_replicated(&status(node)))?;
        // A leadership transfer during a load would show as a stall.
        let balanced = deployment.wait_until("the leaders are balanced", BALANCE_TIMEOUT, |node| {
            let status = status(node);
            data_groups(&status).filter(|group| group["leader"] == status["node"]).count() >= GROUPS / NODES
        });
        if let Err(error) = balanced {
            eprintln!("   {error:#}; continuing");
        }
    }
    Ok(())
}

/// Fills the buckets with files, as on nodes that have run for a while. Small flushes take seconds for that. The nodes
/// then restart with the default size, and warm up.
fn age(harness: &Harness, deployment: &mut Deployment, system: System, binary: &Path) -> anyhow::Result<()> {
    launch(harness, deployment, system, binary, &[SMALL_FLUSHES])?;
    deployment.run("stream")?;
    deployment.wait_until("the status lists the stream", START_TIMEOUT, |node| groups_with_shards(binary, node) > 0)?;
    let groups = groups_with_shards(binary, deployment.addresses[0]).max(1);
    let stores = deployment.data.join("node-1/groups");
    let wanted = groups * if harness.options.trial { 3 } else { AGED_FILES_PER_GROUP };
    let deadline = Instant::now() + START_TIMEOUT;
    while sst_files(&stores) < wanted {
        ensure!(Instant::now() < deadline, "a node has only {} of {wanted} SST files", sst_files(&stores));
        deployment.run("put --records 500 --connections 6 --seconds 1")?;
    }

    deployment.kill_servers()?;
    launch(harness, deployment, system, binary, &[])?;
    // Without readers, the nodes write more and so use more of their memory.
    let load = Load(system, Work::Job(Job::Native));
    let command = job::command(deployment, load, "--connections 6 --records 3000 --applications 0");
    deployment.run(&format!("{command} --seconds {}", harness.options.seconds(WARM_UP_SECONDS)))?;
    eprintln!("        aged nodes: {} SST files for each group of the stream", sst_files(&stores) / groups);
    Ok(())
}

fn sst_files(path: &Path) -> usize {
    file_sizes(path, "sst").len()
}

/// Only a signed request gets the shards.
fn groups_with_shards(binary: &Path, node: SocketAddr) -> usize {
    let mut command = Command::new(binary);
    command.env_clear().envs([("AWS_ACCESS_KEY_ID", ACCESS_KEY), ("AWS_SECRET_ACCESS_KEY", SECRET_KEY)]);
    command.args(["status", "--output", "json", "--endpoint", &format!("http://{node}")]);
    let printed = workspace::stdout_of(&mut command).unwrap_or_default();
    let status: Value = serde_json::from_str(&printed).unwrap_or_default();
    let shards = status["shards"].as_array().into_iter().flatten();
    shards.filter_map(|shard| shard["group"].as_u64()).collect::<BTreeSet<_>>().len()
}

/// The default configuration, except for the zones, the limits, TLS and a master key.
fn config(harness: &Harness, deployment: &Deployment, system: System, index: usize, groups: usize) -> String {
    let id = index + 1;
    let listen = deployment.addresses[index];
    let peer = deployment.peers[index];
    let cluster = if deployment.peers.len() == 1 {
        "bootstrap = true".to_owned()
    } else {
        let entry = |(index, peer): (usize, &SocketAddr)| format!("{{ id = {}, peer = \"{peer}\" }}", index + 1);
        let nodes: Vec<String> = deployment.advertised.iter().enumerate().map(entry).collect();
        format!("peer_listen = \"{peer}\"\nnode_id = {id}\nzone = \"zone-{id}\"\nnodes = [{}]", nodes.join(", "))
    };
    let data = deployment.data.join(format!("node-{id}"));
    let key_file = deployment.data.join(KEY_FILE);
    let limits = if system == System::DefaultLimits { "aws" } else { "off" };
    let tls = if deployment.is_for_job {
        let [certificate, key] = [job::CERTIFICATE, job::KEY].map(|name| harness.folder.join(name));
        format!("tls_listen = \"{}\"\n\n[tls]\ncertificate = {certificate:?}\nkey = {key:?}\n", deployment.extra[index])
    } else {
        String::new()
    };
    format!(
        "data_dir = {data:?}\nlisten = \"{listen}\"\nlimits = \"{limits}\"\ncall_limits = \"off\"\n\
         groups = {groups}\n{tls}\n[[credentials]]\naccess_key = {ACCESS_KEY:?}\nsecret_key = {SECRET_KEY:?}\n\n\
         [encryption]\nkey_file = {key_file:?}\n\n[cluster]\n{cluster}\n"
    )
}

/// The node's redacted `/status`, or null while it has none.
fn status(node: SocketAddr) -> Value {
    metrics::get(node, "/status").ok().and_then(|body| serde_json::from_str(&body).ok()).unwrap_or_default()
}

fn data_groups(status: &Value) -> impl Iterator<Item = &Value> {
    let groups = status["groups"].as_array().into_iter().flatten();
    groups.filter(|group| group["id"] != 0 && group["id"] != status["coordination_group"])
}

/// Whether the node has all data groups, each with a leader and a voter on every node.
fn is_replicated(status: &Value) -> bool {
    let is_complete = |group: &&Value| {
        let replicas = group["replicas"].as_array().into_iter().flatten();
        replicas.filter(|replica| replica["state"] == "voter").count() == NODES && !group["leader"].is_null()
    };
    data_groups(status).filter(is_complete).count() >= GROUPS
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_cluster_is_replicated_when_every_data_group_has_a_leader_and_three_voters() {
        let status = |last_group: usize, third: &str, leader: Value| {
            let replicas = ["voter", "voter", third].map(|state| json!({ "state": state }));
            let group = |id: usize| json!({ "id": id, "leader": leader, "replicas": replicas });
            json!({ "groups": (0..=last_group).map(group).collect::<Vec<_>>() })
        };
        assert!(is_replicated(&status(GROUPS, "voter", json!(2))));
        assert!(!is_replicated(&status(GROUPS, "learner", json!(2))));
        assert!(!is_replicated(&status(GROUPS, "voter", Value::Null)));
        assert!(!is_replicated(&status(GROUPS - 1, "voter", json!(2))));
    }
}
