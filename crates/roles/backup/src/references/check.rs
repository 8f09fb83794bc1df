//! Checks which of the referenced objects still exist, and gives them to the shards of a restore.

use super::Reference;
use crate::call::{Call, UNKNOWN_CALL};
use crate::error::{BackupError, failed, survivable, unreadable};
use crate::job::Job;
use crate::manifest::{Manifest, MissingRange, Records, State, Unread, stream_of};
use crate::node::{Node, SHARDS_AT_ONCE};
use crate::restore::RestoreOptions;
use crate::verify::Verified;
use anabranch_catalog::StreamMap;
use anabranch_cluster::pack;
use anabranch_s3::{S3Options, open_tier};
use anabranch_shard::{Target, TierRow, counter_after};
use anabranch_storage::TierObjects;
use anabranch_types::{ClusterId, ShardId, StreamUid};
use futures::future::try_join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// What is left of the references of a backup.
#[derive(Default)]
pub(crate) struct Surviving {
    /// By the stream's uid in the backup. Empty if the cluster has no tier.
    rows: BTreeMap<(StreamUid, ShardId), TierRow>,
    /// The records that are gone, although they would not have expired.
    pub missing: Vec<MissingRange>,
}

/// `None` if the cluster has no tier.
async fn check_in_cluster(node: &dyn Node, shard: ShardId, row: &TierRow) -> Result<Option<TierRow>, BackupError> {
    match node.query::<bool>(Call::CheckTier(shard), &row.encode()).await {
        Ok((has_tier, row)) => has_tier.then(|| TierRow::decode(&row)).transpose().map_err(unreadable),
        Err(error) if error.to_string().contains(UNKNOWN_CALL) => Ok(None),
        Err(error) => Err(error),
    }
}

impl Job<'_> {
    async fn surviving(
        &self,
        (manifest, state): (&Manifest, &State),
        retention_min: Duration,
        check: impl AsyncFn(ShardId, &TierRow) -> Result<Option<TierRow>, BackupError>,
    ) -> Result<Surviving, BackupError> {
        let mut surviving = Surviving::default();
        let mut has_tier = true;
        for (uid, records) in manifest.streams.iter().filter(|(_, records)| !records.tier.is_empty()) {
            let stream =
                stream_of(*uid, state.streams.get(uid).ok_or_else(|| unreadable("the state lacks a stream"))?)?;
            let horizon = self.env.clock.wall().minus(stream.stream.retention.max(retention_min));
            let mut gaps = Vec::new();
            for some in Vec::from_iter(&records.tier).chunks(SHARDS_AT_ONCE) {
                self.progress(|| format!("looking for the objects of {} in the tier", stream.stream.name));
                let checks = some.iter().filter(|_| has_tier).map(|(shard, of)| check(**shard, &of.row));
                let mut rows = try_join_all(checks).await?.into_iter();
                for (shard, Reference { row: before, .. }) in some {
                    let row = rows.next().flatten();
                    has_tier &= row.is_some();
                    let at = records.shards.get(shard).map_or(horizon, |known| known.visible_from.max(horizon));
                    let from = counter_after(before.hidden).max(stream.stream.kept_from(**shard));
                    let gone = row.as_ref().map_or(before.uploaded, |row| row.hidden);
                    if let Some(last) = gone.filter(|last| Target { from, at }.is_reached_by(*last)) {
                        Unread::note(&mut gaps, &stream, **shard, from..last.counter.next());
                    }
                    surviving.rows.extend(row.map(|row| ((*uid, **shard), row)));
                }
            }
            surviving.missing.extend(gaps.iter().map(Unread::describe));
        }
        Ok(surviving)
    }

    /// Changes nothing. Fails if records are gone, unless gaps are allowed.
    pub(crate) async fn check_references(
        &self,
        node: &dyn Node,
        backup: (&Manifest, &State),
        options: &RestoreOptions,
    ) -> Result<Surviving, BackupError> {
        let check = async |shard: ShardId, row: &TierRow| check_in_cluster(node, shard, row).await;
        let surviving = self.surviving(backup, options.retention_min, check).await?;
        let Some(MissingRange { stream, shard_id, from, until }) =
            surviving.missing.first().filter(|_| !options.allow_gaps)
        else {
            return Ok(surviving);
        };
        let cause = if surviving.rows.is_empty() {
            "this cluster has none, or has not reached it".to_owned()
        } else {
            format!("this cluster's tier lacks the records of {shard_id} of {stream} between {from} and {until}")
        };
        failed(format!(
            "backup {} refers to the tier of cluster {}, but {cause}: configure the same location on every storage \
             node, choose another backup with --id, or pass --allow-gaps to restore all other records",
            backup.0.id,
            ClusterId(backup.0.cluster)
        ))
    }

    /// Gives the new streams their objects, before any of their other records. Returns the records that are gone.
    pub(crate) async fn import_references(
        &self,
        node: &dyn Node,
        (manifest, state): (&Manifest, &State),
        uids: &BTreeMap<StreamUid, StreamUid>,
        options: &RestoreOptions,
    ) -> Result<Vec<MissingRange>, BackupError> {
        let referring = || manifest.streams.iter().filter(|(_, records)| !records.tier.is_empty());
        let Some((shard, first)) = referring().find_map(|(_, records)| records.tier.first_key_value()) else {
            return Ok(Vec::new());
        };
        // This cancels the deletion of a deleted stream's objects, so it precedes the check that counts.
        if check_in_cluster(node, *shard, &first.row).await?.is_some() {
            for (source, records) in referring() {
                node.run(Call::BorrowTier(uids[source], sources_of(records)), &[]).await?;
            }
        }
        let Surviving { rows, missing } = self.check_references(node, (manifest, state), options).await?;
        for (source, records) in referring() {
            let stream = stream_of(*source, &state.streams[source])?;
            for (shard, position) in &records.shards {
                let Some(row) = rows.get(&(*source, *shard)) else { continue };
                self.progress(|| format!("giving {shard} of {} its objects", stream.stream.name));
                let cut = stream.stream.cuts.get(shard).map(|cut| (cut.counter, cut.arrival));
                node.run(Call::ImportTier(uids[source], *shard), &pack(&(position.visible_from, cut), &row.encode()))
                    .await?;
            }
            self.warn_of_expiry(&stream, records, options.retention_min);
        }
        Ok(missing)
    }

    fn warn_of_expiry(&self, stream: &StreamMap, records: &Records, retention_min: Duration) {
        let horizon = self.env.clock.wall().minus(stream.stream.retention.max(retention_min));
        let is_expiring = |(shard, reference): (&ShardId, &Reference)| {
            let visible_from = records.shards.get(shard).map_or(horizon, |known| known.visible_from);
            reference.row.earliest_arrival(stream.stream.kept_from(*shard)).max(visible_from) < horizon
        };
        if records.tier.iter().any(is_expiring) {
            self.warn(format!(
                "the records of {} in the tier that arrived before {} expire now: to keep them, delete the stream and \
                 restore it with --stream and --min-retention",
                stream.stream.name,
                horizon.to_rfc3339()
            ));
        }
    }

    /// Adds the records that have left the tier at `location` to the gaps of the intact backups. It reads only headers.
    ///
    /// # Errors
    /// [`BackupError`] if a store fails.
    pub async fn verify_references(
        &self,
        verified: &mut Verified,
        location: Option<(&str, &S3Options)>,
    ) -> Result<(), BackupError> {
        let unusable = |cause: String| BackupError::Failed(format!("cannot read the tier: {cause}"));
        let store = location.map(|(text, s3)| open_tier(text, s3, false)).transpose().map_err(unusable)?;
        // Every referenced row names its own clusters.
        let objects = store.map(|store| TierObjects::new(Arc::new(store), ClusterId(0)));
        if objects.is_some() && !verified.referring.is_empty() {
            self.warn(
                "only a few headers in the tier are read: `anabranch tier verify` finds lost and corrupt objects",
            );
        }
        for id in &verified.referring {
            let Some(objects) = &objects else {
                self.warn("backups refer to the tier, which was not checked: pass --tier LOCATION");
                break;
            };
            let read = async {
                let manifest = self.repository.manifest(id).await?;
                self.repository.state(&manifest).await.map(|state| (manifest, state))
            };
            let Ok((manifest, state)) = survivable(read.await)? else { continue };
            let check = async |shard: ShardId, row: &TierRow| {
                objects.surviving(shard, row.clone()).await.map(Some).map_err(unusable)
            };
            let Surviving { missing, .. } = self.surviving((&manifest, &state), Duration::ZERO, check).await?;
            if !missing.is_empty() {
                verified.missing.entry(id.clone()).or_default().extend(missing);
                verified.intact.retain(|intact| intact != id);
            }
        }
        Ok(())
    }
}

fn sources_of(records: &Records) -> BTreeSet<(u128, StreamUid)> {
    let runs = records.tier.values().flat_map(|reference| reference.row.runs());
    runs.filter_map(|(run, _)| run.source).map(|(cluster, stream)| (cluster.0, stream)).collect()
}
