//! Checks that the cluster can take a backup, and that the backup is whole, before a restore changes anything.

use super::target::Target;
use super::{RestoreOptions, with_remedy};
use crate::call::Call;
use crate::error::{BackupError, failed, unreadable};
use crate::job::Job;
use crate::manifest::{Manifest, State, stream_of};
use crate::node::Node;
use anabranch_catalog::Image;
use anabranch_cluster::pack;
use anabranch_coordination::{Snapshot, SnapshotRow};
use anabranch_types::{StreamMode, StreamUid};
use std::collections::{BTreeMap, BTreeSet};

impl Job<'_> {
    /// Checks that the cluster has nothing in the backup's way. Returns the names of the unused streams that it
    /// replaces.
    pub(super) async fn check_target(
        &self,
        node: &dyn Node,
        target: &Target,
        id: &str,
        manifest: &Manifest,
        state: &State,
        options: &RestoreOptions,
    ) -> Result<Vec<String>, BackupError> {
        // The first run has checked, and the cluster now has that run's streams.
        if target.pending().is_some() {
            return Ok(Vec::new());
        }
        if options.streams.is_empty() {
            return self.check_empty(node, target, manifest, state).await;
        }

        if let (Some(copy), Some(original)) = (&options.new_name, options.streams.first()) {
            node.run(Call::CheckCopy { original: original.clone(), copy: copy.to_string() }, &[]).await?;
        }

        let names = options.names();
        match check_streams(node, state, &names).await {
            Ok(()) => Ok(Vec::new()),
            Err(error) if target.has_restored(id, &names) => {
                failed(format!("backup {id} is already restored: {error}"))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the names of the unused streams that the backup replaces.
    async fn check_empty(
        &self,
        node: &dyn Node,
        target: &Target,
        manifest: &Manifest,
        state: &State,
    ) -> Result<Vec<String>, BackupError> {
        let id = &manifest.id;
        let coordination = node.coordination(self.env).await?;
        let streams = target.cluster.streams.len();
        let tables = coordination.tables;
        if streams == 0 && tables == 0 {
            return Ok(Vec::new());
        }
        let remedy = if target.has_restored(id, &BTreeSet::new()) {
            format!("backup {id} is already restored")
        } else if tables == 0 && manifest.cluster != target.cluster.id {
            return remove_empty_streams(node, target, state, &coordination, true).await;
        } else {
            "restore into a new cluster, or choose streams with --stream".to_owned()
        };
        failed(format!("the cluster is not empty (streams: {streams}, tables: {tables}): {remedy}"))
    }

    /// Fails if the backup is known to lack records, or has lost an object.
    pub(super) async fn check_complete(&self, id: &str, manifest: &Manifest) -> Result<(), BackupError> {
        if manifest.has_gaps() {
            let remedy = "pass --allow-gaps to restore all other records, or choose another backup with --id";
            return failed(format!("backup {id} has gaps, which `anabranch backup ls` lists: {remedy}"));
        }
        self.repository.check_objects(manifest).await.map_err(with_remedy)
    }

    /// Returns the master keys that the restored records and new puts need, and the streams that the node cannot decrypt.
    pub(super) async fn check_keys(
        &self,
        node: &dyn Node,
        manifest: &Manifest,
        state: &State,
    ) -> Result<(BTreeSet<String>, BTreeMap<String, String>), BackupError> {
        let mut master_keys = BTreeSet::new();
        let mut undecryptable = BTreeMap::new();
        for (uid, image) in &state.streams {
            let stream = stream_of(*uid, image)?;
            let positions = manifest.streams.get(uid).into_iter().flat_map(|records| records.shards.values());
            let oldest = positions.map(|position| position.visible_from).min().unwrap_or(manifest.created);
            let keys = Vec::from_iter(stream.data_keys_used_since(oldest));
            if keys.is_empty() {
                continue;
            }

            master_keys.extend(keys.iter().map(|key| key.wrapped.master.as_str().to_owned()));
            let mut image = Image::decode(image).map_err(unreadable)?;
            image.retain_keys(|id| keys.iter().any(|key| key.id == id));
            let name = stream.stream.name.to_string();
            let (reason, _) = node.query::<Option<String>>(Call::CheckKeys, &image.encode()).await?;
            undecryptable.extend(reason.map(|reason| (name, reason)));
        }
        Ok((master_keys, undecryptable))
    }
}

/// As [`Call::RemoveEmptyStreams`], for the streams that the cluster had when the command began.
pub(super) async fn remove_empty_streams(
    node: &dyn Node,
    target: &Target,
    state: &State,
    coordination: &Snapshot,
    is_check: bool,
) -> Result<Vec<String>, BackupError> {
    let names = state.streams.iter().map(|(uid, image)| Ok(stream_of(*uid, image)?.stream.name.to_string()));
    let names = names.collect::<Result<Vec<_>, BackupError>>()?;
    let uids = &target.cluster.streams;
    let consumed = coordination.rows.iter().filter_map(|(key, value)| match SnapshotRow::decode(key, value) {
        Some(SnapshotRow::Group(group)) => Some(group.stream),
        _ => None,
    });
    let payload = pack(&(uids, names, consumed.collect::<BTreeSet<StreamUid>>()), &[]);

    let reason = match node.query::<Vec<String>>(Call::RemoveEmptyStreams { is_check }, &payload).await {
        Err(error) if !is_check => {
            let remedy = "One may reject all puts until you delete it, or a repeated restore replaces it";
            return failed(format!("cannot replace the empty streams: {error}. {remedy}"));
        }
        Err(error) => error.to_string(),
        Ok((replaced, _)) => return Ok(replaced),
    };
    let remedy = "Restore into a new cluster, delete the streams that you do not need, or choose streams with --stream";
    failed(format!("the cluster is not empty (streams: {}, tables: 0): {reason}. {remedy}", uids.len()))
}

/// Checks that the names are free, and that the streams fit the account's quotas.
async fn check_streams(node: &dyn Node, state: &State, names: &BTreeSet<String>) -> Result<(), BackupError> {
    let mut shards = 0_u32;
    let mut on_demand = 0;
    for (uid, image) in &state.streams {
        let stream = stream_of(*uid, image)?;
        shards = shards.saturating_add(stream.open_count());
        on_demand += u32::from(stream.mode() == StreamMode::OnDemand);
    }
    node.run(Call::CheckStreams { names: names.clone(), shards, on_demand }, &[]).await
}
