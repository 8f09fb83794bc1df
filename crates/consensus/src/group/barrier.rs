//! Read barriers: after one, a read sees everything acknowledged before it began.

use crate::error::BarrierError;
use crate::group::Group;
use crate::machine::Machine;
use anabranch_types::ReplicaId;
use openraft::ReadPolicy;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{LinearizableReadError, RaftError};

impl<M: Machine> Group<M> {
    /// Returns once a read of the machine sees everything acknowledged before this call: by the read
    /// index, confirmed by a majority that was asked after this call, and applied here.
    ///
    /// # Errors
    /// [`BarrierError`] when this replica cannot prove that it leads.
    pub async fn read_barrier(&self) -> Result<(), BarrierError> {
        let read = self.confirmations().begin_read();
        // Sends a heartbeat to everybody, so that there is something to answer.
        let read_index = match self.raft().ensure_linearizable(ReadPolicy::ReadIndex).await {
            Ok(read_index) => read_index,
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                return Err(BarrierError::NotLeader { leader: forward.leader_id.map(ReplicaId) });
            }
            Err(error) => return Err(BarrierError::Unavailable { reason: error.to_string() }),
        };
        // What is told of the members may be one change old. The majorities of one change and the next
        // overlap, so that it proves the same.
        let members = self.raft().metrics().borrow_watched().membership_config.clone();
        let term = read_index.committed_leader_id().term;
        let confirmed = self.confirmations().confirmed(read, term, self.replica_id().0, members.membership());
        let timeout = self.lease();
        tokio::time::timeout(timeout, confirmed)
            .await
            .map_err(|_| BarrierError::Unavailable { reason: format!("no majority responded within {timeout:?}") })
    }
}
