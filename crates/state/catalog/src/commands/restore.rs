//! Restores a backup's streams and account settings. All commands are idempotent.

use crate::catalog::{Catalog, ShardCounts};
use crate::commands::begin_delete_stream_by_uid::BeginDeleteStreamByUid;
use crate::commands::checks::Gated;
use crate::commands::declare::{command, command_errors};
use crate::edit::Edit;
use crate::feature_level::{
    DISTRIBUTION_LEVEL, QUEUES_LEVEL, STORAGE_LIMITS_LEVEL, STREAM_LIMITS_LEVEL, STREAM_RESTORE_LEVEL, TIERING_LEVEL,
    UPGRADE_ADVICE,
};
use crate::image::Image;
use crate::placement::place_stream;
use crate::recorded::Recorded;
use crate::restore::{RESTORE_REMEDY, Restore, RestoreStage};
use crate::shard_map::ShardMap;
use crate::stream::capacity::Distribution;
use crate::stream::shard::Shard;
use crate::stream::{StreamMap, StreamStatus};
use crate::tier::Tiering;
use anabranch_types::limits::RETENTION_MAX;
use anabranch_types::{AccountId, Counter, MapVersion, StreamLimits, StreamName, StreamUid};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// No cluster reaches a higher stream uid or map version. The limit keeps the counters from overflowing.
const ID_MAX: u64 = 1 << 62;
/// The length at which the reason of a rejection is cut.
const REASON_CHARS_MAX: usize = 1_000;

command! {
    /// Begins a restore in a cluster that has no streams.
    pub struct BeginRestore -> Result<Recorded, RestoreError> {
        pub backup: String,
        /// Above that of the cluster's previous restore. A repeated command keeps the first one's.
        pub generation: u8,
        /// From [`Image::of_accounts`].
        pub accounts: Image,
    }
}

command! {
    /// Begins a restore of chosen streams, in a cluster that has none of their names.
    pub struct BeginStreamRestore -> Result<Recorded, RestoreError> {
        pub backup: String,
        /// As in [`BeginRestore`].
        pub generation: u8,
        /// At least one.
        pub streams: BTreeSet<(AccountId, StreamName)>,
    }
}

command! {
    /// Adds a stream, and assigns its shards to this cluster's groups. The stream stays hidden until [`FinishRestore`].
    pub struct RestoreStream -> Result<Recorded, RestoreError> {
        /// From [`Image::of_stream`].
        pub image: Image,
        /// A shorter retention period is raised to this one.
        pub retention_min: Duration,
    }
}

command! {
    /// Like [`RestoreStream`], in either kind of restore. The stream gets a new uid if the cluster has used its old
    /// one, so that no late request about a deleted stream reaches it.
    pub struct AdoptStream -> Result<Recorded, RestoreError> {
        pub image: Image,
        pub retention_min: Duration,
    }
}

command! {
    /// Publishes the restored streams, once their groups have all records.
    pub struct FinishRestore -> Result<Recorded, RestoreError> {
        pub backup: String,
    }
}

command! {
    /// Starts to delete a stream whose shards are sealed and empty, unless a reshard may have added others.
    pub struct BeginDeleteUnchangedStream -> Result<Recorded, RestoreError> {
        pub uid: StreamUid,
        /// The stream's version when its shards were listed.
        pub version: MapVersion,
    }
}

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
        /// Another restore is pending.
        #[error("backup {backup} is partly restored: {}", RESTORE_REMEDY)]
        4 => OtherBackup {
            backup: String,
        },
        /// The command is out of order, or its image is corrupt.
        #[error("cannot restore: {reason}")]
        5 => Invalid {
            reason: String,
        },
        /// A chosen stream has the name of one in the cluster.
        #[error(
            "stream {name} exists, and a restore never overwrites one: choose another name with --as. Deleting the \
             stream instead loses its records since the backup"
        )]
        6 => Exists {
            name: StreamName,
        },
    }
}

pub(super) fn invalid(reason: impl ToString) -> RestoreError {
    RestoreError::Invalid { reason: reason.to_string().chars().take(REASON_CHARS_MAX).collect() }
}

impl Gated for BeginDeleteUnchangedStream {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RestoreError> {
        if edit.catalog().map.stream(self.uid).is_some_and(|map| map.stream.version == self.version) {
            BeginDeleteStreamByUid { uid: self.uid }.change(edit).map_err(invalid)?;
        }
        Ok(edit.recorded())
    }
}

impl Gated for BeginRestore {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RestoreError> {
        let BeginRestore { backup, generation, accounts } = self;
        let restore = Restore { backup, generation, stage: RestoreStage::Importing, streams: BTreeSet::new() };
        let map = edit.catalog().shard_map();
        if has_begun(&map, &restore)? {
            return Ok(edit.recorded());
        }
        if !map.streams.is_empty() {
            return Err(RestoreError::NotEmpty { streams: map.streams.len() as u64 });
        }
        check_generation(&map, generation)?;
        let accounts = accounts.load().map_err(invalid)?;
        apply_if_valid(edit, |edit| accounts.accounts().for_each(|account| edit.put_account(account.clone())))?;
        edit.put_restore(restore);
        Ok(edit.recorded())
    }
}

impl Gated for BeginStreamRestore {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RestoreError> {
        let BeginStreamRestore { backup, generation, streams } = self;
        if streams.is_empty() {
            return Err(invalid("no stream is chosen"));
        }
        let restore = Restore { backup, generation, stage: RestoreStage::Importing, streams };
        let map = edit.catalog().shard_map();
        if has_begun(&map, &restore)? {
            return Ok(edit.recorded());
        }
        if let Some((_, name)) =
            restore.streams.iter().find(|(account, name)| map.stream_named(*account, name).is_some())
        {
            return Err(RestoreError::Exists { name: name.clone() });
        }
        check_generation(&map, generation)?;
        edit.put_restore(restore);
        Ok(edit.recorded())
    }
}

impl Gated for RestoreStream {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RestoreError> {
        let catalog = edit.catalog();
        if !catalog.map.is_restoring() {
            return Err(invalid("no restore is in progress"));
        }

        let stream = stream_to_add(catalog, &self.image)?;
        let header = &stream.stream;
        let named = catalog.map.stream_named(header.account, &header.name).map(|named| named.stream.uid);
        if named == Some(header.uid) {
            return Ok(edit.recorded());
        }

        // The uid of a deleted stream can name a folder of the tier that waits for its deletion.
        let was_used = catalog.map.tier_garbage().keys().any(|of| of.cluster.is_none() && of.stream == header.uid);
        if named.is_some()
            || was_used
            || catalog.map.stream(header.uid).is_some()
            || catalog.map.is_splitting(header.uid)
        {
            return Err(invalid(format!("another stream has the name or the uid of {}", header.name)));
        }

        add(edit, &stream, header.uid, self.retention_min)
    }
}

impl Gated for AdoptStream {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RestoreError> {
        let catalog = edit.catalog();
        let stream = stream_to_add(catalog, &self.image)?;
        if catalog.map.stream_named(stream.stream.account, &stream.stream.name).is_some() {
            return Ok(edit.recorded());
        }
        let uid = stream.stream.uid.max(catalog.counters.next_stream);
        add(edit, &stream, uid, self.retention_min)
    }
}

impl Gated for FinishRestore {
    fn change(self, edit: &mut Edit<'_>) -> Result<Recorded, RestoreError> {
        let restore = edit.catalog().map.restore().cloned().ok_or_else(|| invalid("no restore is in progress"))?;
        if restore.backup != self.backup {
            return Err(RestoreError::OtherBackup { backup: restore.backup });
        }
        match restore.stage {
            RestoreStage::Importing => edit.put_restore(Restore { stage: RestoreStage::Finished, ..restore }),
            RestoreStage::Finished => {}
            RestoreStage::Cancelling | RestoreStage::Cancelled => return Err(invalid("the restore was cancelled")),
        }
        Ok(edit.recorded())
    }
}

/// Whether `wanted` is the pending restore. Fails if another one is pending.
fn has_begun(map: &ShardMap, wanted: &Restore) -> Result<bool, RestoreError> {
    let Some(begun) = map.pending_restore() else { return Ok(false) };
    let is_same = (&begun.backup, &begun.streams, begun.stage) == (&wanted.backup, &wanted.streams, wanted.stage);
    if is_same { Ok(true) } else { Err(RestoreError::OtherBackup { backup: begun.backup.clone() }) }
}

fn check_generation(map: &ShardMap, generation: u8) -> Result<(), RestoreError> {
    let previous = map.generation();
    let most = Counter::GENERATION_MAX;
    if generation <= previous || generation > most {
        return Err(invalid(format!("generation {generation} must be above {previous} and at most {most}")));
    }
    Ok(())
}

/// The stream of `image`, if the pending restore may add it.
fn stream_to_add(catalog: &Catalog, image: &Image) -> Result<Arc<StreamMap>, RestoreError> {
    let restore = catalog.map.restore().filter(|restore| restore.stage == RestoreStage::Importing);
    let restore = restore.ok_or_else(|| invalid("no restore is in progress"))?;
    let image = image.load().map_err(invalid)?;
    let stream = image.streams().next().ok_or_else(|| invalid("the image has no stream"))?;
    let name = &stream.stream.name;
    if !restore.covers(stream.stream.account, name) {
        return Err(invalid(format!("stream {name} is not part of the restore")));
    }

    let require_level = |level: u16, uses_feature: bool| {
        if uses_feature && catalog.feature_level() < level {
            return Err(invalid(format!("stream {name} needs feature level {level}: {UPGRADE_ADVICE}")));
        }
        Ok(())
    };
    // Older builds cannot read the row of a key with an origin, and reject the image too.
    require_level(STREAM_RESTORE_LEVEL, stream.data_keys().any(|key| key.origin.is_some()))?;
    require_level(DISTRIBUTION_LEVEL, stream.distribution() != Distribution::default())?;
    require_level(STREAM_LIMITS_LEVEL, stream.stream.limits != StreamLimits::Default)?;
    require_level(QUEUES_LEVEL, stream.all_attachments().next().is_some())?;
    require_level(STORAGE_LIMITS_LEVEL, stream.stream.has_storage_limits())?;
    require_level(TIERING_LEVEL, stream.stream.tiering != Tiering::Never)?;
    Ok(Arc::clone(stream))
}

fn add(
    edit: &mut Edit<'_>,
    stream: &StreamMap,
    uid: StreamUid,
    retention_min: Duration,
) -> Result<Recorded, RestoreError> {
    let header = &stream.stream;
    let has_ids_in_range = header.uid.0.max(header.version.0) <= ID_MAX;
    if header.status != StreamStatus::Active || stream.open_count() == 0 || !has_ids_in_range {
        return Err(invalid(format!("the image of stream {} is corrupt", header.name)));
    }
    let adopted = adopted(edit.catalog(), &with_uid(stream, uid), retention_min);
    apply_if_valid(edit, |edit| edit.add_restored_stream(adopted.clone()))?;
    Ok(edit.recorded())
}

/// The stream under `uid`. Its data keys stay bound to the uid that they were generated for.
fn with_uid(stream: &StreamMap, uid: StreamUid) -> StreamMap {
    let mut header = stream.stream.clone();
    let mut encryption = stream.encryption().clone();
    if uid != header.uid {
        encryption.keys.values_mut().for_each(|key| key.origin = Some(key.bound_to(header.uid)));
    }
    header.uid = uid;
    stream.with_stream(header).with_encryption(encryption)
}

/// The stream with this cluster's groups. Its policies get new ids, because gateways cache policies by id and may hold
/// those of deleted streams.
fn adopted(catalog: &Catalog, stream: &StreamMap, retention_min: Duration) -> StreamMap {
    let retention = stream.stream.retention.max(retention_min).min(RETENTION_MAX);
    let groups = place_stream(catalog, stream.open_count(), retention, stream.stream.limits);
    let open = stream.open_shards().zip(&groups);
    let closed = stream.shards().iter().filter(|shard| !shard.is_open()).zip(groups.iter().cycle());
    let shards = open.chain(closed).map(|(shard, group)| Shard { group: *group, ..*shard }).collect();

    let mut header = stream.stream.clone();
    let mut policies = stream.policy_rows().clone();
    header.retention = retention;
    if catalog.map.active_tier().is_none() || header.tiering == Tiering::Stopped {
        header.tiering = Tiering::Never;
    }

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
