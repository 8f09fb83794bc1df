//! Switches a group to extents, and then indexes the buckets that it wrote before.
//!
//! Until a bucket is indexed, reads must search it for every shard, and it stays for the group's longest retention.

use crate::error::{corrupt, store_failed};
use crate::local_replica::LocalReplica;
use crate::machine::newest_chunk;
use crate::maintenance::wait_flushed;
use anabranch_cluster::NodeError;
use anabranch_shard::{Bucket, ChunkKey, EnableExtents, IndexBucket, Outcome, ShardNo};
use anabranch_store::{Store, StoreError};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The pause after each bucket, which leaves the disk to clients.
const BUCKET_PAUSE: Duration = Duration::from_millis(100);

/// Works whenever this replica leads. Ends once every bucket is indexed.
pub(crate) async fn run(replica: Arc<LocalReplica>) {
    replica.env().sleep(replica.options().index_after).await;
    loop {
        let (has_extents, newest) = {
            let shared = replica.shared();
            let state = shared.state.read();
            (state.has_extents(), state.unindexed_buckets().last().copied())
        };
        let step = match (has_extents, newest) {
            (true, None) => return,
            (true, Some(bucket)) => index(&replica, bucket).await,
            (false, _) => enable(&replica).await,
        };
        let pause = match step {
            Ok(()) => BUCKET_PAUSE,
            // The replica does not lead, or a failed read was already logged.
            Err(error) => {
                tracing::debug!(group = %replica.id(), %error, "buckets are not indexed now");
                replica.options().tick_every
            }
        };
        replica.env().sleep(pause).await;
    }
}

async fn enable(replica: &LocalReplica) -> Result<(), NodeError> {
    replica.check_leader()?;
    match replica.propose(EnableExtents.encode()).await? {
        Outcome::Indexed { .. } => Ok(()),
        other => Err(NodeError::unavailable(format!("{other:?}"))),
    }
}

async fn index(replica: &LocalReplica, bucket: Bucket) -> Result<(), NodeError> {
    replica.check_leader()?;
    // The state is ahead of the store, and the store estimates only what it has flushed.
    if !wait_flushed(replica, bucket.end.log_index()).await {
        return Err(NodeError::unavailable("the bucket is not flushed"));
    }

    let shared = replica.shared();
    // Dropped with this future, which signals the detached survey to stop.
    let caller = Arc::new(());
    let store = Arc::clone(&shared.store);
    let waiting = Arc::downgrade(&caller);
    let command = replica.read_store(&shared, move || survey(&*store, bucket, &waiting)).await?;

    let outcome = replica.propose(command.encode()).await?;
    let left: Vec<_> = replica.shared().state.read().unindexed_buckets().map(|left| left.id).collect();
    if left.contains(&bucket.id) {
        tracing::warn!(group = %replica.id(), bucket = bucket.id.0, ?outcome, "failed to index a bucket; will retry");
        return Err(NodeError::unavailable(format!("{outcome:?}")));
    }
    tracing::info!(
        group = %replica.id(), bucket = bucket.id.0, left = left.len(),
        "indexed a bucket of an earlier version"
    );
    Ok(())
}

/// Finds the last chunk of each shard in a closed bucket, with one seek per shard. Divides the bucket's bytes among the
/// shards in proportion to their disk space.
fn survey(store: &dyn Store, bucket: Bucket, caller: &Weak<()>) -> Result<IndexBucket, NodeError> {
    let failed = |error: StoreError| match error {
        StoreError::UnknownBucket { .. } => NodeError::unavailable("the bucket has expired"),
        other => store_failed(other),
    };

    let mut keys = Vec::new();
    let mut next = Some(ShardNo(u32::MAX));
    while let Some(shard) = next {
        if caller.strong_count() == 0 {
            return Err(NodeError::unavailable("the replica is stopping"));
        }
        let Some(key) = newest_chunk(store, bucket.id, shard).map_err(failed)? else { break };
        let key = ChunkKey::decode(&key).map_err(corrupt)?;
        next = key.shard.0.checked_sub(1).map(ShardNo);
        keys.push(key);
    }
    keys.reverse();

    let ranges: Vec<_> = keys.iter().map(|key| ChunkKey::range(key.shard)).collect();
    let sizes = store.range_bytes(bucket.id.0, &ranges).map_err(failed)?;
    // A range within one block has the size 0.
    let weights = sizes.iter().map(|size| u128::from(*size) + 1);
    let total: u128 = weights.clone().sum();
    let shares = weights.map(|weight| (u128::from(bucket.chunk_bytes) * weight).div_ceil(total) as u64);
    Ok(IndexBucket { bucket: bucket.id, shards: keys.into_iter().zip(shares).collect() })
}
