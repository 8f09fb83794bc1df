//! Calls the leader of a shard, in whichever group the shard is by then.

use crate::gateway::Gateway;
use anabranch_catalog::StreamMap;
use anabranch_cluster::{Attempt, NodeError, QUICK_REPLY_BYTES, ReadReply, ReadRequest, StorageNode};
use anabranch_types::Monotonic;
use std::sync::Arc;
use std::time::Duration;

/// A long poll that does not wait at all would be charged as a GetRecords call.
pub(crate) const WAIT_MIN: Duration = Duration::from_millis(1);

impl Gateway {
    /// Passes `read` to `operation` with the shard's current group. The leader may hold it for `read.wait_max`.
    pub(crate) async fn call_shard<T, F, Fut>(
        &self,
        read: ReadRequest,
        deadline: Monotonic,
        operation: F,
    ) -> Result<T, NodeError>
    where
        F: Fn(Arc<dyn StorageNode>, ReadRequest) -> Fut,
        Fut: Future<Output = Result<T, NodeError>>,
    {
        let operation = &operation;
        let in_group = move |group| {
            self.router.call_long_poll(group, deadline, read.wait_max, move |node, attempt| {
                let attempt = if attempt == Attempt::First { read.attempt } else { attempt };
                operation(node, ReadRequest { group, attempt, ..read })
            })
        };
        self.view.follow_shard(&self.env, read.shard, read.group, deadline, in_group).await
    }

    /// Makes a client's read. No attempt waits at the tip beyond `waits_until`.
    pub(crate) async fn read_until(
        &self,
        read: ReadRequest,
        waits_until: Monotonic,
        deadline: Monotonic,
    ) -> Result<ReadReply, NodeError> {
        let reply = self.call_shard(read, deadline, |node, read| {
            let wait_max = read.wait_max.min(self.time_left(waits_until).max(WAIT_MIN));
            // A congested network may have caused the timeout.
            let bytes_max =
                if read.attempt == Attempt::First { read.bytes_max } else { read.bytes_max.min(QUICK_REPLY_BYTES) };
            self.router.read(node, ReadRequest { bytes_max, wait_max, ..read })
        });
        reply.await
    }

    /// Reads without the help of this node's follower.
    pub(crate) async fn read_on_leader(&self, read: ReadRequest, deadline: Monotonic) -> Result<ReadReply, NodeError> {
        self.call_shard(read, deadline, |node, read| async move { node.read(read).await }).await
    }

    /// The stream in the newest view, or `known` if it was deleted.
    pub(crate) fn current_map(&self, known: &Arc<StreamMap>) -> Arc<StreamMap> {
        Arc::clone(self.view.load().map.stream(known.stream.uid).unwrap_or(known))
    }
}
