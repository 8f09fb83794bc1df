//! The state of a restore from a backup (docs/internals/design/backup.md).
//!
//! A restore reserves names: all of them, or those of its chosen streams. They are free when it begins, and no stream
//! can be created under one until it has ended. Every stream with a reserved name is therefore incomplete, and the
//! published map hides it.

use crate::catalog::Catalog;
use crate::codec::{DecodeError, Field, Reader, RowValue, fields, variants};
use crate::rows::{RowKey, encode_value};
use crate::shard_map::ShardMap;
use crate::stream::StreamMap;
use anabranch_types::{AccountId, StreamName, StreamUid, Timestamp};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The ways out of a restore whose command has stopped.
pub const RESTORE_REMEDY: &str =
    "run the same `anabranch backup restore` again to continue it, or `anabranch backup cancel-restore` to undo it";

/// The cluster's latest restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restore {
    pub backup: String,
    /// The recovery generation of new records in the restored shards. Each restore has a higher one, from 1.
    pub generation: u8,
    pub stage: RestoreStage,
    /// The chosen streams. Empty in a restore of the whole cluster.
    pub streams: BTreeSet<(AccountId, StreamName)>,
}

fields!(Restore { backup, generation, stage, streams });

impl RowValue for Restore {
    const WHAT: &'static str = "restore row";
    const VERSION: u8 = 2;

    fn version(&self) -> u8 {
        if self.streams.is_empty() { 1 } else { 2 }
    }

    /// Version 1 is version 2 without the streams.
    fn write_row(&self, out: &mut Vec<u8>) {
        self.backup.write(out);
        self.generation.write(out);
        self.stage.write(out);
        if RowValue::version(self) > 1 {
            self.streams.write(out);
        }
    }

    fn read_row(version: u8, input: &mut Reader<'_>) -> Result<Self, DecodeError> {
        if version > 1 {
            return Restore::read(input);
        }
        let backup = Field::read(input)?;
        let generation = Field::read(input)?;
        let stage = Field::read(input)?;
        Ok(Restore { backup, generation, stage, streams: BTreeSet::new() })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoreStage {
    /// Streams, records and tables are being imported. Clients see none of them.
    Importing,
    /// The cluster serves the restored data.
    Finished,
    /// Nothing more is imported, and the imported tables are being removed. Clients still see nothing.
    Cancelling,
    /// Its streams are being deleted, or are gone.
    Cancelled,
}

variants!(RestoreStage { 1 => Importing {}, 2 => Finished {}, 3 => Cancelling {}, 4 => Cancelled {} });

impl Restore {
    /// Whether a stream of this name is part of the restore.
    pub fn covers(&self, account: AccountId, name: &StreamName) -> bool {
        self.streams.is_empty() || self.streams.contains(&(account, name.clone()))
    }
}

impl Catalog {
    /// The map for gateways and controllers. It is [`Catalog::shard_map`] without the streams that are being restored.
    pub fn published_map(&self) -> Arc<ShardMap> {
        if self.map.pending_restore().is_none() {
            return self.shard_map();
        }
        let mut map = ShardMap::clone(&self.map);
        let mut hidden = BTreeMap::new();
        for stream in self.map.reserved_streams() {
            let header = &stream.stream;
            map.streams.remove(header.uid);
            hidden.insert(header.uid, Arc::clone(stream));
        }
        Arc::new(ShardMap { hidden: Arc::new(hidden), ..map })
    }

    pub(crate) fn restore_row(&self) -> Option<(Bytes, Bytes)> {
        self.map.restore.as_ref().map(|row| (RowKey::Restore.encode(), encode_value(row)))
    }

    pub(crate) fn last_backup_row(&self) -> Option<(Bytes, Bytes)> {
        self.map.last_backup.as_ref().map(|row| (RowKey::LastBackup.encode(), encode_value(row)))
    }
}

impl ShardMap {
    /// The latest restore, in any stage.
    pub fn restore(&self) -> Option<&Restore> {
        self.restore.as_ref()
    }

    /// The restore that has begun and has not ended.
    pub fn pending_restore(&self) -> Option<&Restore> {
        self.restore().filter(|restore| matches!(restore.stage, RestoreStage::Importing | RestoreStage::Cancelling))
    }

    /// Whether a restore of the whole cluster is pending. The cluster then serves no streams or tables.
    pub fn is_restoring(&self) -> bool {
        self.pending_restore().is_some_and(|restore| restore.streams.is_empty())
    }

    /// Finds a stream that is being restored, in a published map.
    pub fn hidden_stream(&self, uid: StreamUid) -> Option<&Arc<StreamMap>> {
        self.hidden.get(&uid)
    }

    /// The streams that are being restored, in a published map.
    pub fn hidden_streams(&self) -> impl Iterator<Item = &Arc<StreamMap>> {
        self.hidden.values()
    }

    /// When the last backup without gaps began, if one was recorded.
    pub fn last_backup(&self) -> Option<Timestamp> {
        self.last_backup
    }

    /// The interval of the series that wrote that backup. Zero if it was a single one.
    pub fn backup_interval(&self) -> Duration {
        self.backup_interval.unwrap_or_default()
    }

    /// How much later than [`ShardMap::last_backup`] a backup of that series can have begun without being recorded.
    /// A continuous backup thus rarely changes the catalog.
    pub fn backup_resolution(&self) -> Duration {
        const RESOLUTION: Duration = Duration::from_secs(60);
        let interval = self.backup_interval();
        if interval.is_zero() || interval >= RESOLUTION { Duration::ZERO } else { RESOLUTION }
    }

    pub(crate) fn backup_interval_row(&self) -> Option<(Bytes, Bytes)> {
        self.backup_interval.as_ref().map(|row| (RowKey::BackupInterval.encode(), encode_value(row)))
    }

    pub(crate) fn is_reserved(&self, account: AccountId, name: &StreamName) -> bool {
        self.pending_restore().is_some_and(|restore| restore.covers(account, name))
    }

    /// The streams that are being restored, in the catalog's own map.
    pub(crate) fn reserved_streams(&self) -> impl Iterator<Item = &Arc<StreamMap>> {
        self.streams().filter(|map| self.is_reserved(map.stream.account, &map.stream.name))
    }

    pub(crate) fn without_streams(&self) -> ShardMap {
        ShardMap { streams: Default::default(), ..self.clone() }
    }
}
