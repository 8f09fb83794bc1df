//! Read barriers for linearizable reads.

use crate::error::BarrierError;
use crate::group::Group;
use anabranch_types::ReplicaId;
use openraft::ReadPolicy;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};

impl Group {
    /// Waits until a read of the machine sees everything acknowledged before this call.
    ///
    /// Uses the read index: a majority confirms this leader after the call began, and the index is applied locally.
    ///
    /// # Errors
    /// [`BarrierError`] if this replica cannot confirm that it is the leader.
    pub async fn read_barrier(&self) -> Result<(), BarrierError> {
        let read = self.confirmations().begin_read();
        // Also sends the heartbeats whose responses confirm the read.
        let read_index = match self.raft().ensure_linearizable(ReadPolicy::ReadIndex).await {
            Ok(read_index) => read_index,
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                return Err(BarrierError::NotLeader { leader: forward.leader_id.map(ReplicaId) });
            }
            Err(error) => return Err(BarrierError::Unavailable { reason: error.to_string() }),
        };
        // The membership in the metrics may be one change old. That is safe because the majorities of consecutive
        // memberships overlap.
        let members = self.raft().metrics().borrow_watched().membership_config.clone();
        let term = read_index.committed_leader_id().term;
        let confirmed = self.confirmations().confirmed(read, term, self.replica_id().0, members.membership());
        let timeout = self.lease();
        tokio::time::timeout(timeout, confirmed)
            .await
            .map_err(|_| BarrierError::Unavailable { reason: format!("no majority responded within {timeout:?}") })
    }
}
