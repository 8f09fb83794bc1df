//! `anabranch node`: lists nodes and changes their state.

use super::ClientArgs;
use super::client::{AdminClient, CallError};
use super::confirm_clock::{ConfirmClockArgs, confirm_clock};
use super::scale_in::{ScaleInArgs, scale_in};
use super::text::node_list_to_text;
use super::waiting::{Progress, wait_at_most};
use crate::output::note;
use anabranch_admin_api::{Empty, NODE_LIST, NODE_STATE, NodeEntry, NodeList, NodeState, SetNodeState};
use anabranch_catalog::{NodeRole, PlacementOptions, REPLICAS_PER_NODE_MAX};
use anabranch_runtime::Env;
use clap::{Args, Subcommand};
use serde::Serialize;

#[derive(Debug, Clone, Subcommand)]
pub enum NodeCommand {
    /// List the nodes with their state, replica count and number of groups led.
    Ls(ClientArgs),
    /// Move leadership off a node and place no new replicas on it. Use before a temporary stop.
    Drain(NodeArgs),
    /// Cancel a drain or decommission and return the node to service.
    Undrain(NodeArgs),
    /// Move all replicas off a node. Use before removing it permanently.
    Decommission(NodeArgs),
    /// Decommission the nodes called PREFIX-N from some N on, and wait until they have left.
    ScaleIn(ScaleInArgs),
    /// Confirm that the clocks are right, and delete the records of unprotected streams that expired during a shutdown.
    ConfirmClock(ConfirmClockArgs),
}

#[derive(Debug, Clone, Args)]
pub struct NodeArgs {
    /// Node ID or name, as shown by `anabranch node ls`.
    #[arg(value_name = "NODE", value_parser = id_or_name)]
    node: String,
    /// Wait for completion and report progress on stderr.
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    client: ClientArgs,
}

fn id_or_name(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.parse() == Ok(0u64) {
        Err("expected a name, or an ID of 1 or more")
    } else {
        Ok(text.to_owned())
    }
}

/// The command's JSON output.
#[derive(Debug, Serialize)]
struct Outcome {
    node: u64,
    state: NodeState,
    /// Whether the operation is known to be complete. Only `--wait` checks.
    finished: bool,
}

pub(super) async fn run(command: NodeCommand) -> anyhow::Result<()> {
    match command {
        NodeCommand::Ls(args) => {
            let list: NodeList = args.client()?.call(NODE_LIST, &Empty {}).await?;
            args.print(&list, &node_list_to_text(&list))
        }
        NodeCommand::Drain(args) => set_state(&args, NodeState::Draining).await,
        NodeCommand::Undrain(args) => set_state(&args, NodeState::Active).await,
        NodeCommand::Decommission(args) => set_state(&args, NodeState::Decommissioning).await,
        NodeCommand::ScaleIn(args) => scale_in(&args).await,
        NodeCommand::ConfirmClock(args) => confirm_clock(&args).await,
    }
}

async fn set_state(args: &NodeArgs, state: NodeState) -> anyhow::Result<()> {
    let client = args.client.client()?;
    let id = match args.node.parse() {
        Ok(id) => id,
        Err(_) => find_named(&client.call::<NodeList>(NODE_LIST, &Empty {}).await?.nodes, &args.node)?,
    };
    if args.wait {
        // Fail before changing anything if no endpoint can report completion.
        poll(&client, id, state).await?;
    }
    let Empty {} = client.call(NODE_STATE, &SetNodeState { node: id, state }).await?;
    if state == NodeState::Decommissioning {
        warn_if_crowded(&client, &[id]).await;
    }
    if args.wait {
        wait_at_most(None, &Env::system(), async || poll(&client, id, state).await).await?;
    }
    let done = Outcome { node: id, state, finished: args.wait || state == NodeState::Active };
    args.client.print(&done, &to_text(&done))
}

/// The decommission has begun, so a failed query does not fail the command.
pub(super) async fn warn_if_crowded(client: &AdminClient, leaving: &[u64]) {
    let Ok(NodeList { nodes, .. }) = client.call(NODE_LIST, &Empty {}).await else { return };
    let replicas = replicas_per_node(&nodes, leaving);
    if replicas > REPLICAS_PER_NODE_MAX as usize {
        note(&format!(
            "WARNING: each remaining node will have about {replicas} replicas, but a node is sized for \
             {REPLICAS_PER_NODE_MAX}, and groups never merge. `anabranch node undrain` cancels a decommission."
        ));
    }
}

/// The mean number of replicas on a storage node, apart from the catalog's, once all decommissions have ended.
fn replicas_per_node(nodes: &[NodeEntry], leaving: &[u64]) -> usize {
    let stays = |node: &&NodeEntry| {
        let stores = node.roles.iter().any(|role| role == NodeRole::Storage.name());
        stores && matches!(node.state, NodeState::Active | NodeState::Draining) && !leaving.contains(&node.id)
    };
    let replicas: usize = nodes.iter().filter_map(|node| node.replicas?.checked_sub(1)).map(|own| own as usize).sum();
    // With fewer nodes, groups lose replicas.
    let nodes_min = PlacementOptions::default().replication_factor as usize;
    replicas.div_ceil(nodes.iter().filter(stays).count().max(nodes_min))
}

async fn poll(client: &AdminClient, id: u64, state: NodeState) -> Result<Progress, CallError> {
    let read = |NodeList { nodes, .. }| check_endpoint_stays(&nodes, id, state).map(|()| progress(&nodes, id, state));
    client.call_and(NODE_LIST, &Empty {}, read).await
}

/// The ID of the one node called `name`. A lost node does not count, because its successor has its name.
fn find_named(nodes: &[NodeEntry], name: &str) -> anyhow::Result<u64> {
    let named: Vec<_> = nodes.iter().filter(|node| node.name == name && node.state != NodeState::Lost).collect();
    match named[..] {
        [node] => Ok(node.id),
        _ => anyhow::bail!("{} nodes are called {name:?}: give an ID from `anabranch node ls`", named.len()),
    }
}

/// Checks that the node that returned `nodes` will stay in the cluster to see node `id` reach `state`.
fn check_endpoint_stays(nodes: &[NodeEntry], id: u64, state: NodeState) -> Result<(), CallError> {
    // Only the responding node has a pid in the list.
    let leaves = |node: &&NodeEntry| node.pid.is_some() && (node.id == id || node.state == NodeState::Decommissioning);
    match nodes.iter().find(leaves) {
        Some(node) if state == NodeState::Decommissioning => Err(CallError::EndpointLeaving(node.id)),
        _ => Ok(()),
    }
}

/// Returns the progress of node `id` towards `state`.
fn progress(nodes: &[NodeEntry], id: u64, state: NodeState) -> Progress {
    let Some(node) = nodes.iter().find(|node| node.id == id) else {
        // The catalog removes a node once it has no replicas.
        let gone = state == NodeState::Decommissioning;
        return if gone { Progress::Finished } else { Progress::At(format!("node {id} is not known yet")) };
    };
    let left = |count: Option<u32>, of: &str| match count {
        Some(0) => Progress::Finished,
        Some(count) => Progress::At(format!("node {id} is {state}: {of} {count}")),
        None => Progress::At(format!("node {id} is {state}: progress unknown")),
    };
    match state {
        NodeState::Active => Progress::Finished,
        NodeState::Draining => left(node.leads, "groups still led:"),
        NodeState::Decommissioning | NodeState::Lost => match left(node.replicas, "replicas remaining:") {
            Progress::At(text) => Progress::At(text + &drain_notes(nodes, &[id])),
            Progress::Finished => Progress::Finished,
        },
    }
}

/// A suffix for a progress message, which names the drained nodes that the decommission of `leaving` may wait for.
pub(super) fn drain_notes(nodes: &[NodeEntry], leaving: &[u64]) -> String {
    let staying = nodes.iter().filter(|node| !leaving.contains(&node.id) && node.roles != [NodeRole::Gateway.name()]);
    let describe = |node: &NodeEntry| {
        let name = if node.name.is_empty() { format!("node {}", node.id) } else { node.name.clone() };
        format!("; {name} is drained, so replicas that need it wait for `anabranch node undrain {}`", node.id)
    };
    staying.filter(|node| node.state == NodeState::Draining).map(describe).collect()
}

fn to_text(done: &Outcome) -> String {
    let node = done.node;
    match (done.state, done.finished) {
        (NodeState::Active, _) => format!("node {node} is active"),
        (NodeState::Draining, true) => format!("node {node} has drained: it leads no group"),
        (NodeState::Draining, false) => format!("node {node} is draining"),
        (NodeState::Lost, _) => format!("node {node} is lost"),
        (NodeState::Decommissioning, true) => {
            format!("node {node} has no replicas left: it can be shut down permanently")
        }
        (NodeState::Decommissioning, false) => {
            format!("node {node} is decommissioning: its replicas are moving to other nodes")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(id: u64, replicas: Option<u32>, leads: Option<u32>) -> NodeEntry {
        NodeEntry { id, state: NodeState::Draining, replicas, leads, ..NodeEntry::default() }
    }

    #[test]
    fn only_the_storage_nodes_that_stay_share_the_replicas() {
        let storage = |id| NodeEntry { roles: vec!["storage".to_owned()], ..entry(id, Some(25), None) };
        let mut nodes: Vec<_> = (1..=6).map(storage).chain([entry(7, Some(1), None)]).collect();
        assert_eq!(replicas_per_node(&nodes, &[6]), 29);
        nodes[4].state = NodeState::Decommissioning;
        assert_eq!(replicas_per_node(&nodes, &[6]), 36);
        assert_eq!(replicas_per_node(&nodes, &[2, 3, 4, 6]), 48, "one replica of each group");
    }

    #[test]
    fn a_node_has_drained_when_it_leads_nothing() {
        let at = |leads| progress(&[entry(3, Some(4), leads)], 3, NodeState::Draining);
        assert_eq!(at(Some(2)), Progress::At("node 3 is draining: groups still led: 2".to_owned()));
        assert_eq!(at(Some(0)), Progress::Finished);
        assert_ne!(at(None), Progress::Finished);
    }

    #[test]
    fn a_node_is_decommissioned_when_it_has_no_replicas() {
        let at = |replicas| progress(&[entry(3, replicas, Some(0))], 3, NodeState::Decommissioning);
        assert_eq!(at(Some(1)), Progress::At("node 3 is decommissioning: replicas remaining: 1".to_owned()));
        assert_eq!(at(Some(0)), Progress::Finished);
        assert_ne!(at(None), Progress::Finished);
        assert_eq!(progress(&[], 3, NodeState::Decommissioning), Progress::Finished);
        assert_ne!(progress(&[], 3, NodeState::Draining), Progress::Finished);
    }

    #[test]
    fn a_waiting_decommission_names_the_drained_nodes_that_could_hold_replicas() {
        let gateway = NodeEntry { roles: vec!["gateway".to_owned()], ..entry(2, None, None) };
        let nodes = [entry(1, None, None), gateway, entry(3, Some(2), None)];
        let text = "node 3 is decommissioning: replicas remaining: 2; node 1 is drained, so replicas that need it wait \
                    for `anabranch node undrain 1`";
        assert_eq!(progress(&nodes, 3, NodeState::Decommissioning), Progress::At(text.to_owned()));
    }

    #[test]
    fn a_leaving_node_cannot_report_the_end_of_a_decommission() {
        let listed_by =
            |id, state| [entry(3, Some(4), None), NodeEntry { pid: Some(42), state, ..entry(id, None, None) }];
        let check =
            |nodes: &[NodeEntry], state| check_endpoint_stays(nodes, 3, state).map_err(|error| error.to_string());
        let (active, leaving) = (listed_by(1, NodeState::Active), listed_by(1, NodeState::Decommissioning));
        assert_eq!(check(&active, NodeState::Decommissioning), Ok(()));
        let error = check(&leaving, NodeState::Decommissioning).expect_err("a leaving node cannot report completion");
        assert!(error.starts_with("node 1 ") && error.contains("--endpoint"), "{error}");
        assert_eq!(check(&leaving, NodeState::Draining), Ok(()));
        let itself = [NodeEntry { pid: Some(42), state: NodeState::Active, ..entry(3, Some(4), None) }];
        assert!(check(&itself, NodeState::Decommissioning).is_err());
    }
}
