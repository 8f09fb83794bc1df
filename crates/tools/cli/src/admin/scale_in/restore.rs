//! Reverses an earlier scale-in for the pods that are wanted again.

use super::ScaleInArgs;
use crate::admin::client::{AdminClient, CallError};
use crate::admin::pods::ordinal;
use crate::admin::waiting::{Progress, wait_at_most};
use crate::output::note;
use anabranch_admin_api::{Empty, NODE_LIST, NODE_REJOIN, NODE_STATE, NodeList, SetNodeState};
use anabranch_runtime::Env;

/// A working cluster needs a few seconds.
const RESTORE_SECONDS_MAX: u64 = 60;

/// A failure is only a warning, because the cluster may need this very upgrade or rollback to work again.
pub(super) async fn restore(args: &ScaleInArgs, client: &AdminClient) {
    let seconds = args.timeout.unwrap_or(u64::MAX).min(RESTORE_SECONDS_MAX);
    if let Err(error) = wait_at_most(Some(seconds), &Env::system(), async || poll(args, client).await).await {
        note(&format!("WARNING: an earlier scale-in may continue: {error}"));
    }
}

async fn poll(args: &ScaleInArgs, client: &AdminClient) -> Result<Progress, CallError> {
    let NodeList { nodes, .. } = client.call(NODE_LIST, &Empty {}).await?;
    let mut pending = Vec::new();
    for node in nodes.iter().filter(|node| ordinal(&node.name, &args.prefix).is_some_and(|n| n < args.keep)) {
        if let Some(state) = node.state_before_scale_in {
            // If it is too late, a later poll finds that the node has left.
            pending.push(match client.call(NODE_STATE, &SetNodeState { node: node.id, state }).await {
                Ok(Empty {}) => format!("cancelled the decommission of {}", node.name),
                Err(error) => format!("{} is still leaving ({error})", node.name),
            });
        }
    }
    if !pending.is_empty() {
        return Ok(Progress::At(pending.join(", ")));
    }

    let pods = (0..args.keep).map(|n| format!("{}-{n}", args.prefix)).zip(&args.pods.pod_urls);
    let absent = pods.filter(|(name, _)| nodes.iter().all(|node| node.name != *name));
    let requests = absent.map(|(name, url)| async move {
        match async { client.of_node(url)?.call(NODE_REJOIN, &Empty {}).await }.await {
            Ok(Empty {}) => note(&format!("{name} is not a member: it restarts if a scale-in removed it")),
            // A pod that is not running joins when it starts.
            Err(error) => note(&format!("{name} is not a member: if it is running, delete the pod ({error})")),
        }
    });
    futures::future::join_all(requests).await;
    Ok(Progress::Finished)
}
