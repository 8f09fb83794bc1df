//! Restores a backup's streams and account settings. All three commands are idempotent.

use crate::catalog::{Catalog, ShardCounts};
use crate::codec::fields;
use crate::command::Command;
use crate::commands::CommandKind;
use crate::commands::checks::Gated;
use crate::commands::errors::command_errors;
use crate::edit::Edit;
use crate::image::Image;
use crate::placement::place_stream;
use crate::recorded::Recorded;
use crate::restore::{Restore, RestoreStage};
use crate::stream::shard::Shard;
use crate::stream::{StreamMap, StreamStatus};
use anabranch_types::limits::RETENTION_MAX;
use anabranch_types::{Counter, MapVersion};
use std::sync::Arc;
use std::time::Duration;

/// No cluster reaches a higher stream uid or map version. The limit keeps the counters from overflowing.
const ID_MAX: u64 = 1 << 62;
/// The length at which the reason of a rejection is cut.
const REASON_CHARS_MAX: usize = 1_000;

/// Begins a restore in a cluster that has no streams.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BeginRestore {
    pub backup: String,
    /// Above that of the cluster's previous restore. A repeated command keeps the first one's.
    pub generation: u8,
    /// From [`Image::of_accounts`].
    pub accounts: Image,
}

fields!(BeginRestore { backup, generation, accounts });

/// Adds a stream, and assigns its shards to this cluster's groups. The stream stays hidden until [`FinishRestore`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreStream {
    /// From [`Image::of_stream`].
    pub image: Image,
    /// A shorter retention period is raised to this one.
    pub retention_min: Duration,
}

fields!(RestoreStream { image, retention_min });

/// Publishes the restored streams, once their groups have all records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FinishRestore {
    pub backup: String,
}

fields!(FinishRestore { backup });

command_errors! {
    RestoreError {
        1 => NotBootstrapped,
        2 => FeatureLevel,
        /// The cluster has streams.
        #[error("the cluster is not empty (streams: {streams}): restore into a new cluster")]
        3 => NotEmpty {
            /// How many.
            streams: u64,
        },
        /// Another backup is being restored.
        #[error("backup {backup} is partly restored: finish that restore, or use a new cluster")]
        4 => OtherBackup {
            backup: String,
        },
        /// The command is out of order, or its image is corrupt.
        #[error("cannot restore: {reason}")]
        5 => Invalid {
            reason: String,
        },
    }
}

fn invalid(reason: impl ToString) -> RestoreError {
    RestoreError::Invalid { reason: reason.to_string().chars().take(REASON_CHARS_MAX).collect() }
}

impl Command for BeginRestore {
    const KIND: CommandKind = CommandKind::BeginRestore;
    type Output = Recorded;
    type Error = RestoreError;
}

impl Command for RestoreStream {
    const KIND: CommandKind = CommandKind::RestoreStream;
    type Output = Recorded;
    type Error = RestoreError;
}

impl Command for FinishRestore {
    const KIND: CommandKind = CommandKind::FinishRestore;
    type Output = Recorded;
    type Error = RestoreError;
}

impl Gated for BeginRestore {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RestoreError> {
        let map = edit.catalog().shard_map();
        if let Some(begun) = map.restore().filter(|_| map.is_restoring()) {
            let other = RestoreError::OtherBackup { backup: begun.backup.clone() };
            return if begun.backup == self.backup { Ok(edit.recorded()) } else { Err(other) };
        }
        if !map.streams.is_empty() {
            return Err(RestoreError::NotEmpty { streams: map.streams.len() as u64 });
        }
        let (generation, previous) = (self.generation, map.restore().map_or(0, |restore| restore.generation));
        if generation <= previous || generation > Counter::GENERATION_MAX {
            let most = Counter::GENERATION_MAX;
            return Err(invalid(format!("generation {generation} must be above {previous} and at most {most}")));
        }
        let accounts = self.accounts.load().map_err(invalid)?;
        apply_if_valid(edit, |edit| accounts.accounts().for_each(|account| edit.put_account(account.clone())))?;
        edit.put_restore(Restore { backup: self.backup, generation, stage: RestoreStage::Importing });
        Ok(edit.recorded())
    }
}

impl Gated for RestoreStream {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RestoreError> {
        let catalog = edit.catalog();
        if !catalog.map.is_restoring() {
            return Err(invalid("no restore is in progress"));
        }
        let image = self.image.load().map_err(invalid)?;
        let stream = image.streams().next().ok_or_else(|| invalid("the image has no stream"))?;
        let header = &stream.stream;
        let named = catalog.map.stream_named(header.account, &header.name).map(|named| named.stream.uid);
        if named == Some(header.uid) {
            return Ok(edit.recorded());
        }
        if named.is_some() || catalog.map.stream(header.uid).is_some() {
            return Err(invalid(format!("another stream has the name or the uid of {}", header.name)));
        }
        let has_ids_in_range = header.uid.0.max(header.version.0) <= ID_MAX;
        if header.status != StreamStatus::Active || stream.open_count() == 0 || !has_ids_in_range {
            return Err(invalid(format!("the image of stream {} is corrupt", header.name)));
        }
        let adopted = adopted(catalog, stream, self.retention_min);
        apply_if_valid(edit, |edit| edit.add_restored_stream(adopted.clone()))?;
        Ok(edit.recorded())
    }
}

impl Gated for FinishRestore {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RestoreError> {
        let restore = edit.catalog().map.restore().cloned().ok_or_else(|| invalid("no restore is in progress"))?;
        if restore.backup != self.backup {
            return Err(RestoreError::OtherBackup { backup: restore.backup });
        }
        if restore.stage == RestoreStage::Importing {
            edit.put_restore(Restore { stage: RestoreStage::Finished, ..restore });
        }
        Ok(edit.recorded())
    }
}

/// The stream with this cluster's groups. Its policies get new ids, because gateways cache policies by id and may hold
/// those of deleted streams.
fn adopted(catalog: &Catalog, stream: &StreamMap, retention_min: Duration) -> StreamMap {
    let groups = place_stream(catalog, stream.open_count());
    let open = stream.open_shards().zip(&groups);
    let closed = stream.shards().iter().filter(|shard| !shard.is_open()).zip(groups.iter().cycle());
    let shards = open.chain(closed).map(|(shard, group)| Shard { group: *group, ..*shard }).collect();
    let (mut header, mut policies) = (stream.stream.clone(), stream.policy_rows().clone());
    header.retention = header.retention.max(retention_min).min(RETENTION_MAX);
    header.version = header.version.max(catalog.map.version());
    for policy in policies.values_mut().filter_map(|row| row.policy.as_mut()) {
        header.version = MapVersion(header.version.0 + 1);
        policy.id = header.version;
    }
    stream.with_stream(header).with_shards(shards).with_policies(policies)
}

/// Applies `change` if it keeps the invariants. An image comes from outside, so a copy of the catalog takes the change
/// first. The copy has no streams, which keeps the check short.
fn apply_if_valid(edit: &mut Edit<'_>, change: impl Fn(&mut Edit<'_>)) -> Result<(), RestoreError> {
    let catalog = edit.catalog();
    let map = Arc::new(catalog.map.without_streams());
    let mut copy = Catalog { shard_counts: ShardCounts::of(&map), map, ..catalog.clone() };
    let mut rows = Vec::new();
    let mut trial = Edit::new(&mut copy, &mut rows);
    change(&mut trial);
    trial.finish(catalog.changed_at());
    copy.check().map_err(invalid)?;
    change(edit);
    Ok(())
}
