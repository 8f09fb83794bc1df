//! Gives an upgrade the node's settings and files.

use super::error::StartError;
use super::join;
use super::roles::Roles;
use crate::config::{NodeConfig, SettingFiles};
use crate::data_dir::{DataDir, Identity};
use crate::listeners::Bound;
use anabranch_catalog::{PEER_ENCRYPTION_LEVEL, UpdateNode};
use anabranch_cluster::ViewWatch;
use anabranch_operations::{ImplicitOperators, Upgrade, UpgradeSettings, Wait};
use anabranch_runtime::{Env, OnFailure, blocking};
use std::sync::Arc;

/// Call it before the directory is marked as bootstrapped, which is how it recognizes a new node.
pub(super) async fn open_wait(config: &NodeConfig, directory: &DataDir) -> Wait {
    let (file, saved) = directory.wait_file(config.feature_level);
    Wait::open(config.upgrade_wait, file, saved, !directory.is_bootstrapped()).await
}

pub(super) fn prepare(
    config: &NodeConfig,
    bound: Bound,
    wait: Wait,
    roles: &Roles,
    implicit_operators: ImplicitOperators,
) -> Result<Arc<Upgrade>, StartError> {
    let Roles { identity: Identity { node, incarnation, .. }, view, metadata, net, env, .. } = roles.clone();
    let addresses = join::addresses(config, bound)?;
    let files = SettingFiles::of(config);
    let settings = UpgradeSettings {
        update: UpdateNode { node, incarnation, addresses, feature_level: config.feature_level },
        wait,
        rollback_warnings: Arc::new(move || files.rollback_warnings()),
        encrypts: config.secret.is_some() && config.encrypts_peers,
        implicit_operators,
    };
    Ok(Arc::new(Upgrade::new(settings, view, metadata, net.links, env)))
}

/// Marks `directory` once the cluster rejects plaintext. An older build could not reach that cluster to be told that it
/// is too old, and would blame the network.
pub(super) fn exclude_older_builds(directory: &DataDir, view: ViewWatch, env: &Env) {
    let identity = *directory.identity();
    let path = directory.path().to_owned();
    env.tasks.spawn_until_stopped("directory_format", OnFailure::ShutDown, async move {
        view.wait(|view| view.feature_level >= PEER_ENCRYPTION_LEVEL).await;
        if let Ok(Err(error)) = blocking(move || identity.exclude_older_builds(&path)).await {
            tracing::warn!(%error, "cannot update the directory's format; the next start will retry");
        }
    });
}
