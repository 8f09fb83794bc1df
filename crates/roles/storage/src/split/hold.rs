//! Delays a group's proposals during a split, so that callers notice only a pause.

use crate::local_replica::LocalReplica;
use crate::metrics;
use anabranch_cluster::NodeError;
use anabranch_consensus::{ProposeError, Proposed, Role};
use anabranch_shard::FROZEN_OUTCOME;
use anabranch_types::Monotonic;
use bytes::Bytes;
use std::time::Duration;
use tokio::sync::{RwLock, RwLockWriteGuard};

/// A freeze rejects only the entries that were in flight when it began, so a third attempt needs another split.
const ATTEMPTS_MAX: usize = 4;

/// The leader's task of a split takes the write lock.
#[derive(Default)]
pub(crate) struct WriteGate(RwLock<()>);

/// The group's writes wait until this is dropped.
pub(super) struct Hold<'a> {
    replica: &'a LocalReplica,
    since: Monotonic,
    _gate: RwLockWriteGuard<'a, ()>,
}

impl Hold<'_> {
    pub fn elapsed(&self) -> Duration {
        self.replica.monotonic().saturating_sub(self.since)
    }
}

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        metrics::split_holds().increment(1);
        metrics::split_held().set(self.elapsed());
    }
}

impl LocalReplica {
    pub(super) async fn hold_writes(&self) -> Hold<'_> {
        let gate = self.gate().0.write().await;
        Hold { replica: self, since: self.monotonic(), _gate: gate }
    }

    /// Waits while this replica leads a group that is frozen, or is about to be.
    pub(crate) async fn wait_thawed(&self) {
        #[cfg(feature = "planted-bugs")]
        if anabranch_runtime::planted::is_planted(anabranch_runtime::planted::Bug::FrozenGroupAdvances) {
            return;
        }
        drop(self.gate().0.read().await);
        if self.frozen_for().is_some() {
            // A proposal reports that the replica has stopped.
            let _ = self.group().wait_status(|status| status.role != Role::Leader || self.frozen_for().is_none()).await;
        }
    }

    /// Calls `propose` once the group is thawed, and again if a freeze has rejected its entry.
    pub(crate) async fn when_thawed<F>(&self, propose: impl Fn() -> F) -> Result<Proposed, NodeError>
    where
        F: Future<Output = Result<Proposed, ProposeError>>,
    {
        for _ in 0..ATTEMPTS_MAX {
            self.wait_thawed().await;
            let proposed = propose().await.map_err(|error| self.propose_failed(error))?;
            if proposed.outcome != FROZEN_OUTCOME {
                return Ok(proposed);
            }
        }
        Err(NodeError::NotLeader { group: self.id(), leader: None })
    }

    /// Unlike [`LocalReplica::propose`], it leaves the reserve of a full log alone.
    pub(crate) async fn propose_unreserved(&self, command: Bytes) -> Result<Proposed, NodeError> {
        self.when_thawed(|| self.group().propose(command.clone())).await
    }
}
