//! The cluster's object storage for old records, and the folders that wait for their deletion
//! (docs/internals/design/tiering.md).

use crate::codec::{fields, variants};
use crate::rows::{RowKey, encode_value};
use crate::shard_map::ShardMap;
use crate::{NodeRole, NodeState};
use anabranch_types::limits::RETENTION_MAX;
use anabranch_types::{ClusterId, NodeId, ShardId, StreamUid, Timestamp};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierSettings {
    /// Names an object in the tier. A node that finds it has the same store as the others.
    pub marker: u128,
    /// For people. Each node reaches the store by its own configuration.
    pub location: String,
    /// The grace period that each node has asked for. Empty while the tier is turned off.
    pub graces: BTreeMap<NodeId, Duration>,
    /// The local retention of new streams.
    pub local_retention: Option<Duration>,
}

fields!(TierSettings { marker, location, graces, local_retention });

impl TierSettings {
    /// How long an object stays after its records have expired, or were trimmed or deleted. The longest period counts, so
    /// that one wrong configuration deletes nothing.
    pub fn grace(&self) -> Duration {
        self.graces.values().copied().max().unwrap_or(RETENTION_MAX)
    }
}

/// Whether a stream's records move to the tier.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Tiering {
    /// The tier has none of its records.
    #[default]
    Never,
    /// No further records move. Those in the tier stay there.
    Stopped,
    After {
        local_retention: Duration,
    },
}

variants!(Tiering { 1 => Never {}, 2 => Stopped {}, 3 => After { local_retention } });

impl Tiering {
    pub fn local_retention(self) -> Option<Duration> {
        match self {
            Tiering::After { local_retention } => Some(local_retention),
            Tiering::Never | Tiering::Stopped => None,
        }
    }
}

/// The objects of a stream, or of one of its shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TierFolder {
    /// `None` for this cluster.
    pub cluster: Option<ClusterId>,
    pub stream: StreamUid,
    pub shard: Option<ShardId>,
}

fields!(TierFolder { cluster, stream, shard });

/// The folders that each restored stream reads besides its own.
pub(crate) type TierSources = BTreeMap<StreamUid, BTreeSet<TierFolder>>;

/// The start of each folder's grace period, once a node has dated it.
pub type TierGarbage = BTreeMap<TierFolder, Option<Timestamp>>;

impl ShardMap {
    /// `None` until a node has written to its configured tier.
    pub fn tier(&self) -> Option<&TierSettings> {
        self.tier.as_deref()
    }

    /// Also `None` once no storage node has a tier in its configuration. The store may still have objects then.
    pub fn active_tier(&self) -> Option<&TierSettings> {
        self.tier().filter(|tier| !tier.graces.is_empty())
    }

    /// The settings after `node` has left the tier, if that changes them. The marker stays for a node that returns.
    pub fn tier_without(&self, node: NodeId) -> Option<TierSettings> {
        let known = self.active_tier()?;
        let mut settings = known.clone();
        settings.graces.remove(&node);
        let mut members = settings.graces.keys().filter_map(|id| self.node(*id));
        if !members.any(|member| member.roles.has(NodeRole::Storage) && member.state != NodeState::Lost) {
            settings.graces.clear();
            settings.local_retention = None;
        }
        (settings != *known).then_some(settings)
    }

    /// The catalog keeps these, because their groups may be retired or lost before the grace period ends.
    pub fn tier_garbage(&self) -> &TierGarbage {
        &self.tier_garbage
    }

    /// The folders of other streams whose objects restored streams read.
    pub fn borrowed_folders(&self) -> impl Iterator<Item = &TierFolder> {
        self.tier_sources.values().flatten()
    }

    /// Every folder that can have objects of a stream, or of one of its shards.
    pub fn tier_folders(&self, stream: StreamUid, shard: Option<ShardId>) -> Vec<TierFolder> {
        let sources =
            self.tier_sources.get(&stream).into_iter().flatten().map(|source| TierFolder { shard, ..*source });
        sources.chain([TierFolder { cluster: None, stream, shard }]).collect()
    }

    /// Whether the folder of a stream or a shard, below this cluster's id, is in use or waits for its deletion.
    pub fn knows_tier_folder(&self, stream: StreamUid, shard: Option<ShardId>) -> bool {
        let folder = |shard| TierFolder { cluster: None, stream, shard };
        let own = self.stream(stream).or(self.hidden_stream(stream));
        own.is_some_and(|own| shard.is_none_or(|shard| own.shard(shard).is_some()))
            || [folder(shard), folder(None)].iter().any(|folder| self.tier_garbage.contains_key(folder))
            || self.borrowed_folders().any(|borrowed| *borrowed == folder(None))
    }

    /// Whether the tier may hold records. This takes time proportional to the number of streams.
    pub fn is_tier_used(&self) -> bool {
        let mut streams = self.streams().chain(self.hidden_streams());
        self.tier.is_some()
            && (!self.tier_garbage.is_empty() || streams.any(|map| map.stream.tiering != Tiering::Never))
    }

    pub(crate) fn tiering_of_new_streams(&self) -> Tiering {
        let default = self.tier().and_then(|tier| tier.local_retention);
        default.map_or(Tiering::Never, |local_retention| Tiering::After { local_retention })
    }

    pub(crate) fn tier_rows(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let settings = self.tier().map(|row| (RowKey::Tier.encode(), encode_value(row)));
        let garbage = self.tier_garbage.iter();
        let garbage = garbage.map(|(folder, since)| (RowKey::TierGarbage(*folder).encode(), encode_value(since)));
        let sources = self.tier_sources.iter();
        let sources = sources.map(|(uid, folders)| (RowKey::TierSources(*uid).encode(), encode_value(folders)));
        settings.into_iter().chain(garbage).chain(sources)
    }
}
