//! Repairs a corrupt replica in place, if its group has no intact one from which to replace it
//! (docs/internals/design/recovery.md#repair).
//!
//! Chunks are equal on all replicas. Each corrupt bucket is copied, and other voters fill the gaps. The copy replaces
//! the bucket only if it is complete.

mod extent_copy;

use self::extent_copy::ExtentCopy;
use super::reclaim::{STEP_BYTES, STEP_MIN, blocking, check_space};
use super::wait_flushed;
use crate::hosted_group::HostedGroup;
use crate::shared_state::SharedState;
use anabranch_catalog::ReplicaCondition;
use anabranch_cluster::{StorageNode, call_within};
use anabranch_shard::{BucketId, ChunkReader};
use anabranch_store::{Family, Rewrite, Store, StoreError};
use anabranch_types::{Monotonic, ShardId, StreamUid};
use bytes::Bytes;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// An attempt reads the whole replica, so the pause after a failure doubles up to this.
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// The bytes that one blocking call verifies, which bounds the delay of a shutdown.
const VERIFY_BYTES: usize = 128 << 20;

/// The other voters that run.
type Donors = Vec<Arc<dyn StorageNode>>;

#[derive(Debug, thiserror::Error)]
enum RepairError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("its metadata is corrupt, which needs a copy of another replica")]
    Metadata,
    #[error("the disk is too full or too slow for a flush")]
    Unflushed,
    #[error("a snapshot has replaced its store")]
    Replaced,
    #[error("bucket {0} has no extents against which to check a copy")]
    Unindexed(u32),
    #[error("the copy of bucket {0} is corrupt too; replace the disk")]
    CorruptCopy(u32),
    #[error("no responding replica has some records of {shard} in stream {stream}")]
    Incomplete { stream: StreamUid, shard: ShardId },
}

/// The attempts to repair one replica.
#[derive(Default)]
pub(super) struct Repairs {
    pause: Duration,
    not_before: Monotonic,
}

impl Repairs {
    /// Returns whether it has attempted a repair.
    pub async fn run_if_due(&mut self, host: &HostedGroup, shared: &Arc<SharedState>) -> bool {
        if host.monotonic() < self.not_before || !host.report().condition.is_corrupt() {
            return false;
        }
        let Some(donors) = corrupt_donors(host).await else { return false };
        match repair(host, shared, &donors).await {
            Ok(()) => {
                tracing::info!(group = %host.id(), "repaired the replica from other corrupt replicas");
                self.pause = Duration::ZERO;
            }
            Err(error) => {
                self.pause = (self.pause * 2).max(host.options().tick_every).min(PAUSE_MAX);
                tracing::warn!(group = %host.id(), %error, retry_in = ?self.pause, "cannot repair the replica");
            }
        }
        self.not_before = host.monotonic() + self.pause;
        true
    }
}

/// `None` if no other voter runs, or if one may be intact. The cluster then replaces this replica, which can also move
/// it off a failing disk.
async fn corrupt_donors(host: &HostedGroup) -> Option<Donors> {
    let status = host.group().status();
    let router = host.router()?;
    let mut donors = Donors::new();
    for voter in status.voters.iter().filter(|voter| **voter != status.replica) {
        let Some(node) = status.node_of(*voter).and_then(|node| router.node(node)) else { continue };
        let Some(Ok(reports)) = call_within(host.env(), REPORT_TIMEOUT, node.report()).await else { continue };
        match reports.iter().find(|report| report.replica == *voter).map(|report| report.condition) {
            Some(ReplicaCondition::Corrupt) => donors.push(node),
            Some(ReplicaCondition::Unverified | ReplicaCondition::Verified) => return None,
            Some(ReplicaCondition::Stopped) | None => {}
        }
    }
    (!donors.is_empty()).then_some(donors)
}

async fn repair(host: &HostedGroup, shared: &Arc<SharedState>, donors: &Donors) -> Result<(), RepairError> {
    let _permit = host.options().rewrites.acquire().await.expect("the semaphore is never closed");
    if !is_intact(shared, Family::Meta).await? {
        return Err(RepairError::Metadata);
    }
    flush(host, shared).await?;
    // A bucket that cannot be repaired must not block the others.
    let mut result = Ok(());
    for bucket in shared.store.buckets() {
        match repair_bucket(host, shared, donors, BucketId(bucket)).await {
            Ok(()) | Err(RepairError::Store(StoreError::UnknownBucket { .. })) => {}
            Err(error) => result = Err(error),
        }
    }
    result?;
    let shared = Arc::clone(shared);
    let forget = move || {
        shared.forget_faults();
        Ok(())
    };
    Ok(blocking(forget).await?)
}

async fn repair_bucket(
    host: &HostedGroup,
    shared: &Arc<SharedState>,
    donors: &Donors,
    bucket: BucketId,
) -> Result<(), RepairError> {
    if is_intact(shared, Family::Bucket(bucket.0)).await? {
        return Ok(());
    }

    let step = |rewrite: Rewrite| async move {
        if !Arc::ptr_eq(shared, &host.shared()) {
            return Err(RepairError::Replaced);
        }
        check_space(host, bucket, STEP_BYTES as u64)?;
        let store = Arc::clone(&shared.store);
        Ok(blocking(move || store.rewrite(rewrite)).await?)
    };

    // The store keeps the puts after this step, so the extents must be read after it.
    let mut rewrite = step(Rewrite::replacement(bucket.0)).await?.expect("the first step is not the last");
    let copies = ExtentCopy::all_of(&shared.state.read(), bucket)?;
    check_space(host, bucket, copies.iter().map(ExtentCopy::bytes).sum())?;
    // The state is ahead of the store during a write.
    flush(host, shared).await?;

    let mut entries = Vec::new();
    let mut bytes = 0;
    for mut copy in copies {
        while let Some(page) = copy.next_page(host, shared, donors).await? {
            bytes += page.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
            entries.extend(page);
            if bytes >= STEP_BYTES {
                bytes = 0;
                rewrite = step(rewrite.supply(std::mem::take(&mut entries))).await?.expect("entries were supplied");
                host.env().sleep(STEP_MIN).await;
            }
        }
    }

    rewrite = step(rewrite.supply(entries)).await?.expect("entries were supplied");
    step(rewrite).await?;
    if is_intact(shared, Family::Bucket(bucket.0)).await? { Ok(()) } else { Err(RepairError::CorruptCopy(bucket.0)) }
}

async fn flush(host: &HostedGroup, shared: &SharedState) -> Result<(), RepairError> {
    let applied = shared.state.read().applied();
    if wait_flushed(host, applied).await { Ok(()) } else { Err(RepairError::Unflushed) }
}

/// Verifies the flushed blocks and chunks of `family`.
async fn is_intact(shared: &SharedState, family: Family) -> Result<bool, StoreError> {
    let mut next = Some(Vec::new());
    while let Some(from) = next {
        let store = Arc::clone(&shared.store);
        next = match blocking(move || verify_from(&*store, family, &from)).await {
            Err(StoreError::Corrupt { .. }) => return Ok(false),
            next => next?,
        };
    }
    Ok(true)
}

/// Returns where to continue.
fn verify_from(store: &dyn Store, family: Family, from: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
    let mut bytes = 0;
    let mut verified = Ok(());
    let rest = store.scrub(family, from, &mut |key, value| {
        if bytes >= VERIFY_BYTES {
            return ControlFlow::Break(());
        }
        bytes += key.len() + value.len();
        if family != Family::Meta {
            verified = ChunkReader::open(key, Bytes::copy_from_slice(value)).map(drop);
        }
        if verified.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    verified.map(|()| rest).map_err(|error| StoreError::Corrupt { operation: "scrub", reason: error.to_string() })
}
