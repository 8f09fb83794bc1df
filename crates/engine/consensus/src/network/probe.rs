//! Keeps the entries that a follower already has, or cannot append, off the network.
//!
//! A leader finds the end of a lagging follower's log by binary search, and openraft sends a whole page with each step.
//! A reopened stream also starts with a page that may have arrived before. Both are the first request of their stream.

use crate::network::Client;
use crate::raft_types::{RaftEntry, RaftLogId, RaftTypes, RaftVote};
use futures::future::join_all;
use futures::{Stream, StreamExt, stream};
use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, AppendError};

/// A smaller request costs less than the round trip of a query.
const QUERIED_BYTES_MIN: usize = 64 << 10;

type Request = AppendEntriesRequest<RaftTypes>;

impl Client {
    /// Passes `input` through, without the useless entries of its first request.
    pub(super) fn trim_first(self, mut input: impl Stream<Item = Request> + Unpin) -> impl Stream<Item = Request> {
        let trimmed = async move {
            let Some(first) = input.next().await else { return stream::empty().left_stream() };
            stream::iter([self.trim(first).await]).chain(input).right_stream()
        };
        stream::once(trimmed).flatten()
    }

    /// The follower checks the previous log id of the result as usual, so a wrong guess costs only time.
    async fn trim(&self, mut request: Request) -> Request {
        if request.entries.iter().map(command_bytes).sum::<usize>() < QUERIED_BYTES_MIN {
            return request;
        }

        let mut ids = vec![request.prev_log_id];
        ids.extend(request.entries.iter().map(|entry| Some(entry.log_id)));
        let last = request.entries.len();
        let ends = tokio::join!(self.has(request.vote, ids[0]), self.has(request.vote, ids[last]));
        let present = match ends {
            (_, Some(true)) => last,
            (Some(true), Some(false)) => {
                let found = join_all(ids[1..last].iter().map(|id| self.has(request.vote, *id))).await;
                found.iter().take_while(|has| **has == Some(true)).count()
            }
            (Some(false), _) => return Request { entries: Vec::new(), ..request },
            (None, _) | (_, None) => 0,
        };

        request.prev_log_id = ids[present];
        request.entries.drain(..present);
        request
    }

    /// Whether the follower's log has `id`. `None` if it did not respond as a follower.
    async fn has(&self, vote: RaftVote, id: Option<RaftLogId>) -> Option<bool> {
        match self.heartbeat(Request { vote, prev_log_id: id, entries: Vec::new(), leader_commit: None }).await {
            Ok(Ok(_)) => Some(true),
            Ok(Err(AppendError::Conflict { .. })) => Some(false),
            Ok(Err(AppendError::HigherVote(_))) | Err(_) => None,
        }
    }
}

fn command_bytes(entry: &RaftEntry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(command) => command.bytes.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}
