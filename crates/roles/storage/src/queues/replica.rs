//! What the queues may do with a replica.

use crate::config::StorageOptions;
use crate::local_replica::LocalReplica;
use crate::shared_state::SharedState;
use crate::tier::TierReplica;
use anabranch_cluster::{NodeError, ReadReply, ReadRequest, ReadStart, ShardKey, ViewWatch};
use anabranch_consensus::Proposed;
use anabranch_queue::{Entry, QueueKey};
use anabranch_runtime::Env;
use anabranch_types::{Counter, GroupId, Monotonic};
use std::sync::Arc;
use std::time::Duration;

/// The queues' interface to a replica. It reads state and records, and proposes only queue entries.
#[derive(Clone, Copy)]
pub(crate) struct QueueReplica<'a>(&'a LocalReplica);

impl LocalReplica {
    pub(crate) fn for_queues(&self) -> QueueReplica<'_> {
        QueueReplica(self)
    }
}

impl<'a> QueueReplica<'a> {
    pub(super) fn id(self) -> GroupId {
        self.0.id()
    }

    pub(super) fn env(self) -> &'a Env {
        self.0.env()
    }

    pub(super) fn monotonic(self) -> Monotonic {
        self.0.monotonic()
    }

    pub(super) fn options(self) -> &'a StorageOptions {
        self.0.options()
    }

    pub(super) fn view(self) -> Option<&'a ViewWatch> {
        self.0.view()
    }

    pub(super) fn shared(self) -> Arc<SharedState> {
        self.0.shared()
    }

    /// For calls into the tier. Only the tier can use the result's methods.
    pub(super) fn for_tier(self) -> TierReplica<'a> {
        self.0.for_tier()
    }

    pub(super) fn term(self) -> u64 {
        self.0.group().term()
    }

    pub(super) fn is_leader(self) -> bool {
        self.0.is_leader()
    }

    pub(super) fn check_leader(self) -> Result<(), NodeError> {
        self.0.check_leader()
    }

    pub(super) fn check_writable(self) -> Result<(), NodeError> {
        self.0.check_writable()
    }

    pub(super) async fn wait_thawed(self) {
        self.0.wait_thawed().await;
    }

    pub(super) async fn read_barrier(self) -> Result<(), NodeError> {
        self.0.read_barrier().await
    }

    /// Reads from this replica, another one, or the tier, for which it waits at most `fetch_wait`.
    pub(super) async fn read(self, request: ReadRequest, fetch_wait: Duration) -> Result<ReadReply, NodeError> {
        crate::read::read_any_copy(self.0, request, fetch_wait).await
    }

    /// Does not wait for the tier.
    pub(super) async fn locate(self, shard: ShardKey, start: ReadStart) -> Result<Counter, NodeError> {
        crate::locate::locate_within(self.0, shard, start, Duration::ZERO).await
    }

    pub(super) fn count_read(self, shard: ShardKey, bytes: u64) {
        self.0.count_read(shard, bytes);
    }

    /// A batch is proposed once, so a frozen group may reject it. Other entries wait until the group is thawed. Only a
    /// drop may use the reserve of a full log.
    pub(super) async fn propose(self, key: QueueKey, entry: Entry) -> Result<Proposed, NodeError> {
        let group = self.0.group();
        let command = entry.encode(key);
        match entry {
            Entry::Batch(..) => group.propose(command).await.map_err(|error| self.0.propose_failed(error)),
            Entry::Import(..) => self.0.propose_unreserved(command).await,
            Entry::Drop => self.0.when_thawed(|| group.propose_freeing(command.clone())).await,
        }
    }
}
