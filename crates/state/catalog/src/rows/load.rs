//! Builds a catalog from its stored rows.

use crate::catalog::{Catalog, ShardCounts};
use crate::check::Violation;
use crate::cluster::Counters;
use crate::codec::DecodeError;
use crate::codec::RowValue;
use crate::erasure::Erasure;
use crate::group_changes::GroupChanges;
use crate::recovery::Recovery;
use crate::rows::{RowKey, decode_value};
use crate::shard_map::ShardMap;
use crate::stream::attachment::Attachment;
use crate::stream::capacity::Capacity;
use crate::stream::consumer::{Consumer, ConsumerCalls, Consumers};
use crate::stream::encryption::{Encryption, EncryptionSetting, StreamKey};
use crate::stream::monitoring::Monitoring;
use crate::stream::policy::Policies;
use crate::stream::reshard::{ReshardHistory, Round};
use crate::stream::shard::Shard;
use crate::stream::tagging::Tagging;
use crate::stream::{Stream, StreamMap};
use anabranch_types::{GroupId, StreamUid};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The rows do not form a valid catalog. Nothing is repaired, and the node stops.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// A key is invalid or unknown.
    #[error("catalog row key {key:02x?} cannot be read: {reason}")]
    Key {
        key: Bytes,
        /// What is wrong with them.
        reason: DecodeError,
    },
    /// A value that cannot be read, or that belongs under another key.
    #[error("catalog row {key:02x?} cannot be read: {reason}")]
    Value { key: Bytes, reason: DecodeError },
    #[error("catalog row {key:02x?} appears twice")]
    Repeated { key: Bytes },
    #[error("rows refer to stream {uid}, which has no stream row")]
    Orphans { uid: StreamUid },
    /// Each row can be read, but together they break an invariant.
    #[error(transparent)]
    Broken(#[from] Violation),
}

/// Rows read so far.
#[derive(Default)]
struct Loading {
    catalog: Catalog,
    map: ShardMap,
    has_counters: bool,
    streams: BTreeMap<StreamUid, Stream>,
    shards: BTreeMap<StreamUid, Vec<Shard>>,
    histories: BTreeMap<StreamUid, ReshardHistory>,
    rounds: BTreeMap<StreamUid, Round>,
    consumers: BTreeMap<StreamUid, Consumers>,
    /// Streams whose `ConsumerCalls` row was read.
    consumer_calls: BTreeSet<StreamUid>,
    taggings: BTreeMap<StreamUid, Tagging>,
    capacities: BTreeMap<StreamUid, Capacity>,
    monitorings: BTreeMap<StreamUid, Monitoring>,
    policies: BTreeMap<StreamUid, Policies>,
    encryptions: BTreeMap<StreamUid, Encryption>,
    /// Streams whose `Encryption` row was read.
    encryption_settings: BTreeSet<StreamUid>,
}

impl Catalog {
    /// Builds a catalog from its rows, in any order. No rows give the empty catalog.
    ///
    /// # Errors
    /// [`LoadError`] if a row is unknown, too new or corrupt, or if the rows together violate an invariant.
    pub fn load(rows: impl Iterator<Item = (Bytes, Bytes)>) -> Result<Self, LoadError> {
        let catalog = Catalog::load_unchecked(rows)?;
        catalog.check()?;
        catalog.check_counter_headroom()?;
        Ok(catalog)
    }

    /// Reads rows that need not form a whole catalog.
    pub(crate) fn load_unchecked(rows: impl Iterator<Item = (Bytes, Bytes)>) -> Result<Self, LoadError> {
        let mut loading = Loading::default();
        for (key, value) in rows {
            loading.take(key, &value)?;
        }
        loading.finish()
    }
}

impl Loading {
    fn take(&mut self, key: Bytes, value: &Bytes) -> Result<(), LoadError> {
        let row = RowKey::decode(&key).map_err(|reason| LoadError::Key { key: key.clone(), reason })?;
        let repeated = match &row {
            RowKey::Cluster => self.catalog.cluster.replace(read(&key, value)?).is_some(),
            RowKey::Counters => {
                self.catalog.counters = read_as(&key, value, |counters: &Counters| counters.changed_at > 0)?;
                std::mem::replace(&mut self.has_counters, true)
            }
            RowKey::TokenKeys => self.catalog.token_keys.replace(read(&key, value)?).is_some(),
            RowKey::CoordinationGroup => self.map.coordination_group.replace(read(&key, value)?).is_some(),
            RowKey::UnwrittenGroup => self.map.unwritten_group.replace(read(&key, value)?).is_some(),
            RowKey::AgedGroups => take_set(&mut self.map.aged_groups, &key, value)?,
            RowKey::BusyGroups => take_set(&mut self.map.busy_groups, &key, value)?,
            RowKey::UnavailableGroups => take_set(&mut self.map.unavailable_groups, &key, value)?,
            RowKey::PendingDrop(uid) => take_set(self.pending_drop(*uid), &key, value)?,
            RowKey::LimitedNodes => take_set(&mut self.map.limited_nodes, &key, value)?,
            RowKey::Restore => self.map.restore.replace(read(&key, value)?).is_some(),
            RowKey::LastBackup => self.map.last_backup.replace(read(&key, value)?).is_some(),
            RowKey::BackupInterval => self.map.backup_interval.replace(read(&key, value)?).is_some(),
            RowKey::Recovery => self.set_recovery(read_as(&key, value, |row: &Recovery| row.generation > 0)?),
            RowKey::Erasure => self.set_erasure(read_as(&key, value, |row: &Erasure| row.last_trim > 0)?),
            RowKey::Tier => self.map.tier.replace(Arc::new(read(&key, value)?)).is_some(),
            RowKey::TierGarbage(folder) => insert_shared(&mut self.map.tier_garbage, *folder, read(&key, value)?),
            RowKey::TierSources(uid) => insert_shared(&mut self.map.tier_sources, *uid, read(&key, value)?),
            RowKey::Node(id) => self.add_node(read_as(&key, value, |node: &crate::Node| node.id == *id)?),
            RowKey::Group(id) => self.add_group(read_as(&key, value, |group: &crate::Group| group.id == *id)?),
            RowKey::GroupChanges => self.set_changes(read_as(&key, value, |row| *row != GroupChanges::default())?),
            RowKey::CreatedFloor(account, name) => {
                self.catalog.floors.insert((*account, name.clone()), read(&key, value)?).is_some()
            }
            RowKey::DeletedStream(uid) => insert_shared(&mut self.map.deleted, *uid, read(&key, value)?),
            RowKey::Stream(uid) => {
                let stream = read_as(&key, value, |stream: &Stream| stream.uid == *uid)?;
                self.streams.insert(*uid, stream).is_some()
            }
            RowKey::Shard(uid, id) => {
                let shard = read_as(&key, value, |shard: &Shard| shard.id == *id)?;
                // check() detects a duplicate shard through the order of ids.
                self.shards.entry(*uid).or_default().push(shard);
                false
            }
            RowKey::ReshardHistory(uid) => self.histories.insert(*uid, read(&key, value)?).is_some(),
            RowKey::Round(uid) => self.rounds.insert(*uid, read(&key, value)?).is_some(),
            RowKey::Consumer(uid, name) => {
                self.add_consumer(*uid, read_as(&key, value, |row: &Consumer| row.name == *name)?)
            }
            RowKey::Attachment(uid, id) => self.attach(*uid, read_as(&key, value, |row: &Attachment| row.id == *id)?),
            RowKey::ConsumerCalls(uid) => {
                let calls = &mut self.consumers.entry(*uid).or_default().calls;
                // An empty list of calls has no row.
                *calls = read_as(&key, value, |calls: &ConsumerCalls| !calls.recent.is_empty())?;
                !self.consumer_calls.insert(*uid)
            }
            RowKey::Tagging(uid) => self.taggings.insert(*uid, read(&key, value)?).is_some(),
            RowKey::Capacity(uid) => self.capacities.insert(*uid, read(&key, value)?).is_some(),
            RowKey::Monitoring(uid) => self.monitorings.insert(*uid, read(&key, value)?).is_some(),
            RowKey::Account(id) => {
                insert_shared(&mut self.map.accounts, *id, read_as(&key, value, |row: &crate::Account| row.id == *id)?)
            }
            RowKey::Policy(uid, consumer) => {
                self.policies.entry(*uid).or_default().insert(*consumer, read(&key, value)?).is_some()
            }
            RowKey::Encryption(uid) => {
                // The default has no row.
                let setting = read_as(&key, value, |row: &EncryptionSetting| *row != EncryptionSetting::default())?;
                self.encryptions.entry(*uid).or_default().setting = setting;
                !self.encryption_settings.insert(*uid)
            }
            RowKey::DataKey(uid, id) => {
                let data_key = read_as(&key, value, |data_key: &StreamKey| data_key.id == *id)?;
                self.encryptions.entry(*uid).or_default().keys.insert(*id, data_key).is_some()
            }
        };

        if repeated { Err(LoadError::Repeated { key }) } else { Ok(()) }
    }

    /// Returns whether the row was read before.
    fn add_consumer(&mut self, uid: StreamUid, row: Consumer) -> bool {
        self.consumers.entry(uid).or_default().by_name.insert(row.name.clone(), row).is_some()
    }

    /// Returns whether the row was read before.
    fn attach(&mut self, uid: StreamUid, row: Attachment) -> bool {
        self.consumers.entry(uid).or_default().attachments.insert(row.id, Arc::new(row)).is_some()
    }

    /// Returns whether the row was read before.
    fn add_node(&mut self, row: crate::Node) -> bool {
        Arc::make_mut(&mut self.map.nodes).insert(row.id, row).is_some()
    }

    /// Returns whether the row was read before.
    fn add_group(&mut self, row: crate::Group) -> bool {
        Arc::make_mut(&mut self.map.groups).insert(row.id, row).is_some()
    }

    /// Returns whether the row was read before.
    fn set_changes(&mut self, row: GroupChanges) -> bool {
        *std::mem::replace(&mut self.map.group_changes, Arc::new(row)) != GroupChanges::default()
    }

    /// Returns whether the row was read before.
    fn set_recovery(&mut self, row: Recovery) -> bool {
        std::mem::replace(&mut self.map.recovery, Arc::new(row)).generation > 0
    }

    /// Returns whether the row was read before.
    fn set_erasure(&mut self, row: Erasure) -> bool {
        std::mem::replace(&mut self.map.erasure, Arc::new(row)).last_trim > 0
    }

    fn pending_drop(&mut self, uid: StreamUid) -> &mut BTreeSet<GroupId> {
        Arc::make_mut(&mut self.map.pending_drops).entry(uid).or_default()
    }

    fn finish(mut self) -> Result<Catalog, LoadError> {
        for (uid, stream) in self.streams {
            let shards = self.shards.remove(&uid).unwrap_or_default();
            let stream = StreamMap::new(stream, shards);
            let stream = stream.with_history(self.histories.remove(&uid)).with_round(self.rounds.remove(&uid));
            let stream = stream.with_consumers(self.consumers.remove(&uid).unwrap_or_default());
            let stream = stream.with_tagging(self.taggings.remove(&uid));
            let stream = stream.with_capacity(self.capacities.remove(&uid));
            let stream = stream.with_monitoring(self.monitorings.remove(&uid));
            let stream = stream.with_policies(self.policies.remove(&uid).unwrap_or_default());
            let stream = stream.with_encryption(self.encryptions.remove(&uid).unwrap_or_default());
            self.map.streams.put(Arc::new(stream));
        }

        let leftover = self.shards.keys().chain(self.histories.keys()).chain(self.rounds.keys());
        let leftover = leftover.chain(self.consumers.keys()).chain(self.taggings.keys());
        let leftover = leftover.chain(self.capacities.keys()).chain(self.monitorings.keys());
        let mut orphans = leftover.chain(self.policies.keys()).chain(self.encryptions.keys());
        if let Some(uid) = orphans.next() {
            return Err(LoadError::Orphans { uid: *uid });
        }

        self.map.version = self.catalog.counters.map_version;
        self.map.next_node = self.catalog.counters.next_node;
        self.catalog.shard_counts = ShardCounts::of(&self.map);
        self.catalog.map = Arc::new(self.map);
        Ok(self.catalog)
    }
}

/// Returns whether the row was read before. The empty set has no row.
fn take_set<T>(into: &mut BTreeSet<T>, key: &Bytes, value: &Bytes) -> Result<bool, LoadError>
where
    BTreeSet<T>: RowValue,
{
    let set = read_as(key, value, |set: &BTreeSet<T>| !set.is_empty())?;
    Ok(!std::mem::replace(into, set).is_empty())
}

fn read<V: RowValue>(key: &Bytes, value: &Bytes) -> Result<V, LoadError> {
    decode_value(value).map_err(|reason| LoadError::Value { key: key.clone(), reason })
}

/// Decodes a value, and checks with `fits` that it belongs under its key.
fn read_as<V: RowValue>(key: &Bytes, value: &Bytes, fits: impl Fn(&V) -> bool) -> Result<V, LoadError> {
    let row: V = read(key, value)?;
    if fits(&row) {
        return Ok(row);
    }
    Err(LoadError::Value { key: key.clone(), reason: DecodeError::Invalid { what: "row of this key" } })
}

/// Returns whether the row was read before.
fn insert_shared<K: Ord + Clone, V: Clone>(rows: &mut Arc<BTreeMap<K, V>>, key: K, value: V) -> bool {
    Arc::make_mut(rows).insert(key, value).is_some()
}
