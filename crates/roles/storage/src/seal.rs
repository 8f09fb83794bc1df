//! Seals shards of a stream. A reshard pauses writes to them from this point.

use crate::local_replica::LocalReplica;
use anabranch_catalog::Ending;
use anabranch_cluster::{NodeError, ShardKey};
use anabranch_shard::{Outcome, Seal};
use anabranch_types::{ShardId, StreamUid};

/// Proposes one [`Seal`] per shard, and returns the endings that the reshard controller commits to the catalog.
/// Idempotent.
///
/// Also works on a full disk, because a round that is sealing cannot be aborted.
pub(crate) async fn seal(
    replica: &LocalReplica,
    stream: StreamUid,
    shards: &[ShardId],
) -> Result<Vec<Ending>, NodeError> {
    replica.check_leader()?;
    let closed = replica.env().now();
    let seals = shards.iter().map(|shard| async move {
        match replica.propose(Seal { stream, shard: *shard, closed }.encode()).await? {
            Outcome::Sealed { epoch, closed } => {
                tracing::info!(group = %replica.id(), stream_uid = %stream, %shard, "shard is sealed");
                Ok(Ending { epoch, closed })
            }
            other => {
                let reason = format!("failed to seal {shard}: {other:?}");
                replica.unless_moved(ShardKey { stream, shard: *shard }, Err(NodeError::unavailable(reason)))
            }
        }
    });
    futures::future::try_join_all(seals).await
}
