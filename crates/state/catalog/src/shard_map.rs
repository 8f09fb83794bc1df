//! The shard map: an immutable snapshot of the catalog, by which gateways route without locks.
//!
//! It holds no token keys. Taking a snapshot costs one reference count. The next change copies only the pointers of the
//! table that it touches, and the stream that it changes.

use crate::account::Account;
use crate::cluster::group::Group;
use crate::cluster::node::{Node, NodeState};
use crate::cluster::roles::NodeRole;
use crate::commands::NodeLimits;
use crate::recovery::Recovery;
use crate::restore::Restore;
use crate::stream::StreamMap;
use crate::stream::deleted::DeletedStream;
use crate::stream::shard::Shard;
use anabranch_types::{
    AccountId, AttachmentId, GroupId, HashKey, MapVersion, NodeId, RequestId, StreamMode, StreamName, StreamUid,
    Timestamp,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// Streams, groups, nodes and accounts at one version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardMap {
    pub(crate) version: MapVersion,
    pub(crate) next_node: NodeId,
    pub(crate) streams: Arc<BTreeMap<StreamUid, Arc<StreamMap>>>,
    pub(crate) names: Arc<BTreeMap<(AccountId, StreamName), StreamUid>>,
    /// The index of the streams' queues and channels. It is not stored.
    pub(crate) attached: Arc<BTreeSet<(AttachmentId, StreamUid)>>,
    /// The deleted streams with the highest uids. At most [`crate::limits::DELETED_STREAMS_MAX`].
    pub(crate) deleted: Arc<BTreeMap<StreamUid, DeletedStream>>,
    pub(crate) groups: Arc<BTreeMap<GroupId, Group>>,
    pub(crate) coordination_group: Option<GroupId>,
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
    pub(crate) last_backup: Option<Timestamp>,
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
            streams: Arc::default(),
            names: Arc::default(),
            attached: Arc::default(),
            deleted: Arc::default(),
            groups: Arc::default(),
            coordination_group: None,
            busy_groups: BTreeSet::new(),
            unavailable_groups: BTreeSet::new(),
            pending_drops: Arc::default(),
            nodes: Arc::default(),
            limited_nodes: BTreeSet::new(),
            accounts: Arc::default(),
            restore: None,
            recovery: Arc::default(),
            last_backup: None,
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
        let uid = self.names.get(&(account, name.clone()))?;
        self.streams.get(uid)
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
        self.streams.values()
    }

    /// At most `limit` streams of `account` whose names follow `after`, in byte order.
    pub fn streams_after(&self, account: AccountId, after: Option<&StreamName>, limit: usize) -> StreamPage {
        let lowest = StreamName::new("-").expect("a hyphen is the lowest character of a stream name");
        let from = match after {
            Some(name) => Bound::Excluded((account, name.clone())),
            None => Bound::Included((account, lowest)),
        };
        let names = self.names.range((from, Bound::Unbounded)).take_while(|((owner, _), _)| *owner == account);
        let mut uids = names.map(|(_, uid)| uid);
        let streams = uids.by_ref().take(limit).filter_map(|uid| self.streams.get(uid)).cloned().collect();
        StreamPage { streams, has_more: uids.next().is_some() }
    }

    /// The open shards of an account's streams, in any status.
    pub fn open_shard_count(&self, account: AccountId) -> u32 {
        let own = self.streams().filter(|stream| stream.stream.account == account);
        own.map(|stream| stream.open_count()).sum()
    }

    /// On-demand streams of an account, whatever their status.
    pub fn on_demand_count(&self, account: AccountId) -> u32 {
        let is_one =
            |stream: &&Arc<StreamMap>| stream.stream.account == account && stream.mode() == StreamMode::OnDemand;
        u32::try_from(self.streams().filter(is_one).count()).expect("their limit has 32 bits")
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

    /// The group that holds tables and consumer groups, once one of them has been used.
    pub fn coordination_group(&self) -> Option<GroupId> {
        self.coordination_group
    }

    /// The data groups that new shards avoid, because of their traffic, their size or their nodes' disks.
    pub fn busy_groups(&self) -> &BTreeSet<GroupId> {
        &self.busy_groups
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

    /// Whether `node` is only a gateway and no group needs it. The cluster removes such a node when it stays down.
    pub fn is_disposable(&self, node: &Node) -> bool {
        let has_no_vote = |group: &Group| group.voters().all(|voter| voter.node != node.id);
        node.roles.is_gateway_only() && self.groups().all(has_no_vote)
    }

    /// Whether `node` is decommissioning and at most observes the catalog, so that no group needs it.
    pub fn is_about_to_leave(&self, node: NodeId) -> bool {
        self.node(node).is_some_and(|node| node.state == NodeState::Decommissioning)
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
