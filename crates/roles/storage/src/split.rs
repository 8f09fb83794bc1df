//! Moves some shards of a group to a new one on the same nodes (docs/internals/design/membership.md#group-splits).
//!
//! Each node prepares a `seed` of the child when the catalog shows the split. The parent's `leader` then freezes the
//! group, waits for every seed, and logs the verdict. `hold` delays the writes meanwhile.

mod hold;
mod leader;
pub(crate) mod seed;

pub(crate) use hold::WriteGate;
pub(crate) use leader::{cancel_abandoned, log};

use crate::hosted_group::HostedGroup;
use crate::local_replica::LocalReplica;
use anabranch_catalog::ShardMap;
use anabranch_cluster::{NodeError, ShardKey, SplitCall, SplitVerdict};
use anabranch_shard::{Command, Split, SplitStage};
use anabranch_types::{GroupId, Monotonic};
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How long a member waits for its seed before it responds.
const SEED_WAIT: Duration = Duration::from_millis(500);

/// Whether `command` finishes a split that the catalog has cancelled. A deposed leader's log can end with one, and the
/// seeds are gone by then.
pub(crate) fn is_overruled(map: &ShardMap, command: &Bytes) -> bool {
    let Ok(Command::Split(Split::Finish { child })) = Command::decode(0, command) else { return false };
    map.group(child).is_none() && !is_pending_child(map, child)
}

pub(crate) fn is_pending_child(map: &ShardMap, group: GroupId) -> bool {
    map.splits().any(|split| split.child.id == group)
}

/// The volatile state of one replica of a parent.
#[derive(Default)]
pub(crate) struct Splits {
    /// The newest child, and how far its seed on this node is.
    seed: watch::Sender<Option<(GroupId, SeedProgress)>>,
    /// Held by the leader's task.
    leading: Arc<tokio::sync::Mutex<()>>,
    /// The time of the latest [`SplitCall::Run`].
    requested_at: Mutex<Monotonic>,
    /// The child that this leader cancelled last, and why.
    cancelled: Mutex<Option<(GroupId, String)>>,
}

enum SeedProgress {
    Forking,
    /// It has applied the parent's log up to this index.
    Following(u64),
    Complete,
    Failed(String),
}

impl Splits {
    /// Whether a seed still reads the parent's log.
    pub fn needs_log(&self) -> bool {
        matches!(*self.seed.borrow(), Some((_, SeedProgress::Forking | SeedProgress::Following(_))))
    }

    fn report(&self, child: GroupId, progress: SeedProgress) {
        self.seed.send_modify(|seed| {
            if seed.as_ref().is_none_or(|(newest, _)| *newest <= child) {
                *seed = Some((child, progress));
            }
        });
    }

    /// Waits until the seed has reached `index`, is complete, or has failed.
    async fn await_seed(&self, child: GroupId, index: u64) -> SplitVerdict {
        let verdict = |seed: &Option<(GroupId, SeedProgress)>| match seed.as_ref().filter(|(own, _)| *own == child) {
            Some((_, SeedProgress::Following(applied))) if *applied >= index => SplitVerdict::Finished,
            Some((_, SeedProgress::Complete)) => SplitVerdict::Finished,
            Some((_, SeedProgress::Failed(reason))) => SplitVerdict::Cancelled { reason: reason.clone() },
            Some((_, SeedProgress::Forking | SeedProgress::Following(_))) | None => SplitVerdict::Pending,
        };
        let mut seed = self.seed.subscribe();
        drop(tokio::time::timeout(SEED_WAIT, seed.wait_for(|seed| verdict(seed) != SplitVerdict::Pending)).await);
        verdict(&seed.borrow())
    }
}

pub(crate) async fn serve(host: &Arc<HostedGroup>, call: SplitCall) -> Result<SplitVerdict, NodeError> {
    match call {
        SplitCall::Run(child) => leader::run(host, child).await,
        SplitCall::Cancel(child) => leader::cancel(host, child, "its cancellation was requested".to_owned()).await,
        SplitCall::AwaitIndex(child, index) => Ok(host.splits().await_seed(child, index).await),
        SplitCall::AwaitSeed(child) => Ok(host.splits().await_seed(child, u64::MAX).await),
    }
}

impl LocalReplica {
    fn split_stage(&self, child: GroupId) -> Option<SplitStage> {
        self.shared().state.read().split_stage(child)
    }

    pub(crate) fn frozen_for(&self) -> Option<GroupId> {
        self.shared().state.read().frozen_for()
    }

    /// Replaces the `result` of a call for a shard that has moved. This check must come last. A bucket that a split
    /// drops during a scan looks empty, so the reader's position would skip the child's first records.
    pub(crate) fn unless_moved<T>(&self, key: ShardKey, result: Result<T, NodeError>) -> Result<T, NodeError> {
        let is_served = !matches!(result, Err(NodeError::NotLeader { .. }));
        if is_served && self.shared().state.read().has_moved(key.stream, key.shard) {
            return Err(NodeError::Moved { group: self.id() });
        }
        result
    }
}
