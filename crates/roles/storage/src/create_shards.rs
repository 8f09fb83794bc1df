//! Creates shards of a stream in a group.

use crate::codec;
use crate::local_replica::LocalReplica;
use anabranch_cluster::{NewShards, NodeError};
use anabranch_shard::Outcome;

/// Proposes [`anabranch_shard::CreateShards`] for a new stream, or for the children of a reshard. Idempotent.
pub(crate) async fn create_shards(replica: &LocalReplica, new: &NewShards) -> Result<(), NodeError> {
    // Check leadership first. A follower's full disk would otherwise end the caller's search for the leader.
    replica.check_leader()?;
    replica.check_writable()?;
    if let Err(error) = crate::expiry::catch_up(replica).await {
        tracing::debug!(group = %replica.id(), %error, "no tick precedes the new shards");
    }
    match replica.propose(codec::create_shards(new).encode()).await? {
        Outcome::Created { .. } => Ok(()),
        other => Err(NodeError::unavailable(format!("failed to create shards: {other:?}"))),
    }
}
