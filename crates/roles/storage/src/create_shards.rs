//! Creates shards of a stream in a group.

use crate::codec;
use crate::hosted_group::HostedGroup;
use anabranch_cluster::{NewShards, NodeError};
use anabranch_shard::Outcome;

/// Proposes [`anabranch_shard::CreateShards`] for a new stream, or for the children of a reshard. Idempotent.
pub(crate) async fn create_shards(host: &HostedGroup, new: &NewShards) -> Result<(), NodeError> {
    // Check leadership first. A follower's full disk would otherwise end the caller's search for the leader.
    host.check_leader()?;
    host.check_writable()?;
    match host.propose(codec::create_shards(new).encode()).await? {
        Outcome::Created { .. } => Ok(()),
        other => Err(NodeError::unavailable(format!("failed to create shards: {other:?}"))),
    }
}
