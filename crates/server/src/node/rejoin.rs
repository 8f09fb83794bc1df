//! Lets a node that the cluster has removed, or a gateway that was restored from an old copy, start again as a new node.

use super::error::StartError;
use super::join::{addresses, configured_members};
use super::peers::PeerTransport;
use crate::config::NodeConfig;
use crate::data_dir::set_aside::{self, SetAside};
use crate::data_dir::{DataDir, Identity, Opened};
use crate::listeners::Bound;
use anabranch_cluster::{EpochError, Epochs, JoinRequest, NodeIdentity, RejectedField, join};
use anabranch_runtime::Env;
use futures::future::select_ok;
use std::sync::Arc;
use std::time::Duration;

/// How long the members may take to respond. They may be starting too.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Empties `directory` if the configuration allows that, and a member says that the cluster has removed this node. Node
/// IDs are never reused, so that statement is final. Data replicas are set aside: after a recovery of their group, they
/// can hold the only copy of a record.
///
/// A gateway that was found to be restored sets its files aside too. Other roles may hold a vote that the cluster
/// still needs, so an operator decides for them.
///
/// # Errors
/// [`StartError`] if the directory cannot be emptied.
pub(crate) async fn reset_if_removed(
    config: &NodeConfig,
    directory: DataDir,
    bound: Bound,
    transport: &PeerTransport,
    env: &Env,
) -> Result<Opened, StartError> {
    let members = configured_members(&config.cluster);
    let may_rejoin = config.rejoin_when_removed || config.roles.is_gateway_only();
    if !may_rejoin || members.is_empty() {
        return Ok(Opened::Member(directory));
    }
    if directory.is_partly_set_aside() {
        return Ok(Opened::Empty(directory.set_aside()?));
    }
    let holds_records = directory.holds_data_replicas()?;
    let Identity { cluster, node, incarnation, .. } = *directory.identity();
    let epochs = Epochs::open(Arc::clone(&env.fs), directory.path(), incarnation);
    if config.roles.is_gateway_only() && !holds_records && matches!(epochs, Err(EpochError::Restored { .. })) {
        tracing::info!(%node, "this gateway was restored from an old copy: setting its files aside and joining as a new node");
        return Ok(Opened::Empty(directory.set_aside()?));
    }
    let caller = NodeIdentity { cluster, node, incarnation };
    let addresses = addresses(config, bound)?;
    let request = JoinRequest { caller, addresses, feature_level: config.feature_level, roles: config.roles };
    let options = transport.options();
    let calls = members.iter().map(|member| Box::pin(join(member.as_str(), &request, options.clone(), env, TIMEOUT)));
    tokio::select! {
        _ = options.removed.wait() => {}
        _ = select_ok(calls) => {}
    }
    if options.removed.get().is_none_or(|rejection| rejection.field != RejectedField::Removed) {
        return Ok(Opened::Member(directory));
    }
    tracing::info!(%node, "the cluster has removed this node: joining as a new one");
    Ok(Opened::Empty(if holds_records { directory.set_aside()? } else { directory.reset()? }))
}

/// Names the replicas of earlier identities, which nothing deletes.
pub(super) fn warn_of_old_replicas(directory: &DataDir) {
    for (path, kind) in set_aside::list(directory.path()).unwrap_or_default() {
        if kind == SetAside::WithReplicas {
            let remedy = "delete them once `anabranch health` passes and you need nothing from them";
            tracing::warn!(path = %path.display(), "the records of a removed node take disk space: {remedy}");
        }
    }
}
