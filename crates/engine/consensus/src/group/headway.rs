//! Shows whether a leader still serves. It keeps its role without a majority, and while disks stall.

use crate::group::Group;
use crate::raft_types::RaftTypes;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::SerdeInstant;
use openraft::type_config::alias::InstantOf;

/// What [`Group::has_advanced`] saw at its last call.
#[derive(Default)]
pub struct Headway {
    acknowledged_at: Option<SerdeInstant<InstantOf<RaftTypes>>>,
    applied: Option<u64>,
}

impl Group {
    /// Whether, since the last call with `seen`, a majority has responded to this leader, and it has applied an entry
    /// if any is waiting. It sends nothing, so it can be false between two heartbeats.
    pub fn has_advanced(&self, seen: &mut Headway) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let applied = metrics.last_applied.map(|id| id.index);
        let earlier = std::mem::replace(seen, Headway { acknowledged_at: metrics.last_quorum_acked, applied });

        let is_alone = metrics.membership_config.voter_ids().eq([self.replica.0]);
        let has_majority = is_alone || seen.acknowledged_at != earlier.acknowledged_at;
        applied > earlier.applied || (has_majority && metrics.last_log_index <= applied)
    }
}
