//! The state of the metadata group, and its queries.

use crate::cluster::token_key::TokenKeys;
use crate::cluster::{Cluster, Counters};
use crate::rows::{CreatedFloor, RowKey, encode_value};
use crate::shard_map::ShardMap;
use crate::stream::encryption::EncryptionSetting;
use crate::stream::{StreamMap, StreamStatus};
use anabranch_types::{AccountId, ClusterId, GroupId, Incarnation, NodeId, ReplicaId, StreamName};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The cluster's replicated metadata: nodes, groups, streams and shards.
///
/// It is a pure function of the applied commands, so all replicas are equal. [`Catalog::hash`] compares them (I9).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Catalog {
    pub(crate) cluster: Option<Cluster>,
    pub(crate) counters: Counters,
    pub(crate) token_keys: Option<TokenKeys>,
    /// The highest creation second that deleted streams used, by name.
    pub(crate) floors: BTreeMap<(AccountId, StreamName), CreatedFloor>,
    pub(crate) map: Arc<ShardMap>,
    pub(crate) shard_counts: ShardCounts,
}

/// Shard counts derived from the map. They are not stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ShardCounts {
    /// Open shards per data group, counting pending rounds as committed. Every data group has an entry.
    pub open_by_group: BTreeMap<GroupId, u32>,
    /// [`StreamMap::counted_shards`], summed for each account that has streams.
    pub open_by_account: BTreeMap<AccountId, u32>,
}

/// A stream with a pending change that a controller must complete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unfinished {
    /// Create its shards in their groups, then propose `ActivateStream`.
    Create(Arc<StreamMap>),
    /// Drop its shards from their groups, then propose `FinishDeleteStream`.
    Delete(Arc<StreamMap>),
    /// Run its current round, or the next round towards its target.
    Reshard(Arc<StreamMap>),
    /// Send the pending retention to its groups, then propose `FinishRetention`.
    Retain(Arc<StreamMap>),
}

impl Catalog {
    /// The id of the metadata group's first replica, which exists before the catalog does.
    pub const FIRST_METADATA_REPLICA: ReplicaId = ReplicaId(1);

    /// An immutable snapshot of the streams, shards, groups and nodes.
    pub fn shard_map(&self) -> Arc<ShardMap> {
        Arc::clone(&self.map)
    }

    /// The cluster's identity, once it is bootstrapped.
    pub fn cluster(&self) -> Option<&Cluster> {
        self.cluster.as_ref()
    }

    /// The cluster's feature level (D15), or 0 before the bootstrap.
    pub(crate) fn feature_level(&self) -> u16 {
        self.cluster.as_ref().map_or(0, |cluster| cluster.feature_level)
    }

    /// The keys that encrypt tokens, once the cluster is bootstrapped.
    pub fn token_keys(&self) -> Option<&TokenKeys> {
        self.token_keys.as_ref()
    }

    /// Log index of the command that last changed anything; 0 before the first.
    pub fn changed_at(&self) -> u64 {
        self.counters.changed_at
    }

    /// The shards that count against an account's quota. As in AWS, this includes streams that are being created or
    /// deleted, and shards that pending reshards will add.
    pub fn open_shard_count(&self, account: AccountId) -> u32 {
        self.shard_counts.open_by_account.get(&account).copied().unwrap_or(0)
    }

    /// The member with this data directory (D14).
    pub fn node_of(&self, incarnation: Incarnation) -> Option<NodeId> {
        self.map.nodes().find(|node| node.incarnation == incarnation).map(|node| node.id)
    }

    /// Whether the group was retired, or was the child of a cancelled split. Ids are never reused.
    pub(crate) fn has_retired(&self, group: GroupId) -> bool {
        let is_pending = self.map.splits().any(|split| split.child.id == group);
        group < self.counters.next_group && self.map.group(group).is_none() && !is_pending
    }

    pub fn is_of(&self, cluster: ClusterId) -> bool {
        self.cluster.as_ref().is_some_and(|own| own.id == cluster)
    }

    /// The pending work of the controllers, by stream uid. They need no other state to resume after a crash.
    pub fn unfinished(&self) -> Vec<Unfinished> {
        let work = self.map.changing_streams().filter_map(|stream| match stream.stream.status {
            StreamStatus::Creating => Some(Unfinished::Create(Arc::clone(stream))),
            StreamStatus::Deleting => Some(Unfinished::Delete(Arc::clone(stream))),
            StreamStatus::Updating if stream.stream.retention_changes.pending.is_some() => {
                Some(Unfinished::Retain(Arc::clone(stream)))
            }
            StreamStatus::Updating => Some(Unfinished::Reshard(Arc::clone(stream))),
            StreamStatus::Active => None,
        });
        work.collect()
    }

    /// Every row in key order. [`Catalog::load`] rebuilds an equal catalog from them.
    pub fn rows(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let cluster = self.cluster.iter().map(|row| (RowKey::Cluster.encode(), encode_value(row)));
        let counters = (self.counters.changed_at > 0).then_some(&self.counters).into_iter();
        let counters = counters.map(|row| (RowKey::Counters.encode(), encode_value(row)));
        let keys = self.token_keys.iter().map(|row| (RowKey::TokenKeys.encode(), encode_value(row)));
        let nodes = self.map.nodes().map(|row| (RowKey::Node(row.id).encode(), encode_value(row)));
        let groups = self.map.groups().map(|row| (RowKey::Group(row.id).encode(), encode_value(row)));
        let floors = self
            .floors
            .iter()
            .map(|((account, name), row)| (RowKey::CreatedFloor(*account, name.clone()).encode(), encode_value(row)));
        let accounts = self.map.accounts().map(|row| (RowKey::Account(row.id).encode(), encode_value(row)));
        let deleted =
            self.map.deleted.iter().map(|(uid, row)| (RowKey::DeletedStream(*uid).encode(), encode_value(row)));

        let before = cluster.chain(counters).chain(keys).chain(nodes).chain(groups).chain(floors);
        let before = before.chain(self.stream_rows()).chain(accounts).chain(self.coordination_rows());
        let before = before.chain(deleted).chain(self.busy_groups_row()).chain(self.restore_row());
        let before = before.chain(self.last_backup_row()).chain(self.map.outage_rows()).chain(self.limited_nodes_row());
        let before = before.chain(self.map.attachment_rows()).chain(self.map.group_changes_row());
        before.chain(self.map.erasure_row()).chain(self.aged_groups_row()).chain(self.map.tier_rows())
    }

    /// The rows of the streams and their parts, in key order. Attachments sort later, and are not included.
    fn stream_rows(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let streams =
            self.map.streams().map(|row| (RowKey::Stream(row.stream.uid).encode(), encode_value(&row.stream)));
        let shards = self.map.streams().flat_map(|stream| {
            let uid = stream.stream.uid;
            stream.shards().iter().map(move |row| (RowKey::Shard(uid, row.id).encode(), encode_value(row)))
        });

        let histories = self.map.streams().filter_map(|stream| {
            let uid = stream.stream.uid;
            stream.history().map(|row| (RowKey::ReshardHistory(uid).encode(), encode_value(row)))
        });
        let rounds = self.map.streams().filter_map(|stream| {
            let uid = stream.stream.uid;
            stream.round().map(|row| (RowKey::Round(uid).encode(), encode_value(&**row)))
        });

        let consumers = self.map.streams().flat_map(|stream| {
            let uid = stream.stream.uid;
            stream.consumers().map(move |row| (RowKey::Consumer(uid, row.name.clone()).encode(), encode_value(row)))
        });
        let calls = self.map.streams().filter_map(|stream| {
            let uid = stream.stream.uid;
            let calls = &stream.consumer_rows().calls;
            (!calls.recent.is_empty()).then(|| (RowKey::ConsumerCalls(uid).encode(), encode_value(calls)))
        });

        let tags = self.map.streams().filter_map(|stream| {
            let uid = stream.stream.uid;
            stream.tagging().map(|row| (RowKey::Tagging(uid).encode(), encode_value(row)))
        });
        let capacities = self.map.streams().filter_map(|stream| {
            let uid = stream.stream.uid;
            stream.capacity().map(|row| (RowKey::Capacity(uid).encode(), encode_value(row)))
        });
        let monitorings = self.map.streams().filter_map(|stream| {
            let uid = stream.stream.uid;
            stream.monitoring().map(|row| (RowKey::Monitoring(uid).encode(), encode_value(row)))
        });

        let policies = self.map.streams().flat_map(|stream| {
            let uid = stream.stream.uid;
            let policies = stream.policy_rows();
            policies.iter().map(move |(consumer, row)| (RowKey::Policy(uid, *consumer).encode(), encode_value(row)))
        });
        let settings = self.map.streams().filter_map(|stream| {
            let uid = stream.stream.uid;
            let setting = &stream.encryption().setting;
            let is_set = *setting != EncryptionSetting::default();
            is_set.then(|| (RowKey::Encryption(uid).encode(), encode_value(setting)))
        });
        let data_keys = self.map.streams().flat_map(|stream| {
            let uid = stream.stream.uid;
            stream.data_keys().map(move |row| (RowKey::DataKey(uid, row.id).encode(), encode_value(row)))
        });

        let rows = streams.chain(shards).chain(histories).chain(rounds).chain(tags);
        let rows = rows.chain(consumers).chain(calls).chain(policies).chain(settings).chain(data_keys);
        rows.chain(capacities).chain(monitorings)
    }

    fn coordination_rows(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let group = self.map.coordination_group.map(|id| (RowKey::CoordinationGroup.encode(), encode_value(&id)));
        let unwritten = self.map.unwritten_group.map(|id| (RowKey::UnwrittenGroup.encode(), encode_value(&id)));
        group.into_iter().chain(unwritten)
    }

    fn limited_nodes_row(&self) -> Option<(Bytes, Bytes)> {
        let nodes = &self.map.limited_nodes;
        (!nodes.is_empty()).then(|| (RowKey::LimitedNodes.encode(), encode_value(nodes)))
    }

    fn aged_groups_row(&self) -> Option<(Bytes, Bytes)> {
        let groups = &self.map.aged_groups;
        (!groups.is_empty()).then(|| (RowKey::AgedGroups.encode(), encode_value(groups)))
    }

    fn busy_groups_row(&self) -> Option<(Bytes, Bytes)> {
        let groups = &self.map.busy_groups;
        (!groups.is_empty()).then(|| (RowKey::BusyGroups.encode(), encode_value(groups)))
    }

    /// A hash of every row (FNV-1a, 64 bits), for comparing replicas at one log index (I9).
    /// Not secure against an adversary.
    pub fn hash(&self) -> u64 {
        let mut hash = 0xcbf2_9ce4_8422_2325;
        let mut add = |bytes: &[u8]| {
            for byte in bytes {
                hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
            }
        };
        for (key, value) in self.rows() {
            add(&(key.len() as u64).to_be_bytes());
            add(&key);
            add(&(value.len() as u64).to_be_bytes());
            add(&value);
        }
        hash
    }
}

impl ShardCounts {
    /// Counts from scratch.
    pub fn of(map: &ShardMap) -> Self {
        let mut shard_counts = ShardCounts::default();
        for group in map.data_groups() {
            shard_counts.open_by_group.insert(group.id, 0);
        }
        for stream in map.streams() {
            shard_counts.add(stream);
        }
        shard_counts
    }

    /// Counts a stream's open shards.
    pub fn add(&mut self, stream: &StreamMap) {
        for shard in stream.open_after_round() {
            *self.open_by_group.entry(shard.group).or_insert(0) += 1;
        }
        *self.open_by_account.entry(stream.stream.account).or_insert(0) += stream.counted_shards();
    }

    /// Subtracts a stream's open shards.
    ///
    /// # Panics
    /// If they were not counted.
    pub fn remove(&mut self, stream: &StreamMap) {
        for shard in stream.open_after_round() {
            let open = self.open_by_group.get_mut(&shard.group).expect("every data group has an entry");
            *open = open.checked_sub(1).expect("counted when the shard opened");
        }
        let account = stream.stream.account;
        let open = self.open_by_account.get_mut(&account).expect("counted when the stream was created");
        *open = open.checked_sub(stream.counted_shards()).expect("counted when the stream was created");
        if *open == 0 {
            self.open_by_account.remove(&account);
        }
    }
}
