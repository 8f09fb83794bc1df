//! Compares a single node's catalog with the folders in the tier, once after its start. Every node also looks for
//! lost shards after a recovery of the catalog.
//!
//! A restored directory lacks the newer streams. A stream that reused one of their uids would delete their objects.

use super::status::Activity;
use super::{RETRY_AFTER, Tier};
use crate::hosting::Hosting;
use anabranch_catalog::{NoteTierFolders, TierFolder, Tiering};
use anabranch_cluster::{ViewWatch, propose};
use anabranch_s3::StoreError;
use anabranch_shard::tier_folder;
use anabranch_types::StreamUid;
use std::collections::BTreeSet;
use std::time::Duration;

const PAUSE: Duration = Duration::from_millis(20);

pub(super) async fn run(hosting: &Hosting, tier: &Tier) {
    let view = hosting.view.load();
    let mut is_due = view.map.tier().is_some() && view.map.nodes().count() == 1;
    drop(view);
    while is_due {
        while !tier.status.is_confirmed() {
            tier.env.sleep(PAUSE).await;
        }
        let failure = survey(hosting, tier).await.err();
        is_due = failure.is_some();
        tier.status.set(Activity::Survey, failure.map(|cause| format!("cannot look for newer streams: {cause}")));
        if is_due {
            let _ = tier.surveyed.set(());
            tier.env.sleep(RETRY_AFTER).await;
        }
    }
    let _ = tier.surveyed.set(());

    let mut reported = None;
    loop {
        reported = {
            let view = hosting.view.wait(|view| view.map.catalog_recovery() != reported.as_ref()).await;
            view.map.catalog_recovery().cloned()
        };
        let streams = Vec::from_iter(hosting.view.load().map.streams().map(|own| (own.stream.uid, own.stream.tiering)));
        for (stream, tiering) in streams {
            while tiering != Tiering::Never
                && let Err(cause) = warn_of_lost_shards(hosting, tier, stream).await
            {
                tracing::debug!(cause, "cannot look for lost shards in the tier; will retry");
                tier.env.sleep(RETRY_AFTER).await;
            }
        }
    }
}

/// Names the folders of a reshard that the catalog has lost. The next reshard reuses their ids.
async fn warn_of_lost_shards(hosting: &Hosting, tier: &Tier, uid: StreamUid) -> Result<(), String> {
    let Some(stream) = hosting.view.load().map.stream(uid).map(|own| own.stream.name.clone()) else { return Ok(()) };
    for (shard, folder) in tier.lost_shards(&*hosting.metadata, &hosting.view, uid).await? {
        tracing::warn!(
            %stream, %shard, folder,
            "the tier has records of a shard that the recovery has lost; copy the folder before you reshard or delete \
             the stream"
        );
    }
    Ok(())
}

async fn survey(hosting: &Hosting, tier: &Tier) -> Result<(), String> {
    let streams = tier.unexpected_folders(&hosting.view).await?;
    if !streams.is_empty() {
        let proposed = propose(&*hosting.metadata, &NoteTierFolders { streams }).await;
        let recorded = proposed.map_err(|error| error.to_string())?.map_err(|rejection| rejection.to_string())?;
        hosting.view.wait(|view| view.map.version() >= recorded.version).await;
    }
    Ok(())
}

impl Tier {
    /// The streams that have objects, although the catalog expects none.
    ///
    /// # Errors
    /// The store's failure.
    pub async fn unexpected_folders(&self, view: &ViewWatch) -> Result<BTreeSet<StreamUid>, StoreError> {
        let cluster = self.objects.cluster;
        let names = self.objects.folders(&cluster.to_string()).await?;
        let map = view.load().map.clone();

        let mut streams = BTreeSet::new();
        for stream in names.iter().filter_map(|name| name.parse::<u32>().ok()).map(|uid| StreamUid(uid.into())) {
            let own = TierFolder { cluster: None, stream, shard: None };
            let known = map.stream(stream).or(map.hidden_stream(stream));
            let is_expected = known.is_some_and(|known| known.stream.tiering != Tiering::Never)
                || map.tier_garbage().contains_key(&own)
                || map.borrowed_folders().any(|folder| *folder == own);
            let folder = tier_folder(cluster, stream, None);
            // Some stores keep empty folders.
            if is_expected || self.objects.list(&folder).await?.is_empty() {
                continue;
            }

            if known.is_none() {
                tracing::warn!(
                    folder,
                    "the tier has a stream that the disks lack; restore it from a backup, or delete the folder"
                );
            }
            streams.insert(stream);
        }
        Ok(streams)
    }
}
