//! Starts Anabranch nodes with `anabranch server`, which verifies signatures and reads the configuration variables.
//!
//! The configuration has only keys that the release with feature level 8 knows, so that it can be the baseline.

use super::deployment::{Deployment, START_TIMEOUT};
use super::loads::{Load, System};
use super::relay::Relay;
use super::{Harness, metrics};
use serde_json::Value;
use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// The credential that the load generator's `sigv4.rs` signs with.
const CREDENTIAL: &str = "access_key = \"benchaccesskey\"\nsecret_key = \"bench-secret-key\"";
const NODES: usize = 3;
/// Two data groups per node, so that the cluster creates no more during a load.
const GROUPS: usize = 2 * NODES;
const BALANCE_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts `binary` as `system` and creates the streams.
pub fn start(harness: &Harness, Load(system, work): Load, binary: &Path) -> anyhow::Result<Deployment> {
    let (nodes, groups) = match system {
        System::ThreeNodes | System::DefaultLimits => (NODES, GROUPS),
        System::OneGroup => (1, 1),
        _ => (1, 4),
    };
    let mut deployment = Deployment::new(harness, system, nodes)?;
    if work.is_delayed() && !harness.options.links.are_shaped() {
        deployment.advertised = deployment.relay.insert(Relay::start(&deployment.peers)?).addresses.clone();
    }
    for index in 0..nodes {
        let config = deployment.write_config(&config(&deployment, system, index, groups))?;
        // The proxy finds a node's process by its peer address on the command line.
        let name = deployment.peers[index].to_string();
        deployment.spawn(Command::new(binary).arg0(name).args(["server", "--config"]).arg(config))?;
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
    deployment.run("stream")?;
    if system == System::OneGroup {
        deployment.run("stream --stream idle --shards 1000")?;
    }
    Ok(deployment)
}

/// The default configuration, except for the zones, the limits and a quieter log.
fn config(deployment: &Deployment, system: System, index: usize, groups: usize) -> String {
    let (id, listen, peer) = (index + 1, deployment.addresses[index], deployment.peers[index]);
    let cluster = if deployment.peers.len() == 1 {
        "bootstrap = true".to_owned()
    } else {
        let entry = |(index, peer): (usize, &SocketAddr)| format!("{{ id = {}, peer = \"{peer}\" }}", index + 1);
        let nodes: Vec<String> = deployment.advertised.iter().enumerate().map(entry).collect();
        format!("peer_listen = \"{peer}\"\nnode_id = {id}\nzone = \"zone-{id}\"\nnodes = [{}]", nodes.join(", "))
    };
    let data = deployment.data.join(format!("node-{id}"));
    let limits = if system == System::DefaultLimits { "aws" } else { "off" };
    format!(
        "data_dir = {data:?}\nlisten = \"{listen}\"\nlimits = \"{limits}\"\ngroups = {groups}\n\n\
         [[credentials]]\n{CREDENTIAL}\n\n[cluster]\n{cluster}\n\n[telemetry]\nlog_filter = \"warn,openraft=error\"\n"
    )
}

/// The node's `/status`, or null while it has none.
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
