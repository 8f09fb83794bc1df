//! Reads a replica that belongs to no running group.

use super::export::Export;
use crate::machine::ShardMachine;
use crate::shared_state::SharedState;
use crate::tier::{Lookup, TierObjects};
use anabranch_cluster::{NodeError, ReadablePage, ShardKey};
use anabranch_coordination::Snapshot;
use anabranch_queue::{QueueKey, ShardProgress};
use anabranch_shard::GroupState;
use anabranch_types::{Counter, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use std::sync::Arc;

/// What a [`ShardMachine`] has applied. Clones share it.
#[derive(Clone)]
pub struct Contents(Arc<SharedState>);

impl From<ShardMachine> for Contents {
    fn from(machine: ShardMachine) -> Self {
        Contents::of(&machine)
    }
}

impl Contents {
    /// Includes the entries that `machine` applies later.
    pub fn of(machine: &ShardMachine) -> Self {
        Contents(machine.current().load())
    }

    pub fn state<T>(&self, read: impl FnOnce(&GroupState) -> T) -> T {
        read(&self.0.state.read())
    }

    /// As [`anabranch_cluster::BackupCall::ExportReadable`], but it blocks. Returns `None` if there is no such shard.
    /// The records that only the tier has are a gap.
    pub fn export(&self, stream: StreamUid, shard: ShardId, from: Counter) -> Option<(ReadablePage, Bytes)> {
        let (page, chunks) = match Lookup::released(&self.0, ShardKey { stream, shard }, from, Timestamp::EPOCH) {
            Some(lookup) => lookup.gap(Counter::END, self.0.published()),
            None => Export::plan(&self.0, stream, shard, from)?.readable(),
        };
        Some((page, chunks.into()))
    }

    /// Like [`Contents::export`] for the records that only the tier has. Returns `None` for any others.
    ///
    /// # Errors
    /// [`NodeError::Unavailable`] if the store does not respond.
    pub async fn export_released(
        &self,
        tier: &TierObjects,
        key: ShardKey,
        from: Counter,
    ) -> Result<Option<(ReadablePage, Bytes)>, NodeError> {
        let Some(lookup) = Lookup::released(&self.0, key, from, Timestamp::EPOCH) else { return Ok(None) };
        let (page, chunks) = lookup.export_from(tier, self.0.published()).await?;
        Ok(Some((page, chunks.into())))
    }

    /// As [`anabranch_cluster::BackupCall::ExportTier`]. Returns `None` if there is no such shard.
    pub fn export_tier(&self, key: ShardKey) -> Option<Bytes> {
        crate::tier::references::export(&self.0.state.read(), key)
    }

    pub fn queue(&self, key: QueueKey, shard: ShardId) -> Option<ShardProgress> {
        self.0.queues.read().get(key).export(shard)
    }

    pub fn is_coordination(&self) -> bool {
        self.0.coordination.read().applied() > 0
    }

    /// The tables and consumer groups.
    pub fn coordination(&self) -> Snapshot {
        self.0.coordination.read().snapshot()
    }
}
