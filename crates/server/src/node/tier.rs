//! Opens this node's tier.

use super::error::StartError;
use crate::config::NodeConfig;
use anabranch_cluster::ViewWatch;
use anabranch_memory::MemoryBudget;
use anabranch_runtime::Env;
use anabranch_storage::{Storage, Tier, TierObjects};
use anabranch_types::{ClusterId, NodeId};
use std::sync::Arc;
use std::time::Duration;

/// How long a start waits for a store that does not respond.
const ANNOUNCE_WAIT: Duration = Duration::from_secs(3);

/// Sends no request.
pub(super) fn open(
    config: &NodeConfig,
    cluster: ClusterId,
    memory: &MemoryBudget,
    env: &Env,
) -> Result<Option<Arc<Tier>>, StartError> {
    let Some(tier) = &config.tier else { return Ok(None) };
    let location = &tier.options.location;
    let store = anabranch_s3::open_tier(location, &tier.store, tier.may_create)
        .map_err(|reason| StartError::Tier { location: location.clone(), reason })?;
    let objects = TierObjects::new(Arc::new(store), cluster);
    Ok(Some(Arc::new(Tier::new(tier.options.clone(), objects, memory.clone(), env.clone()))))
}

/// Waits briefly until the catalog has a changed default, so that it applies to the node's first streams. Those must
/// also get no uid that the tier has.
pub(super) async fn wait_for_default(config: &NodeConfig, node: NodeId, storage: &Storage, view: &ViewWatch) {
    let is_settled = |view: &anabranch_cluster::ClusterView| {
        let Some(own) = &config.tier else {
            return view.map.tier_without(node).is_none();
        };
        let default = view.map.tier().and_then(|tier| tier.local_retention);
        default == own.options.local_retention
    };
    view.wait_within(ANNOUNCE_WAIT, is_settled).await;
    if let Some(tier) = storage.own_tier() {
        let _ = tokio::time::timeout(ANNOUNCE_WAIT, tier.surveyed()).await;
    }
}
