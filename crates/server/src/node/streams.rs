//! The streams that a node looks for before it serves: any of its account, and those that the command line asks for,
//! which it creates where they do not exist.

use super::error::StartError;
use crate::config::NodeConfig;
use crate::health::Health;
use anabranch_catalog::ShardMap;
use anabranch_cluster::{CreateStreamReply, MetadataNode, NodeError, ViewWatch};
use anabranch_runtime::Env;
use anabranch_types::{AccountId, RequestId};
use std::time::Duration;

/// How long the catalog is left alone between two tries, each of which looks for its leader.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Waits while all streams are of another account: a node would serve none of them, and readers would take them for
/// deleted. It does not end, and its groups keep its vote.
pub(super) async fn wait_for_own_account(own: AccountId, view: &ViewWatch, health: &Health) {
    let Some(theirs) = other_account(own, &view.load().map) else { return };
    let reason = format!("this node is configured for {own}, and the cluster's streams are of {theirs}: set `account`");
    tracing::error!(reason, "no client is served");
    health.unready("account", reason);
    view.wait(|view| other_account(own, &view.map).is_none()).await;
    health.ready("account");
}

/// Whose the streams are when none is of `own`.
fn other_account(own: AccountId, map: &ShardMap) -> Option<AccountId> {
    let mut accounts = map.streams().map(|stream| stream.stream.account);
    let first = accounts.next().filter(|first| *first != own)?;
    accounts.all(|account| account != own).then_some(first)
}

pub(super) async fn create_configured(
    config: &NodeConfig,
    metadata: &dyn MetadataNode,
    env: &Env,
) -> Result<(), StartError> {
    for spec in &config.streams {
        let failed = |reason: String| StartError::Stream { name: spec.name.to_string(), reason };
        let request = RequestId(env.random.u128());
        let reply = loop {
            match metadata.create_stream(request, config.account, spec.name.clone(), spec.shards).await {
                // The catalog has no majority, or has lost its leader: as long as nodes are missing.
                Err(error @ (NodeError::NotLeader { .. } | NodeError::Unknown { .. })) => {
                    tracing::info!(stream = %spec.name, %error, "the catalog is asked again to create a stream");
                    env.sleep(RETRY_INTERVAL).await;
                }
                answered => break answered,
            }
        };
        match reply.map_err(|error| failed(error.to_string()))? {
            CreateStreamReply::Created => {}
            CreateStreamReply::Exists => tracing::info!(stream = %spec.name, "stream exists, left as it is"),
            CreateStreamReply::ShardLimit { current, limit } => {
                return Err(failed(format!("the account has {current} of {limit} shards")));
            }
        }
    }
    Ok(())
}
