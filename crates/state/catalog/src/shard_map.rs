//! The shard map: an immutable snapshot of the catalog, by which gateways route without locks.
//!
//! It holds no token keys. Taking a snapshot costs one reference count. The next change copies the stream that it
//! changes and a few tree nodes, or the table of groups, nodes or accounts that it touches.

mod streams;
mod tree;

use self::streams::{Streams, Total};
use crate::account::Account;
use crate::cluster::group::Group;
use crate::cluster::node::{Node, NodeState};
use crate::cluster::roles::NodeRole;
use crate::commands::NodeLimits;
use crate::erasure::Erasure;
use crate::group_changes::GroupChanges;
use crate::recovery::Recovery;
use crate::restore::Restore;
use crate::stream::StreamMap;
use crate::stream::deleted::DeletedStream;
use crate::stream::shard::Shard;
use crate::tier::{TierGarbage, TierSettings, TierSources};
use anabranch_types::{AccountId, GroupId, HashKey, MapVersion, NodeId, RequestId, StreamName, StreamUid, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The members of a fully replicated group.
pub const COPIES: usize = 3;

/// Streams, groups, nodes and accounts at one version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardMap {
    pub(crate) version: MapVersion,
    pub(crate) next_node: NodeId,
    pub(crate) streams: Streams,
    /// The deleted streams with the highest uids. At most [`crate::limits::DELETED_STREAMS_MAX`].
    pub(crate) deleted: Arc<BTreeMap<StreamUid, DeletedStream>>,
    pub(crate) groups: Arc<BTreeMap<GroupId, Group>>,
    pub(crate) group_changes: Arc<GroupChanges>,
    pub(crate) coordination_group: Option<GroupId>,
    /// The coordination group, until it [`ShardMap::is_replicated`] for the first time. No gateway has written to it.
    pub(crate) unwritten_group: Option<GroupId>,
    pub(crate) aged_groups: BTreeSet<GroupId>,
    pub(crate) busy_groups: BTreeSet<GroupId>,
    pub(crate) unavailable_groups: BTreeSet<GroupId>,
    /// The groups that must drop a stream after it has left the catalog. No set is empty.
    pub(crate) pending_drops: Arc<BTreeMap<StreamUid, BTreeSet<GroupId>>>,
    pub(crate) nodes: Arc<BTreeMap<NodeId, Node>>,
    /// The nodes that have reported that they enforce the shard limits.
    pub(crate) limited_nodes: BTreeSet<NodeId>,
    pub(crate) accounts: Arc<BTreeMap<AccountId, Account>>,
    pub(crate) restore: Option<Restore>,
    pub(crate) recovery: Arc<Recovery>,
    pub(crate) erasure: Arc<Erasure>,
    pub(crate) tier: Option<Arc<TierSettings>>,
    pub(crate) tier_garbage: Arc<TierGarbage>,
    pub(crate) tier_sources: Arc<TierSources>,
    pub(crate) last_backup: Option<Timestamp>,
    pub(crate) backup_interval: Option<std::time::Duration>,
    /// The streams that [`crate::Catalog::published_map`] hides during a restore. Empty in the catalog's own map.
    pub(crate) hidden: Arc<BTreeMap<StreamUid, Arc<StreamMap>>>,
}

/// A page of an account's streams, by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamPage {
    pub streams: Vec<Arc<StreamMap>>,
    pub has_more: bool,
}

impl Default for ShardMap {
    /// The map before the bootstrap: version 0 and nothing in it.
    fn default() -> Self {
        ShardMap {
            version: MapVersion(0),
            next_node: NodeId(1),
            streams: Streams::default(),
            deleted: Arc::default(),
            groups: Arc::default(),
            group_changes: Arc::default(),
            coordination_group: None,
            unwritten_group: None,
            aged_groups: BTreeSet::new(),
            busy_groups: BTreeSet::new(),
            unavailable_groups: BTreeSet::new(),
            pending_drops: Arc::default(),
            nodes: Arc::default(),
            limited_nodes: BTreeSet::new(),
            accounts: Arc::default(),
            restore: None,
            recovery: Arc::default(),
            erasure: Arc::default(),
            tier: None,
            tier_garbage: Arc::default(),
            tier_sources: Arc::default(),
            last_backup: None,
            backup_interval: None,
            hidden: Arc::default(),
        }
    }
}

impl ShardMap {
    /// Increases by one with each change of the map, and by more during a restore.
    pub fn version(&self) -> MapVersion {
        self.version
    }

    pub fn stream(&self, uid: StreamUid) -> Option<&Arc<StreamMap>> {
        self.streams.get(&uid)
    }

    /// Finds a stream by name, in any status.
    pub fn stream_named(&self, account: AccountId, name: &StreamName) -> Option<&Arc<StreamMap>> {
        self.streams.named(account, name)
    }

    /// The stream of this name that the call `request` created, even if it has recently been deleted.
    pub fn created_by(&self, account: AccountId, name: &StreamName, request: RequestId) -> Option<StreamUid> {
        let live = self.stream_named(account, name).filter(|map| map.stream.request == request);
        live.map(|map| map.stream.uid).or_else(|| {
            let is_wanted =
                |gone: &DeletedStream| gone.request == request && gone.account == account && gone.name == *name;
            self.deleted.iter().find(|(_, gone)| is_wanted(gone)).map(|(uid, _)| *uid)
        })
    }

    /// Every stream, by uid.
    pub fn streams(&self) -> impl Iterator<Item = &Arc<StreamMap>> {
        self.streams.all()
    }

    /// At most `limit` streams of `account` whose names follow `after`, in byte order.
    pub fn streams_after(&self, account: AccountId, after: Option<&StreamName>, limit: usize) -> StreamPage {
        let lowest = StreamName::new("-").expect("a hyphen is the lowest character of a stream name");
        let from = self.streams.by_name(account, after.cloned().unwrap_or(lowest));
        let mut following = from.skip_while(|map| Some(&map.stream.name) == after);
        let streams = following.by_ref().take(limit).cloned().collect();
        StreamPage { streams, has_more: following.next().is_some() }
    }

    /// The streams that are not active, by uid. Code that runs after every change must not walk all streams.
    pub fn changing_streams(&self) -> impl Iterator<Item = &Arc<StreamMap>> {
        self.streams.changing()
    }

    /// The open shards of an account's streams, in any status.
    pub fn open_shard_count(&self, account: AccountId) -> u32 {
        self.streams.total(Total::OpenShardsOf(account))
    }

    /// The open shards of a group, without the children of pending rounds.
    pub fn open_shards_in(&self, group: GroupId) -> u32 {
        self.streams.total(Total::OpenShardsIn(group))
    }

    /// Whether the group is among the [`StreamMap::groups`] of any stream.
    pub fn holds_shards(&self, group: GroupId) -> bool {
        self.streams.total(Total::StreamsIn(group)) > 0
    }

    /// On-demand streams of an account, whatever their status.
    pub fn on_demand_count(&self, account: AccountId) -> u32 {
        self.streams.total(Total::OnDemandOf(account))
    }

    pub fn has_on_demand_streams(&self) -> bool {
        self.streams.total(Total::OnDemand) > 0
    }

    /// The open shard that owns `key`, if the stream exists.
    pub fn route(&self, uid: StreamUid, key: HashKey) -> Option<&Shard> {
        self.stream(uid).map(|stream| stream.route(key))
    }

    /// Every group, by id; the metadata group is the first.
    pub fn groups(&self) -> impl Iterator<Item = &Group> {
        self.groups.values()
    }

    /// The groups that can hold shards, by id.
    pub fn data_groups(&self) -> impl Iterator<Item = &Group> {
        self.groups().filter(|group| self.is_data_group(group.id))
    }

    pub(crate) fn is_data_group(&self, id: GroupId) -> bool {
        id != GroupId::METADATA && Some(id) != self.coordination_group
    }

    /// The group that holds tables and consumer groups. A cluster with one copy creates it on first use.
    pub fn coordination_group(&self) -> Option<GroupId> {
        self.coordination_group
    }

    /// Whether the coordination group exists and will never be discarded.
    pub fn has_final_coordination_group(&self) -> bool {
        self.coordination_group.is_some() && self.unwritten_group.is_none()
    }

    /// Whether `group` has as many members as the best data group. The coordination group's first write must wait for
    /// that, because the catalog may discard the group until then.
    pub fn is_replicated(&self, group: GroupId) -> bool {
        self.group(group).is_some_and(|group| group.members().count() >= self.copies())
    }

    /// The members of the best data group, up to [`COPIES`].
    pub fn copies(&self) -> usize {
        self.data_groups().map(|group| group.members().count()).max().unwrap_or(1).min(COPIES)
    }

    /// The data groups that new shards avoid, because of their traffic, their size or their nodes' disks.
    pub fn busy_groups(&self) -> &BTreeSet<GroupId> {
        &self.busy_groups
    }

    /// Whether the group has reached [`crate::AGED_LOG_INDEX`].
    pub fn is_aged(&self, group: GroupId) -> bool {
        self.aged_groups.contains(&group)
    }

    /// The aged groups that still have open shards, which an operator must move.
    pub fn aged_groups_in_use(&self) -> impl Iterator<Item = GroupId> {
        self.aged_groups.iter().copied().filter(|group| self.open_shards_in(*group) > 0)
    }

    pub fn group(&self, id: GroupId) -> Option<&Group> {
        self.groups.get(&id)
    }

    /// Every node, by id.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values()
    }

    /// The nodes with `role` that may receive replicas, by id.
    pub fn active_nodes(&self, role: NodeRole) -> impl Iterator<Item = &Node> {
        self.nodes().filter(move |node| node.state == NodeState::Active && node.roles.has(role))
    }

    /// Whether no node, group or split has changed since `earlier`. It can be false without such a change.
    pub fn shares_layout_of(&self, earlier: &ShardMap) -> bool {
        Arc::ptr_eq(&self.nodes, &earlier.nodes)
            && Arc::ptr_eq(&self.groups, &earlier.groups)
            && Arc::ptr_eq(&self.group_changes, &earlier.group_changes)
    }

    pub fn votes_on_catalog(&self, node: NodeId) -> bool {
        self.group(GroupId::METADATA).is_some_and(|catalog| catalog.voters().any(|voter| voter.node == node))
    }

    /// Whether `node` is only a gateway and no group needs it. The cluster removes such a node when it stays down.
    pub fn is_disposable(&self, node: &Node) -> bool {
        let has_no_vote = |group: &Group| group.voters().all(|voter| voter.node != node.id);
        node.roles.is_gateway_only() && self.groups().all(has_no_vote)
    }

    /// Whether `node` is decommissioning and at most observes the catalog, so that no group needs it.
    pub fn is_about_to_leave(&self, node: NodeId) -> bool {
        self.node(node).is_some_and(|node| node.state.is_decommissioning())
            && self.groups().all(|group| group.voters().all(|voter| voter.node != node))
    }

    /// Every account whose settings were ever changed, by id.
    pub fn accounts(&self) -> impl Iterator<Item = &Account> {
        self.accounts.values()
    }

    /// An account's settings, if they were ever changed.
    pub fn account(&self, id: AccountId) -> Option<&Account> {
        self.accounts.get(&id)
    }

    /// Whether `node` enforces the shard limits, according to its last report.
    pub fn node_limits(&self, node: NodeId) -> NodeLimits {
        if self.limited_nodes.contains(&node) { NodeLimits::Enforced } else { NodeLimits::Off }
    }

    /// The next node id. Lower ids are never reused.
    pub fn next_node(&self) -> NodeId {
        self.next_node
    }

    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.get(&id)
    }
}
