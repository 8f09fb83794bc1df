//! The only way for commands to change the catalog. Each change updates both memory and the rows.

mod streams;

use crate::account::Account;
use crate::catalog::Catalog;
use crate::cluster::Cluster;
use crate::cluster::group::{Group, Replica, ReplicaState};
use crate::cluster::node::Node;
use crate::cluster::token_key::TokenKeys;
use crate::codec::RowValue;
use crate::commands::NodeLimits;
use crate::erasure::Erasure;
use crate::group_changes::GroupChanges;
use crate::limits::DELETED_STREAMS_MAX;
use crate::recorded::Recorded;
use crate::recovery::{GroupRecovery, Recovery};
use crate::restore::Restore;
use crate::rows::{CreatedFloor, RowKey, RowMutation, encode_value};
use crate::shard_map::ShardMap;
use crate::stream::Stream;
use crate::stream::deleted::DeletedStream;
use crate::tier::{TierFolder, TierSettings};
use anabranch_types::{AccountId, GroupId, MapVersion, NodeId, ReplicaId, ShardId, StreamName, StreamUid, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The changes of one command. There is no undo, so a command must validate before it changes anything.
pub(crate) struct Edit<'a> {
    catalog: &'a mut Catalog,
    rows: &'a mut Vec<RowMutation>,
    rows_before: usize,
    map_changed: bool,
}

impl<'a> Edit<'a> {
    pub fn new(catalog: &'a mut Catalog, rows: &'a mut Vec<RowMutation>) -> Self {
        let rows_before = rows.len();
        Edit { catalog, rows, rows_before, map_changed: false }
    }

    /// The catalog with the changes so far.
    pub fn catalog(&self) -> &Catalog {
        self.catalog
    }

    /// The map's version once this command is applied, if it changes the map.
    pub fn next_version(&self) -> MapVersion {
        MapVersion(self.catalog.counters.map_version.0 + 1)
    }

    /// Whether nothing was changed so far.
    pub fn is_empty(&self) -> bool {
        self.rows.len() == self.rows_before
    }

    pub fn take_group_id(&mut self) -> GroupId {
        let id = self.catalog.counters.next_group;
        self.catalog.counters.next_group = GroupId(id.0 + 1);
        id
    }

    pub fn take_replica_id(&mut self) -> ReplicaId {
        let id = self.catalog.counters.next_replica;
        self.catalog.counters.next_replica = ReplicaId(id.0 + 1);
        id
    }

    pub fn take_node_id(&mut self) -> NodeId {
        let id = self.catalog.counters.next_node;
        self.catalog.counters.next_node = NodeId(id.0 + 1);
        id
    }

    /// Reserves the id that the first node chose before the catalog existed.
    pub fn reserve_node_id(&mut self, node: NodeId) {
        let next = &mut self.catalog.counters.next_node;
        *next = (*next).max(NodeId(node.0 + 1));
    }

    /// The counters are stored only if the command also changes a row.
    pub fn reserve_stream_uid(&mut self, uid: StreamUid) {
        let next = &mut self.catalog.counters.next_stream;
        *next = (*next).max(StreamUid(uid.0 + 1));
    }

    pub fn take_stream_uid(&mut self) -> StreamUid {
        let uid = self.catalog.counters.next_stream;
        self.catalog.counters.next_stream = StreamUid(uid.0 + 1);
        uid
    }

    /// Skips the ids and versions that lost entries may have assigned. Call it before any other change.
    pub fn skip_ids(&mut self) {
        let counters = &mut self.catalog.counters;
        counters.next_node.0 += 100;
        counters.next_group.0 += 100;
        counters.next_replica.0 += 100_000;
        counters.next_stream.0 += 1_000_000;
        counters.map_version.0 += 10_000_000;
    }

    pub fn put_cluster(&mut self, cluster: Cluster) {
        debug_assert!(
            self.catalog.cluster.as_ref().is_none_or(|old| old.feature_level <= cluster.feature_level),
            "D15: the feature level never falls"
        );
        self.put(RowKey::Cluster, &cluster);
        self.catalog.cluster = Some(cluster);
    }

    pub fn put_token_keys(&mut self, keys: TokenKeys) {
        debug_assert!(
            self.catalog.token_keys.as_ref().is_none_or(|old| old.current.id < keys.current.id),
            "the ids of token keys rise"
        );
        self.put(RowKey::TokenKeys, &keys);
        self.catalog.token_keys = Some(keys);
    }

    pub fn put_node(&mut self, node: Node) {
        debug_assert!(node.id < self.catalog.counters.next_node, "node ids are below their counter");
        self.put(RowKey::Node(node.id), &node);
        Arc::make_mut(&mut self.map().nodes).insert(node.id, node);
    }

    /// Changes nothing if the catalog already has `limits` for the node.
    pub fn put_node_limits(&mut self, node: NodeId, limits: NodeLimits) {
        let mut nodes = self.catalog.map.limited_nodes.clone();
        let has_changed = match limits {
            NodeLimits::Off => nodes.remove(&node),
            NodeLimits::Enforced => nodes.insert(node),
        };
        if has_changed {
            self.put_set(RowKey::LimitedNodes, &nodes);
            self.map().limited_nodes = nodes;
        }
    }

    pub fn put_group(&mut self, group: Group) {
        debug_assert!(group.id < self.catalog.counters.next_group, "group ids are below their counter");
        debug_assert!(
            group.replicas.iter().filter(|replica| replica.state.is_changing()).count() <= 1,
            "at most one replica is joining or leaving: {group:?}"
        );

        self.put(RowKey::Group(group.id), &group);
        if self.catalog.map.is_data_group(group.id) {
            self.catalog.shard_counts.open_by_group.entry(group.id).or_insert(0);
            self.require_erasure_of_new_replicas(&group);
        }
        Arc::make_mut(&mut self.map().groups).insert(group.id, group);
        self.update_unwritten_group();
    }

    fn require_erasure_of_new_replicas(&mut self, group: &Group) {
        let Some(before) = self.catalog.map.group(group.id) else { return };
        let new = group.replicas.iter().filter(|replica| before.replicas.iter().all(|old| old.id != replica.id));
        let nodes: Vec<NodeId> = new.map(|replica| replica.node).collect();
        let version = self.next_version();
        self.change_erasure(|erasure| nodes.into_iter().for_each(|node| erasure.add_receiver(node, version)));
    }

    /// Writes nothing if `change` has no effect, so that commands of lower feature levels can call it.
    pub fn change_erasure(&mut self, change: impl FnOnce(&mut Erasure)) {
        let mut erasure = self.catalog.map.erasure().clone();
        change(&mut erasure);
        if erasure != *self.catalog.map.erasure {
            self.put(RowKey::Erasure, &erasure);
            self.map().erasure = Arc::new(erasure);
        }
    }

    pub fn remove_group(&mut self, group: GroupId) {
        debug_assert!(!self.catalog.map.holds_shards(group), "I1: only a group without shards is removed");
        self.delete(RowKey::Group(group));
        self.catalog.shard_counts.open_by_group.remove(&group);
        Arc::make_mut(&mut self.map().groups).remove(&group);
        if self.map().coordination_group.take_if(|id| *id == group).is_some() {
            self.delete(RowKey::CoordinationGroup);
        }
        self.update_unwritten_group();
    }

    pub fn put_unwritten_group(&mut self, group: GroupId) {
        self.put(RowKey::UnwrittenGroup, &group);
        self.map().unwritten_group = Some(group);
    }

    /// Clears the mark of the unwritten group once it is replicated or gone. That depends on the sizes of the data
    /// groups, so a change of any group can clear it.
    fn update_unwritten_group(&mut self) {
        let map = &self.catalog.map;
        if map.unwritten_group.is_some_and(|id| map.group(id).is_none() || map.is_replicated(id)) {
            self.delete(RowKey::UnwrittenGroup);
            self.map().unwritten_group = None;
        }
    }

    /// Writes nothing if `change` has no effect, so that commands of lower feature levels can call it.
    pub fn change_groups(&mut self, change: impl FnOnce(&mut GroupChanges)) {
        let mut changes = GroupChanges::clone(&self.catalog.map.group_changes);
        change(&mut changes);
        if changes == *self.catalog.map.group_changes {
            return;
        }
        if changes == GroupChanges::default() {
            self.delete(RowKey::GroupChanges);
        } else {
            self.put(RowKey::GroupChanges, &changes);
        }
        self.map().group_changes = Arc::new(changes);
    }

    pub fn put_coordination_group(&mut self, group: Group) {
        self.put(RowKey::CoordinationGroup, &group.id);
        self.map().coordination_group = Some(group.id);
        self.put_group(group);
    }

    pub fn put_busy_groups(&mut self, groups: BTreeSet<GroupId>) {
        self.put_set(RowKey::BusyGroups, &groups);
        self.map().busy_groups = groups;
    }

    pub fn put_aged_groups(&mut self, groups: BTreeSet<GroupId>) {
        self.put_set(RowKey::AgedGroups, &groups);
        self.map().aged_groups = groups;
    }

    pub fn put_unavailable_groups(&mut self, groups: BTreeSet<GroupId>) {
        self.put_set(RowKey::UnavailableGroups, &groups);
        self.map().unavailable_groups = groups;
    }

    /// Changes the groups that must drop the stream `uid` after it has left the catalog.
    pub fn change_pending_drop(&mut self, uid: StreamUid, change: impl FnOnce(&mut BTreeSet<GroupId>)) {
        let before = self.catalog.map.pending_drops.get(&uid).cloned().unwrap_or_default();
        let mut groups = before.clone();
        change(&mut groups);
        if groups == before {
            return;
        }
        self.put_set(RowKey::PendingDrop(uid), &groups);
        let drops = Arc::make_mut(&mut self.map().pending_drops);
        if groups.is_empty() {
            drops.remove(&uid);
        } else {
            drops.insert(uid, groups);
        }
    }

    /// The empty set has no row.
    fn put_set<T>(&mut self, key: RowKey, set: &BTreeSet<T>)
    where
        BTreeSet<T>: RowValue,
    {
        if set.is_empty() { self.delete(key) } else { self.put(key, set) }
    }

    pub fn put_account(&mut self, account: Account) {
        self.put(RowKey::Account(account.id), &account);
        Arc::make_mut(&mut self.map().accounts).insert(account.id, account);
    }

    /// Changes a replica's state. A move ends when any replica starts to leave, or when the group has an odd number of
    /// members and thus none to spare.
    pub fn set_replica_state(&mut self, group: &Group, replica: ReplicaId, state: ReplicaState) {
        let mut group = group.clone();
        for own in group.replicas.iter_mut().filter(|own| own.id == replica) {
            own.state = state;
        }
        if state == ReplicaState::Leaving || !group.members().count().is_multiple_of(2) {
            group.replacement = None;
        }
        self.put_group(group);
    }

    pub fn add_replica(&mut self, group: &Group, node: NodeId, state: ReplicaState) -> ReplicaId {
        let id = self.take_replica_id();
        let mut group = group.clone();
        group.replicas.push(Replica { id, node, state });
        self.put_group(group);
        id
    }

    /// Removes the replicas of `group` for which `keep` is false.
    pub fn forget_replicas(&mut self, group: &Group, keep: impl Fn(&Replica) -> bool) {
        let mut group = group.clone();
        group.replicas.retain(keep);
        self.put_group(group);
    }

    pub fn remove_node(&mut self, node: NodeId) {
        debug_assert!(
            self.catalog.map.groups().all(|group| group.replica_on(node).is_none()),
            "only a node without replicas is removed"
        );
        self.put_node_limits(node, NodeLimits::Off);
        self.change_erasure(|erasure| drop(erasure.nodes.remove(&node)));
        self.delete(RowKey::Node(node));
        Arc::make_mut(&mut self.map().nodes).remove(&node);
    }

    /// Raises the cluster's feature level to the lowest level of its nodes, and returns it. Never lowers it (D15).
    ///
    /// # Panics
    /// If the cluster is not bootstrapped.
    pub fn raise_feature_level(&mut self) -> u16 {
        let cluster = self.catalog.cluster.clone().expect("the command checked that the cluster is bootstrapped");
        let lowest = self.catalog.map.nodes().map(|node| node.feature_level).min();
        let feature_level = cluster.feature_level.max(lowest.expect("a bootstrapped cluster has nodes"));
        if feature_level > cluster.feature_level {
            self.put_cluster(Cluster { feature_level, ..cluster });
        }
        feature_level
    }

    /// The map version that contains this command's change, or that already contained it.
    pub fn recorded(&self) -> Recorded {
        Recorded { version: if self.map_changed { self.next_version() } else { self.catalog.map.version } }
    }

    pub fn put_floor(&mut self, account: AccountId, name: StreamName, floor: CreatedFloor) {
        debug_assert!(
            self.catalog.floors.get(&(account, name.clone())).is_none_or(|old| old.created_s <= floor.created_s),
            "D5: the floor of a stream name never falls"
        );
        self.put(RowKey::CreatedFloor(account, name.clone()), &floor);
        self.catalog.floors.insert((account, name), floor);
    }

    pub fn remove_floor(&mut self, account: AccountId, name: StreamName) {
        if self.catalog.floors.remove(&(account, name.clone())).is_some() {
            self.delete(RowKey::CreatedFloor(account, name));
        }
    }

    /// Records the call that created a stream that is now deleted. At the limit it forgets the oldest stream, whose
    /// call is the least likely to be retried.
    pub fn put_deleted_stream(&mut self, stream: &Stream) {
        let row = DeletedStream { account: stream.account, name: stream.name.clone(), request: stream.request };
        self.put(RowKey::DeletedStream(stream.uid), &row);
        let deleted = Arc::make_mut(&mut self.map().deleted);
        deleted.insert(stream.uid, row);
        if deleted.len() > DELETED_STREAMS_MAX
            && let Some((oldest, _)) = deleted.pop_first()
        {
            self.delete(RowKey::DeletedStream(oldest));
        }
    }

    pub fn put_restore(&mut self, restore: Restore) {
        self.put(RowKey::Restore, &restore);
        self.map().restore = Some(restore);
    }

    pub fn change_recovery(&mut self, change: impl FnOnce(&mut Recovery)) {
        let mut recovery = Recovery::clone(&self.catalog.map.recovery);
        change(&mut recovery);
        debug_assert!(recovery.generation >= self.catalog.map.recovery.generation, "I3: the generation never falls");
        self.put(RowKey::Recovery, &recovery);
        self.map().recovery = Arc::new(recovery);
    }

    pub fn put_group_recovery(&mut self, group: GroupId, own: GroupRecovery) {
        self.change_recovery(|recovery| drop(recovery.groups.insert(group, own)));
    }

    pub fn put_tier(&mut self, settings: TierSettings) {
        self.put(RowKey::Tier, &settings);
        self.map().tier = Some(Arc::new(settings));
    }

    pub fn put_tier_garbage(&mut self, folder: TierFolder, since: Option<Timestamp>) {
        self.put(RowKey::TierGarbage(folder), &since);
        Arc::make_mut(&mut self.map().tier_garbage).insert(folder, since);
    }

    /// Lets the sweep delete the objects of a stream, or of one of its shards.
    pub fn abandon_tier_folders(&mut self, uid: StreamUid, shard: Option<ShardId>) {
        for folder in self.catalog.map.tier_folders(uid, shard) {
            self.put_tier_garbage(folder, None);
        }
        if shard.is_none() && self.catalog.map.tier_sources.contains_key(&uid) {
            self.delete(RowKey::TierSources(uid));
            Arc::make_mut(&mut self.map().tier_sources).remove(&uid);
        }
    }

    pub fn put_tier_sources(&mut self, uid: StreamUid, folders: BTreeSet<TierFolder>) {
        self.put(RowKey::TierSources(uid), &folders);
        Arc::make_mut(&mut self.map().tier_sources).insert(uid, folders);
    }

    pub fn remove_tier_garbage(&mut self, folder: TierFolder) {
        if self.catalog.map.tier_garbage.contains_key(&folder) {
            self.delete(RowKey::TierGarbage(folder));
            Arc::make_mut(&mut self.map().tier_garbage).remove(&folder);
        }
    }

    pub fn put_backup_interval(&mut self, interval: std::time::Duration) {
        self.put(RowKey::BackupInterval, &interval);
        self.map().backup_interval = Some(interval);
    }

    pub fn put_last_backup(&mut self, began: Timestamp) {
        self.put(RowKey::LastBackup, &began);
        self.map().last_backup = Some(began);
    }

    /// Completes the command at `log_index`, and writes the counters row if anything changed.
    pub fn finish(self, log_index: u64) {
        if self.is_empty() {
            return;
        }
        if self.map_changed {
            let version = self.next_version();
            self.catalog.counters.map_version = version;
            let map = Arc::make_mut(&mut self.catalog.map);
            map.version = version;
            map.next_node = self.catalog.counters.next_node;
        }
        self.catalog.counters.changed_at = log_index;
        let value = encode_value(&self.catalog.counters);
        self.rows.push(RowMutation::Put { key: RowKey::Counters.encode(), value });
    }

    fn map(&mut self) -> &mut ShardMap {
        self.map_changed = true;
        Arc::make_mut(&mut self.catalog.map)
    }

    fn delete(&mut self, key: RowKey) {
        self.rows.push(RowMutation::Delete { key: key.encode() });
    }

    fn put<V: RowValue>(&mut self, key: RowKey, value: &V) {
        self.rows.push(RowMutation::Put { key: key.encode(), value: encode_value(value) });
    }
}
