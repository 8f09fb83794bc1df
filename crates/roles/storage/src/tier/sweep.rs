//! Deletes the objects of deleted streams and expired shards, once their grace period has ended.
//!
//! It deletes only below the cluster's own id or an adopted one, and only the folders that a committed entry of the catalog names (D8).

use super::status::Activity;
use super::{RETRY_AFTER, ROUND, Tier};
use crate::hosted_group::HostedGroup;
use crate::hosting::Hosting;
use anabranch_catalog::{ShardMap, SweepTier, TierFolder};
use anabranch_cluster::propose;
use anabranch_shard::tier_folder;
use anabranch_types::Timestamp;
use std::sync::Arc;

const FOLDERS_PER_ROUND_MAX: usize = 64;

pub(super) async fn run(hosting: &Hosting, tier: &Tier) {
    loop {
        let failure = sweep(hosting, tier).await.err();
        let pause = if failure.is_some() { RETRY_AFTER } else { ROUND };
        tier.status.set(Activity::Sweep, failure.map(|cause| format!("cannot delete objects: {cause}")));
        tier.env.sleep(pause).await;
    }
}

/// The catalog's leader may have no tier, so the leader of one data group does this. Two at once do no harm.
fn responsible(hosting: &Hosting, map: &ShardMap) -> Option<Arc<HostedGroup>> {
    let first = map.data_groups().find(|group| map.is_available(group.id));
    first.and_then(|group| hosting.storage.hosted(group.id)).filter(|replica| replica.is_leader())
}

fn due(tier: &Tier, map: &ShardMap, now: Timestamp) -> Vec<TierFolder> {
    let Some(settings) = map.tier() else { return Vec::new() };
    let due = map.tier_garbage().iter().filter(|(folder, since)| {
        since.is_some_and(|since| since.plus(settings.grace()) <= now)
            && folder.cluster.is_none_or(|id| tier.owns(id, now))
    });
    due.map(|(folder, _)| *folder).take(FOLDERS_PER_ROUND_MAX).collect()
}

async fn sweep(hosting: &Hosting, tier: &Tier) -> Result<(), String> {
    let view = hosting.view.load();
    let map = &view.map;
    let Some(replica) = responsible(hosting, map).filter(|_| tier.status.may_delete()) else { return Ok(()) };
    let has_undated = map.tier_garbage().values().any(Option::is_none);
    if !has_undated && due(tier, map, tier.env.now()).is_empty() {
        return Ok(());
    }
    let Some(settings) = map.tier() else { return Ok(()) };
    let Some(agreed) = replica.for_tier().grace_times(settings.grace()).await else { return Ok(()) };

    let mut emptied = Vec::new();
    let mut result = Ok(());
    for garbage in due(tier, map, agreed.passed) {
        // A restore may have taken it back meanwhile.
        if !hosting.view.load().map.tier_garbage().contains_key(&garbage) {
            continue;
        }
        let folder = tier_folder(garbage.cluster.unwrap_or(tier.objects.cluster), garbage.stream, garbage.shard);
        match tier.objects.empty_folder(&folder).await {
            Ok(()) => {
                tracing::info!(folder, "deleted the objects of a deleted stream or an expired shard");
                emptied.push(garbage);
            }
            Err(cause) => result = Err(cause.into()),
        }
    }

    if has_undated || !emptied.is_empty() {
        let command = SweepTier { now: agreed.start.max(tier.env.now()), emptied };
        if let Err(error) = propose(&*hosting.metadata, &command).await {
            tracing::debug!(%error, "failed to record a sweep of the tier; will retry");
        }
    }
    result
}
