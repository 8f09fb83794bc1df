//! Seals shards of a stream. A reshard pauses writes to them from this point.

use crate::hosted_group::HostedGroup;
use anabranch_catalog::Ending;
use anabranch_cluster::{NodeError, ShardKey};
use anabranch_shard::{Outcome, Seal};
use anabranch_types::{ShardId, StreamUid};

/// Proposes one [`Seal`] per shard, and returns the endings that the reshard controller commits to the catalog.
/// Idempotent.
///
/// Also works on a full disk, because a round that is sealing cannot be aborted.
pub(crate) async fn seal(host: &HostedGroup, stream: StreamUid, shards: &[ShardId]) -> Result<Vec<Ending>, NodeError> {
    host.check_leader()?;
    let closed = host.env.now();
    let seals = shards.iter().map(|shard| async move {
        match host.propose(Seal { stream, shard: *shard, closed }.encode()).await? {
            Outcome::Sealed { epoch, closed } => {
                tracing::info!(group = %host.id(), stream_uid = %stream, %shard, "shard is sealed");
                Ok(Ending { epoch, closed })
            }
            other => {
                let reason = format!("failed to seal {shard}: {other:?}");
                host.unless_moved(ShardKey { stream, shard: *shard }, Err(NodeError::unavailable(reason)))
            }
        }
    });
    futures::future::try_join_all(seals).await
}
