//! Drops a stream's shards from a group.

use crate::hosted_group::HostedGroup;
use anabranch_cluster::NodeError;
use anabranch_shard::{DropStream, Outcome};
use anabranch_types::StreamUid;

pub(crate) async fn drop_stream(host: &HostedGroup, stream: StreamUid) -> Result<(), NodeError> {
    match host.propose(DropStream { stream }.encode()).await? {
        Outcome::Dropped { .. } => {
            host.forget_absent_shards();
            Ok(())
        }
        other => Err(NodeError::unavailable(format!("failed to drop stream: {other:?}"))),
    }
}
