//! Reads a replica that belongs to no running group.

use super::export::Export;
use crate::machine::ShardMachine;
use crate::shared_state::SharedState;
use anabranch_cluster::ReadablePage;
use anabranch_coordination::Snapshot;
use anabranch_queue::{QueueKey, ShardProgress};
use anabranch_shard::GroupState;
use anabranch_types::{Counter, ShardId, StreamUid};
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
    pub fn export(&self, stream: StreamUid, shard: ShardId, from: Counter) -> Option<(ReadablePage, Bytes)> {
        let (page, chunks) = Export::plan(&self.0, stream, shard, from)?.readable();
        Some((page, chunks.into()))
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
