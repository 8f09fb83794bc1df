//! Logs which objects have only expired or trimmed records, and deletes them after the grace period.
//!
//! Only a committed [`Removal`] deletes an object (D8), so a deposed leader can do no harm.

use super::damage::Stored;
use super::lookup::Lookup;
use super::objects::Fault;
use super::plan::removal::{Deletions, expiry};
use super::status::Activity;
use super::{Leader, RETRY_AFTER, ROUND, Tier, live_stream};
use crate::expiry::WaitTimes;
use anabranch_catalog::TierSettings;
use anabranch_shard::{ObjectName, ObjectStep, Removal, TierStep, is_older};
use anabranch_types::{Counter, Timestamp};
use futures::future::join_all;
use std::time::Duration;

/// A shard's expiry is logged at most so often in one grace period. Objects stay longer by up to this part of it.
const REMOVALS_PER_GRACE: u32 = 8;
const SHARDS_AT_ONCE: usize = 8;

pub(super) async fn run(leader: Leader<'_>) {
    let Leader { replica, tier, .. } = leader;
    loop {
        let failure = if leader.may_use_store() { round(leader).await.err() } else { None };
        let pause = if failure.is_some() { RETRY_AFTER } else { ROUND };
        tier.status
            .set(Activity::Removal(replica.id()), failure.map(|cause| format!("cannot remove objects: {cause}")));
        replica.env().tick(pause).await;
    }
}

/// The removals whose grace period has ended, as one. It waits for an adoption if it ends among borrowed objects, and
/// for the grace period of an adoption.
fn due_removal(tier: &Tier, Lookup { key, row, .. }: &Lookup, grace: Duration, now: Timestamp) -> Option<Removal> {
    let due =
        row.removals.iter().copied().take_while(|removal| removal.at.plus(grace) <= now).reduce(Removal::merge)?;
    let mut adoptions = row.runs().filter_map(|(run, _)| tier.owned_from(run.source?.0));
    if !tier.status.may_delete() || adoptions.any(|from| now < from) {
        return None;
    }
    let last =
        if due.kept_from > Counter::ZERO && due.below < row.next { due.below } else { due.below.saturating_sub(1) };
    tier.owns(tier.objects.name(*key, row, last).cluster, now).then_some(due)
}

/// `lookup` is for the shard's first visible record.
fn is_expiry_due(Lookup { row, target, .. }: &Lookup, grace: Duration, now: Timestamp) -> bool {
    let has_hidden = row.oldest.is_some_and(|last| !target.is_reached_by(last));
    let is_time = row.removals.last().is_none_or(|last| is_older(last.at, now, grace / REMOVALS_PER_GRACE));
    row.first < row.next && (target.from > row.erased || (has_hidden && is_time))
}

fn due(leader: Leader<'_>, grace: Duration, now: Timestamp) -> Vec<Lookup> {
    let view = leader.view.load();
    let shared = leader.replica.shared();
    let state = shared.state.read();
    let shards = state.shards().filter(|shard| {
        // The sweep deletes the folders of the others.
        let is_known =
            || live_stream(&view.map, shard.stream).is_some_and(|map| map.shard(shard.epoch.shard).is_some());
        shard.tier.is_some() && is_known()
    });
    let lookups =
        shards.filter_map(|shard| Lookup::of(&state, shard, state.target(shard, Counter::ZERO, Timestamp::EPOCH)));
    lookups.filter(|of| is_expiry_due(of, grace, now) || due_removal(leader.tier, of, grace, now).is_some()).collect()
}

async fn round(leader: Leader<'_>) -> Result<(), String> {
    let replica = leader.replica;
    let Some(grace) = leader.view.load().map.tier().map(TierSettings::grace) else { return Ok(()) };
    let due = due(leader, grace, replica.env().now());
    if due.is_empty() {
        return Ok(());
    }

    let Some(agreed) = replica.grace_times(grace).await else { return Ok(()) };
    let mut result = Ok(());
    for some in due.chunks(SHARDS_AT_ONCE) {
        let work = Vec::from_iter(some.iter().map(|lookup| next_step(leader, lookup, grace, agreed)));
        let mut steps = Vec::new();
        for (lookup, step) in some.iter().zip(join_all(work).await) {
            match step {
                Ok(step) => steps.extend(step.map(|step| TierStep::Shard(lookup.key.stream, lookup.key.shard, step))),
                Err(cause) => {
                    result = Err(cause);
                    steps.extend(expiry_despite_failure(leader, lookup, grace, agreed).await);
                }
            }
        }

        if replica.propose(steps).await.is_err() || !leader.may_use_store() {
            break;
        }
    }
    result
}

async fn next_step(
    leader: Leader<'_>,
    lookup: &Lookup,
    grace: Duration,
    agreed: WaitTimes,
) -> Result<Option<ObjectStep>, String> {
    let now = leader.replica.env().now();
    if let Some(removal) = due_removal(leader.tier, lookup, grace, agreed.passed) {
        remove(leader, lookup, removal, agreed.passed).await?;
        return Ok(Some(ObjectStep::Removed(removal)));
    }
    if is_expiry_due(lookup, grace, now) {
        expire(leader, lookup, agreed.start.max(now)).await.map(Some)
    } else {
        Ok(None)
    }
}

/// A removal that keeps failing, as in a store that rejects puts, must not keep later objects. Each is logged only once
/// the one before is due, because a full list would otherwise postpone its last one for ever.
async fn expiry_despite_failure(
    leader: Leader<'_>,
    lookup: &Lookup,
    grace: Duration,
    agreed: WaitTimes,
) -> Option<TierStep> {
    let now = leader.replica.env().now();
    let is_due = lookup.row.removals.last()?.at.plus(grace) <= agreed.passed && is_expiry_due(lookup, grace, now);
    let step = if is_due { expire(leader, lookup, agreed.start.max(now)).await.ok() } else { None };
    Some(TierStep::Shard(lookup.key.stream, lookup.key.shard, step?))
}

/// Finds the first object that may have a visible record. An unreadable one counts as such.
async fn expire(leader: Leader<'_>, lookup: &Lookup, at: Timestamp) -> Result<ObjectStep, String> {
    Ok(expiry(lookup, leader.tier.objects.first_visible(lookup).await?, at))
}

async fn remove(leader: Leader<'_>, lookup: &Lookup, removal: Removal, now: Timestamp) -> Result<(), String> {
    let tier = leader.tier;
    let own = tier.objects.cluster;
    let folders = leader.view.load().map.tier_folders(lookup.key.stream, None);
    let folders = Vec::from_iter(folders.iter().map(|folder| (folder.cluster.unwrap_or(own), folder.stream)));
    let plan = Deletions::plan(own, lookup, removal, &folders, |cluster| tier.owns(cluster, now));
    tier.objects.delete_planned(lookup, &plan).await?;

    let Some((name, kept_from)) = plan.erasure else { return Ok(()) };
    match erase(leader, name, kept_from).await {
        Ok(()) => Ok(()),
        Err(Fault::Unreachable(cause)) => Err(cause),
        Err(Fault::Unreadable { reason, .. }) => {
            tracing::error!(reason, "trimmed records stay in an unreadable object of the tier until it expires");
            Ok(())
        }
    }
}

/// Replaces an object by one without the records below `kept_from`.
async fn erase(leader: Leader<'_>, name: ObjectName, kept_from: Counter) -> Result<(), Fault> {
    let tier = leader.tier;
    let _slot = tier.uploads.acquire().await.expect("the semaphore is never closed");
    let header = match tier.objects.header(name).await? {
        Stored::Intact(header) => header,
        Stored::Unreadable(reason) => return Err(Fault::Unreadable { counters: Counter::ZERO..kept_from, reason }),
    };

    let bytes: usize = header.pages().map(|page| page.list_bytes()).sum();
    let charge = tier.memory.charge(bytes.min(tier.object_bytes as usize));
    let _charge = charge.map_err(|spent| spent.to_string())?;
    let Some(object) = tier.objects.without_records(&header, kept_from).await? else { return Ok(()) };
    Ok(tier.objects.upload(&object).await.map_err(|error| error.to_string())?)
}
