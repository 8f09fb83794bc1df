//! Responds to heartbeats without waiting for the sync of unrelated entries.
//!
//! openraft responds to a heartbeat only when all entries that it received earlier are durable. A slow disk would then
//! delay reads and expire the leader's lease. The response states less than that: the replica follows this leader, and
//! has the leader's log up to the heartbeat's previous log id. It can be sent as soon as those two facts are durable.

use crate::machine::adapter::MachineAdapter;
use crate::raft_types::{RaftLogId, RaftTypes, RaftVote};
use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use openraft::type_config::TypeConfigExt;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Early responses end when no entry has become durable for this long. openraft keeps each heartbeat in memory until
/// the sync completes, and the leader sends far fewer to a replica that does not respond.
const STALLED_AFTER: Duration = Duration::from_secs(5);

/// With no sync in flight, openraft responds at once, and a query would only add to the CPU cost of an idle group. The
/// query is delayed instead of skipped, because the metrics may not show the newest entries yet.
const IDLE_QUERY_DELAY: Duration = Duration::from_millis(10);

/// Handles the heartbeats of one replica. Clones share the state.
#[derive(Clone, Default)]
pub(crate) struct EarlyHeartbeats {
    /// `None` if the last heartbeat found no sync in flight.
    pending: Arc<Mutex<Option<PendingSync>>>,
}

#[derive(Clone, Copy)]
struct PendingSync {
    /// The last durable entry.
    after: Option<RaftLogId>,
    /// When a heartbeat first found this sync in flight.
    since: Instant,
}

impl EarlyHeartbeats {
    /// Passes `request` to openraft, which renews the lease and advances the commit index. Returns openraft's response,
    /// or success as soon as that is certain.
    pub(crate) async fn handle(
        &self,
        raft: &Raft<RaftTypes, MachineAdapter>,
        request: AppendEntriesRequest<RaftTypes>,
    ) -> Result<AppendEntriesResponse<RaftTypes>, RaftError<RaftTypes>> {
        // A flush point with the leader's vote covers only entries that match the leader's log.
        let flushed = raft.watch_log_progress().get().filter(|flushed| {
            request.entries.is_empty() && flushed.vote == request.vote && flushed.last_log_id >= request.prev_log_id
        });
        let Some(flushed) = flushed else { return raft.append_entries(request).await };
        let renewed = lease_is_renewed(raft, request.vote);
        let is_syncing = raft.metrics().borrow_watched().last_log_index > flushed.last_log_id.map(|id| id.index);
        let certain = async {
            if !is_syncing {
                RaftTypes::sleep(IDLE_QUERY_DELAY).await;
            }
            (renewed.await && !self.is_stalled(flushed.last_log_id)).then_some(())
        };
        tokio::select! {
            // openraft must get the heartbeat before the query.
            biased;
            response = raft.append_entries(request) => {
                *self.pending.lock() = None;
                response
            }
            Some(()) = certain => Ok(AppendEntriesResponse::Success),
        }
    }

    fn is_stalled(&self, durable: Option<RaftLogId>) -> bool {
        let mut pending = self.pending.lock();
        let known = pending.filter(|pending| pending.after == durable);
        let sync = pending.insert(known.unwrap_or(PendingSync { after: durable, since: Instant::now() }));
        sync.since.elapsed() >= STALLED_AFTER
    }
}

/// Whether the replica still follows the leader of `vote`, and has renewed its lease since this call.
///
/// Queries openraft's current state. Its metrics can still show `vote` after the replica has voted for another
/// candidate, and a read must not be confirmed then.
fn lease_is_renewed(raft: &Raft<RaftTypes, MachineAdapter>, vote: RaftVote) -> impl Future<Output = bool> {
    let called_at = Some(RaftTypes::now());
    async move {
        let (sender, renewed) = oneshot::channel();
        let query = raft.external_request(move |state| {
            // The receiver is gone if openraft responded first.
            let _ = sender.send(*state.vote_ref() == vote && state.vote_last_modified() >= called_at);
        });
        query.await.is_ok() && renewed.await == Ok(true)
    }
}
