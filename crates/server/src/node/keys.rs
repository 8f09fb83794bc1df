//! Opens the node's master key file, and creates it if no stream depends on missing keys.

use crate::config::{KEY_FILE_DEFAULT, KeyFileChoice, NodeConfig};
use crate::data_dir::DataDir;
use anabranch_cluster::ClusterView;
use anabranch_kms::{KeyFile, Kms, NoKeys};
use anabranch_runtime::Env;
use anabranch_types::KmsKeyId;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the gateway's KMS. Missing keys are logged but do not fail the start, because the node can still serve
/// unencrypted streams.
pub(super) fn open(config: &NodeConfig, directory: &DataDir, view: &ClusterView, env: &Env) -> Arc<dyn Kms> {
    let (path, may_create) = match &config.key_file {
        KeyFileChoice::None => {
            warn_of_missing_keys(&needed(view, env), "no key file is configured");
            return Arc::new(NoKeys);
        }
        KeyFileChoice::Given(path) => (path.clone(), false),
        // In a multi-node cluster, a newly generated file would differ from the other nodes' files.
        KeyFileChoice::CreateIfMissing(None) => {
            (directory.path().join(KEY_FILE_DEFAULT), view.map.nodes().count() <= 1)
        }
        KeyFileChoice::CreateIfMissing(Some(path)) => (path.clone(), true),
    };
    let file = KeyFile::new(path, Arc::clone(&env.random));
    let needed = needed(view, env);
    let has_data_keys = view.map.streams().any(|stream| stream.data_keys().next().is_some());
    if may_create && !has_data_keys && !file.path().exists() {
        match file.create_if_missing() {
            Ok(()) => tracing::info!(path = %file.path().display(), "created the key file; back it up"),
            Err(error) => tracing::warn!(%error, "cannot create the key file"),
        }
    }
    match file.read() {
        Ok(keys) => {
            let missing: BTreeSet<_> = needed.into_iter().filter(|id| !keys.has(id)).collect();
            warn_of_missing_keys(&missing, "the key file does not contain these keys");
        }
        Err(error) if needed.is_empty() => tracing::info!(%error, "encryption is unavailable on this node"),
        Err(error) => warn_of_missing_keys(&needed, &error.to_string()),
    }
    Arc::new(file)
}

/// Returns the master keys that unexpired records and new puts need.
fn needed(view: &ClusterView, env: &Env) -> BTreeSet<KmsKeyId> {
    let now = env.clock.wall();
    let keys = view.map.streams().flat_map(|map| map.data_keys_used_since(now.minus(map.stream.retention)));
    keys.map(|key| key.wrapped.master.clone()).collect()
}

fn warn_of_missing_keys(missing: &BTreeSet<KmsKeyId>, reason: &str) {
    if !missing.is_empty() {
        let keys: Vec<_> = missing.iter().map(KmsKeyId::as_str).collect();
        tracing::warn!(
            keys = keys.join(" "),
            reason,
            "encrypted streams cannot be read or written through this node: copy the key file from another node"
        );
    }
}
