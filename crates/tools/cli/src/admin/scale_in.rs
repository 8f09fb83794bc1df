//! `anabranch node scale-in`: decommissions the nodes that a smaller StatefulSet will not have.
//!
//! As the Helm chart's hook, it first restores the nodes that are wanted again, and finally waits until pods may stop.

mod restore;
mod rollout;

use super::ClientArgs;
use super::client::{AdminClient, CallError};
use super::node::{drain_notes, warn_if_crowded};
use super::pods::{Pods, ordinal, resolve};
use super::waiting::{Progress, wait_at_most};
use crate::output::{counted, note};
use crate::values::any_seconds;
use anabranch_admin_api::{
    Empty, NODE_LIST, NODE_SCALE_IN, NODE_STATE, NodeEntry, NodeList, NodeState, ScaleInNode, SetNodeState,
};
use anabranch_catalog::{FEATURE_LEVEL, LEVEL_MIN, NodeRole, PlacementOptions};
use anabranch_runtime::Env;
use clap::Args;
use std::collections::BTreeSet;
use std::time::Duration;

/// How often a node may be listed as in service after its decommission began. An endpoint's catalog can lag.
const STALE_LISTS_MAX: u32 = 10;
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
    #[arg(long, value_name = "DURATION", value_parser = any_seconds)]
    timeout: Option<u64>,
    #[command(flatten)]
    pods: Pods,
    #[command(flatten)]
    client: ClientArgs,
}

impl ScaleInArgs {
    /// Whether a later run may cancel this one's decommissions.
    fn is_reversible(&self) -> bool {
        !self.pods.pod_urls.is_empty()
    }
}

/// The decommissions of one run.
#[derive(Default)]
struct Removal {
    removed: BTreeSet<u64>,
    /// The nodes whose decommission for a scale-in has begun.
    begun: BTreeSet<u64>,
    stale_lists: u32,
}

pub(super) async fn scale_in(args: &ScaleInArgs) -> anyhow::Result<()> {
    let stop = if args.is_reversible() { crate::stop_on_signal()? } else { Default::default() };
    let client = args.client.client();
    // The chart's hook has no CA file until the release has created its Secret.
    if client.is_err() {
        let keep = if args.is_reversible() && args.pods.pod_count.is_some() { args.keep } else { 0 };
        if args.pods.check_all_stay(&args.prefix, keep, resolve).await.is_ok() {
            let text = if keep == 0 { "no pod exists yet" } else { "no pod would be removed" };
            return args.client.print(&serde_json::json!({ "removed": [] }), text);
        }
    }
    let client = if args.is_reversible() { client?.with_one_name()? } else { client? };

    let mut removal = Removal::default();
    let steps = async {
        // Only at the start: once the cluster has named a node, nothing but that node's removal ends the wait.
        let skips = args.pods.pod_domain.is_some() && can_skip(args, &client).await;
        if !skips {
            if args.is_reversible() {
                restore::restore(args, &client).await;
            }
            wait_at_most(args.timeout, &Env::system(), async || removal.poll(args, &client).await).await?;
        }
        rollout::wait_until_safe(args, &client, skips).await
    };
    let result = stop.run_until_cancelled(Box::pin(steps)).await;
    result.ok_or_else(|| anyhow::anyhow!("stopped by a signal"))??;

    let text = match removal.removed.len() {
        1 => "1 node has left the cluster".to_owned(),
        count => format!("{count} nodes have left the cluster"),
    };
    args.client.print(&serde_json::json!({ "removed": removal.removed }), &text)
}

impl Removal {
    async fn poll(&mut self, args: &ScaleInArgs, client: &AdminClient) -> Result<Progress, CallError> {
        let read = |list: NodeList| Ok((select(&list.nodes, &args.prefix, args.keep)?, list));
        let (leaving, list) = client.call_and(NODE_LIST, &Empty {}, read).await?;
        if args.is_reversible() {
            check_floor(&list)?;
        }
        let known = self.removed.len();
        let mut cancelled = None;
        for node in &leaving {
            self.removed.insert(node.id);
            if node.state_before_scale_in.is_some() {
                self.begun.insert(node.id);
            } else if is_in_service(node) && args.is_reversible() && self.begun.contains(&node.id) {
                cancelled = Some(&node.name);
            } else if is_in_service(node) {
                if args.is_reversible() {
                    let Empty {} = client.call(NODE_SCALE_IN, &ScaleInNode { node: node.id }).await?;
                } else {
                    let request = SetNodeState { node: node.id, state: NodeState::Decommissioning };
                    let Empty {} = client.call(NODE_STATE, &request).await?;
                }
                self.begun.insert(node.id);
            }
        }
        self.stale_lists = cancelled.map_or(0, |_| self.stale_lists + 1);
        if let Some(name) = cancelled.filter(|_| self.stale_lists > STALE_LISTS_MAX) {
            return Err(CallError::Aborted(format!("the decommission of {name} was cancelled: it must keep running")));
        }
        let removed = Vec::from_iter(self.removed.iter().copied());
        if removed.len() > known {
            warn_if_crowded(client, &removed).await;
        }

        let replicas = |node: &NodeEntry| counted(node.replicas.unwrap_or(0).into(), "replica");
        let left = leaving.iter().map(|node| format!("{} has {} left", node.name, replicas(node)));
        let down = list.nodes.iter().filter(|node| node.down).map(|node| format!("{} is down", node.name));
        let text = left.chain(down).collect::<Vec<_>>().join(", ") + &drain_notes(&list.nodes, &removed);
        Ok(if leaving.is_empty() { Progress::Finished } else { Progress::At(text) })
    }
}

/// A pod of this build would exit beside the older ones, and the chart replaces one pod at a time.
fn check_floor(list: &NodeList) -> Result<(), CallError> {
    let older = list.nodes.iter().find(|node| !node.down && node.feature_level < Some(FEATURE_LEVEL));
    let Some(node) = older.filter(|_| list.cluster_feature_level < Some(LEVEL_MIN)) else { return Ok(()) };
    Err(CallError::Aborted(format!(
        "the cluster is below feature level {LEVEL_MIN}, and node {} runs an older build: first upgrade to the release \
         with that level, and run `anabranch upgrade finish`",
        node.id
    )))
}

fn is_in_service(node: &NodeEntry) -> bool {
    matches!(node.state, NodeState::Active | NodeState::Draining)
}

/// Whether the nodes to remove have all stopped, and their decommission would wait for another one that is down.
fn needs_repair_first(nodes: &[NodeEntry], prefix: &str, keep: u32) -> bool {
    let (leaving, staying): (Vec<_>, Vec<_>) = nodes.iter().partition(|node| ordinal(&node.name, prefix) >= Some(keep));
    let is_broken = staying.iter().any(|node| node.down && node.roles != [NodeRole::Gateway.name()]);
    is_broken && !leaving.is_empty() && leaving.iter().all(|node| node.down)
}

/// Whether the cluster cannot decommission nodes, and no pod would go.
async fn can_skip(args: &ScaleInArgs, client: &AdminClient) -> bool {
    let env = Env::system();
    for attempt in 1..=LIST_ATTEMPTS {
        match client.call::<NodeList>(NODE_LIST, &Empty {}).await {
            Ok(list) if check_floor(&list).is_err() => return false,
            Ok(list) if args.is_reversible() && needs_repair_first(&list.nodes, &args.prefix, args.keep) => {
                return args.pods.check_all_stay(&args.prefix, args.keep, resolve).await.is_ok();
            }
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
fn select(nodes: &[NodeEntry], prefix: &str, keep: u32) -> Result<Vec<NodeEntry>, CallError> {
    let (leaving, staying): (Vec<_>, Vec<_>) = nodes.iter().partition(|node| ordinal(&node.name, prefix) >= Some(keep));
    if let Some(node) = leaving.iter().find(|node| node.pid.is_some()) {
        return Err(CallError::EndpointLeaving(node.id));
    }
    let options = PlacementOptions::default();
    for (role, needed) in
        [(NodeRole::Storage, options.replication_factor), (NodeRole::Metadata, options.metadata_voters)]
    {
        let count = |nodes: &[&NodeEntry]| {
            let kept = nodes.iter().filter(|node| is_in_service(node));
            kept.filter(|node| node.roles.iter().any(|own| own == role.name())).count()
        };
        let after = count(&staying);
        let before = count(&staying) + count(&leaving);
        let needed = needed as usize;
        if after < needed && before >= needed {
            let remaining = counted(after as u64, &format!("{role} node"));
            return Err(CallError::Aborted(format!(
                "only {remaining} would remain, and groups need {needed}: nothing was changed. \
                 To give up replicas on purpose, use `anabranch node decommission`"
            )));
        }
    }
    Ok(leaving.into_iter().cloned().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_stopped_nodes_may_outlast_the_repair_of_another() {
        let check = |keep, down: &[u32]| {
            let node = |n| NodeEntry { name: format!("a-{n}"), down: down.contains(&n), ..NodeEntry::default() };
            needs_repair_first(&[0, 1, 2, 3, 4].map(node), "a", keep)
        };
        assert!(check(3, &[2, 3, 4]));
        assert!(!check(3, &[3, 4]) && !check(3, &[2, 3]) && !check(5, &[2]));
    }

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
