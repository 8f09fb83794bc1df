//! The state of a restore from a backup (docs/internals/adr/0019-backup.md).
//!
//! A restore needs a catalog without streams, and no stream can be created until it has finished. All streams of a
//! catalog that is being restored are therefore incomplete, and the published map hides them all.

use crate::catalog::Catalog;
use crate::codec::{fields, variants};
use crate::rows::{RowKey, encode_value};
use crate::shard_map::ShardMap;
use crate::stream::StreamMap;
use anabranch_types::StreamUid;
use bytes::Bytes;
use std::sync::Arc;

/// The cluster's latest restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restore {
    pub backup: String,
    /// The recovery generation of new records in the restored shards, from 1.
    pub generation: u8,
    pub stage: RestoreStage,
}

fields!(Restore { backup, generation, stage });

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoreStage {
    /// Streams, records and tables are being imported. Clients see none of them.
    Importing,
    /// The cluster serves the restored data.
    Finished,
}

variants!(RestoreStage { 1 => Importing {}, 2 => Finished {} });

impl Catalog {
    /// The map for gateways and controllers. It is [`Catalog::shard_map`], but has no streams during a restore.
    pub fn published_map(&self) -> Arc<ShardMap> {
        if !self.map.is_restoring() {
            return self.shard_map();
        }
        Arc::new(ShardMap { hidden: Arc::clone(&self.map.streams), ..self.map.without_streams() })
    }

    pub(crate) fn restore_row(&self) -> Option<(Bytes, Bytes)> {
        self.map.restore.as_ref().map(|row| (RowKey::Restore.encode(), encode_value(row)))
    }
}

impl ShardMap {
    /// The latest restore, finished or not.
    pub fn restore(&self) -> Option<&Restore> {
        self.restore.as_ref()
    }

    /// Whether a restore has begun and has not finished.
    pub fn is_restoring(&self) -> bool {
        self.restore.as_ref().is_some_and(|restore| restore.stage == RestoreStage::Importing)
    }

    /// Finds a stream that is being restored, in a published map.
    pub fn hidden_stream(&self, uid: StreamUid) -> Option<&Arc<StreamMap>> {
        self.hidden.get(&uid)
    }

    pub(crate) fn without_streams(&self) -> ShardMap {
        ShardMap { streams: Arc::default(), names: Arc::default(), ..self.clone() }
    }
}
