//! What the tier may do with a replica.

use super::extension::Unlisted;
use super::{FETCH_WAIT, Tier};
use crate::expiry::{WaitTimes, wait_times};
use crate::local_replica::LocalReplica;
use crate::shared_state::SharedState;
use anabranch_cluster::{NodeError, ReadablePage, ShardKey, ViewWatch};
use anabranch_runtime::Env;
use anabranch_shard::{Outcome, StoredChunk, TierStep};
use anabranch_types::{Counter, GroupId};
use std::sync::Arc;
use std::time::Duration;

/// The tier's interface to a replica. It reads state and chunks, and proposes only tier steps and ticks.
#[derive(Clone, Copy)]
pub(crate) struct TierReplica<'a>(&'a LocalReplica);

impl LocalReplica {
    pub(crate) fn for_tier(&self) -> TierReplica<'_> {
        TierReplica(self)
    }
}

impl<'a> TierReplica<'a> {
    pub(super) fn id(self) -> GroupId {
        self.0.id()
    }

    pub(super) fn env(self) -> &'a Env {
        self.0.env()
    }

    pub(super) fn view(self) -> Option<&'a ViewWatch> {
        self.0.view()
    }

    /// `None` if this node has no tier in its configuration.
    pub(super) fn tier(self) -> Option<&'a Arc<Tier>> {
        self.0.options().tier.as_ref()
    }

    pub(super) fn shared(self) -> Arc<SharedState> {
        self.0.shared()
    }

    pub(super) fn unlisted(self) -> &'a Unlisted {
        self.0.unlisted()
    }

    pub(super) fn is_leader(self) -> bool {
        self.0.is_leader()
    }

    pub(super) async fn read_barrier(self) -> Result<(), NodeError> {
        self.0.read_barrier().await
    }

    pub(super) fn unless_moved<T>(self, key: ShardKey, result: Result<T, NodeError>) -> Result<T, NodeError> {
        self.0.unless_moved(key, result)
    }

    /// A page of a shard's chunks. They come from another replica if this one's are corrupt.
    pub(super) async fn read_page(
        self,
        key: ShardKey,
        from: Counter,
    ) -> Result<(ReadablePage, Vec<StoredChunk>), NodeError> {
        crate::backup::any_copy::read_page(self.0, key, from).await
    }

    /// Also works on a full disk, where a release is the way to free space.
    pub(super) async fn propose(self, steps: Vec<TierStep>) -> Result<(), NodeError> {
        if steps.is_empty() {
            return Ok(());
        }
        match self.0.propose(anabranch_shard::Tier { steps }.encode()).await? {
            Outcome::Tiered => Ok(()),
            other => Err(NodeError::unavailable(format!("group {} cannot tier yet: {other:?}", self.id()))),
        }
    }

    /// Advances the group's clock, and reports the records that expire before a queue has delivered them.
    pub(super) async fn tick(self) -> Result<(), NodeError> {
        crate::expiry::tick(self.0, FETCH_WAIT).await
    }

    /// One wrong clock must neither end a grace period nor backdate its start (D5), and a shutdown is no part of it.
    pub(super) async fn grace_times(self, grace: Duration) -> Option<WaitTimes> {
        wait_times(self.0, grace, Duration::ZERO).await
    }
}
