//! Startup steps for streams: checks that the configured account matches them, and creates those from `--stream`.

use super::error::StartError;
use crate::config::NodeConfig;
use anabranch_catalog::ShardMap;
use anabranch_cluster::{Cause, CreateStreamReply, MetadataNode, NodeError, ViewWatch};
use anabranch_operations::Health;
use anabranch_runtime::Env;
use anabranch_types::{AccountId, RequestId};
use std::time::Duration;

/// The pause between attempts. Each attempt looks for the catalog's leader.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Waits while all streams belong to another account. The node would serve none of them, so readers would conclude that
/// they were deleted. It waits instead of exiting, so that its groups keep its vote.
pub(super) async fn wait_for_own_account(own: AccountId, view: &ViewWatch, health: &Health) {
    let Some(theirs) = other_account(own, &view.load().map) else { return };
    let reason = format!(
        "this node is configured for account {own}, but the cluster's streams belong to {theirs}: set `account`"
    );
    health.unready("account", reason.clone());
    tracing::error!(reason, "not serving clients");
    view.wait(|view| other_account(own, &view.map).is_none()).await;
    health.ready("account");
}

/// Returns the streams' account if no stream belongs to `own`.
fn other_account(own: AccountId, map: &ShardMap) -> Option<AccountId> {
    let mut accounts = map.streams().map(|stream| stream.stream.account);
    let first = accounts.next().filter(|first| *first != own)?;
    accounts.all(|account| account != own).then_some(first)
}

/// Whether the call failed because the catalog or the data groups need more running nodes.
fn lacks_majority(error: &NodeError) -> bool {
    matches!(
        error,
        NodeError::NotLeader { .. }
            | NodeError::Unknown { .. }
            | NodeError::Unavailable(Cause::NoGroup | Cause::Forming)
    )
}

pub(super) async fn create_configured(
    config: &NodeConfig,
    metadata: &dyn MetadataNode,
    view: &ViewWatch,
    env: &Env,
) -> Result<(), StartError> {
    for spec in &config.streams {
        let failed = |reason: String| StartError::Stream { name: spec.name.to_string(), reason };
        let request = RequestId(env.random.u128());
        let is_known = || view.load().map.stream_named(config.account, &spec.name).is_some();
        let reply = loop {
            match metadata.create_stream(request, config.account, spec.name.clone(), spec.shards).await {
                // The survivor of a lost majority must start, so that it can be recovered.
                Err(error) if lacks_majority(&error) && is_known() => break Ok(CreateStreamReply::Exists),
                Err(error) if lacks_majority(&error) => {
                    tracing::info!(stream = %spec.name, %error, "cannot create the stream yet; retrying");
                    env.sleep(RETRY_INTERVAL).await;
                }
                result => break result,
            }
        };
        match reply.map_err(|error| failed(error.to_string()))? {
            CreateStreamReply::Created => {}
            CreateStreamReply::Exists => tracing::info!(stream = %spec.name, "the stream already exists"),
            CreateStreamReply::ShardLimit { current, limit } => {
                return Err(failed(format!("the account has {current} of {limit} shards")));
            }
        }
    }
    Ok(())
}
