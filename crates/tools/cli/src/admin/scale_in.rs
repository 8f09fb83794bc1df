//! `anabranch node scale-in`: decommissions the nodes that a smaller StatefulSet will not have.

use super::ClientArgs;
use super::client::{AdminClient, CallError};
use super::node::warn_if_crowded;
use super::pods::{Pods, resolve};
use super::waiting::{Progress, wait_at_most};
use crate::output::note;
use anabranch_admin_api::{Empty, NODE_LIST, NODE_STATE, NodeEntry, NodeList, NodeState, SetNodeState};
use anabranch_catalog::{NodeRole, PlacementOptions};
use anabranch_runtime::Env;
use clap::Args;
use std::collections::BTreeSet;
use std::time::Duration;

/// How often the cluster must fail to list its nodes before DNS decides. A new pod's network can take a moment.
const LIST_ATTEMPTS: u32 = 3;
const LIST_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Args)]
pub struct ScaleInArgs {
    /// The nodes' names without their ordinals, such as the name of a StatefulSet.
    prefix: String,
    /// Keep the nodes with an ordinal below this.
    #[arg(long, value_name = "COUNT")]
    keep: u32,
    /// Stop waiting after this time.
    #[arg(long, value_name = "SECONDS")]
    timeout: Option<u64>,
    #[command(flatten)]
    pods: Pods,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) async fn scale_in(args: &ScaleInArgs) -> anyhow::Result<()> {
    let client = args.client.client();
    // Before the first install, the chart's hook has no CA file.
    if client.is_err() && args.pods.check_all_stay(&args.prefix, 0, resolve).await.is_ok() {
        return args.client.print(&serde_json::json!({ "removed": [] }), "no pod exists yet");
    }
    let client = client?;
    let mut removed = BTreeSet::new();
    let mut may_skip = args.pods.pod_domain.is_some();
    let poll = async || {
        // Only at the start: once the cluster has named a node, nothing but that node's removal ends the wait.
        if std::mem::take(&mut may_skip) && can_skip(args, &client).await {
            return Ok(Progress::Finished);
        }
        let read = |NodeList { nodes, .. }| Ok(select(&nodes, &args.prefix, args.keep)?.into_iter().cloned().collect());
        let leaving: Vec<NodeEntry> = client.call_and(NODE_LIST, &Empty {}, read).await?;
        let known = removed.len();
        for node in &leaving {
            removed.insert(node.id);
            if matches!(node.state, NodeState::Active | NodeState::Draining) {
                let Empty {} =
                    client.call(NODE_STATE, &SetNodeState { node: node.id, state: NodeState::Decommissioning }).await?;
            }
        }
        if removed.len() > known {
            warn_if_crowded(&client, &Vec::from_iter(removed.iter().copied())).await;
        }
        let left = leaving.iter().map(|node| format!("{} has {} replicas left", node.name, node.replicas.unwrap_or(0)));
        let left = left.collect::<Vec<_>>().join(", ");
        Ok(if leaving.is_empty() { Progress::Finished } else { Progress::At(left) })
    };
    wait_at_most(args.timeout, &Env::system(), poll).await?;
    let text = format!("{} nodes have left the cluster", removed.len());
    args.client.print(&serde_json::json!({ "removed": removed }), &text)
}

/// Whether the cluster cannot list its nodes, and no pod would go.
async fn can_skip(args: &ScaleInArgs, client: &AdminClient) -> bool {
    let env = Env::system();
    for attempt in 1..=LIST_ATTEMPTS {
        match client.call::<NodeList>(NODE_LIST, &Empty {}).await {
            Ok(_) => return false,
            // A running cluster rejects the keys of a release that changes them. DNS alone is not enough then.
            Err(error) if !error.is_retryable() && args.pods.pod_count.is_none() => return false,
            Err(error) if attempt == LIST_ATTEMPTS => note(&error.to_string()),
            Err(_) => env.sleep(LIST_PAUSE).await,
        }
    }
    let checked = args.pods.check_all_stay(&args.prefix, args.keep, resolve).await;
    match &checked {
        Ok(()) => note("WARNING: the cluster did not list its nodes, but DNS has no pod to remove"),
        Err(reason) => note(&format!("the cluster must respond, because {reason}")),
    }
    checked.is_ok()
}

/// The nodes named `prefix-N` with N at least `keep`.
///
/// # Errors
/// One of them gave the list, or groups would be left with fewer replicas than they should have.
fn select<'a>(nodes: &'a [NodeEntry], prefix: &str, keep: u32) -> Result<Vec<&'a NodeEntry>, CallError> {
    let ordinal = |node: &NodeEntry| node.name.strip_prefix(prefix)?.strip_prefix('-')?.parse::<u32>().ok();
    let (leaving, staying): (Vec<_>, Vec<_>) = nodes.iter().partition(|node| ordinal(node) >= Some(keep));
    if let Some(node) = leaving.iter().find(|node| node.pid.is_some()) {
        return Err(CallError::EndpointLeaving(node.id));
    }
    let options = PlacementOptions::default();
    for (role, needed) in
        [(NodeRole::Storage, options.replication_factor), (NodeRole::Metadata, options.metadata_voters)]
    {
        let count = |nodes: &[&NodeEntry]| {
            let kept = nodes.iter().filter(|node| matches!(node.state, NodeState::Active | NodeState::Draining));
            kept.filter(|node| node.roles.iter().any(|own| own == role.name())).count()
        };
        let (after, before, needed) = (count(&staying), count(&staying) + count(&leaving), needed as usize);
        if after < needed && before >= needed {
            return Err(CallError::Aborted(format!(
                "only {after} {role} nodes would remain, and groups need {needed}: nothing was changed. \
                 To give up replicas on purpose, use `anabranch node decommission`"
            )));
        }
    }
    Ok(leaving)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_selected_by_ordinal_unless_too_few_would_remain() {
        let names = ["a-0", "a-1", "a-2", "a-10", "a-b-7", "ab-7"];
        let node = |(id, name): (u64, &str)| {
            let roles = if name.len() < 5 && name != "ab-7" { vec!["storage".to_owned()] } else { Vec::new() };
            NodeEntry { id, name: name.to_owned(), roles, pid: (id == 0).then_some(1), ..NodeEntry::default() }
        };
        let nodes: Vec<_> = (0..).zip(names).map(node).collect();
        let ids = |keep| select(&nodes, "a", keep).map(|nodes| nodes.iter().map(|node| node.id).collect::<Vec<_>>());
        assert_eq!((ids(3).ok(), ids(11).ok()), (Some(vec![3]), Some(vec![])));
        assert!(ids(2).expect_err("too few").to_string().starts_with("only 2 storage nodes would remain"));
        assert!(matches!(ids(0), Err(CallError::EndpointLeaving(0))));
    }
}
