//! The groups that have lost their majority, and the work that waits for them (docs/internals/design/membership.md).

use crate::cluster::group::Group;
use crate::rows::{RowKey, encode_value};
use crate::shard_map::ShardMap;
use crate::stream::reshard::RoundStage;
use crate::stream::shard::Shard;
use crate::stream::{StreamMap, StreamStatus};
use anabranch_types::{GroupId, StreamUid};
use bytes::Bytes;
use std::collections::BTreeSet;

impl ShardMap {
    /// The groups that the catalog's leader has found without a majority. The record lags by a few seconds.
    pub fn unavailable_groups(&self) -> &BTreeSet<GroupId> {
        &self.unavailable_groups
    }

    pub fn is_available(&self, group: GroupId) -> bool {
        !self.unavailable_groups.contains(&group) && !self.is_halted(group)
    }

    /// Whether any group can accept new shards. In a replicated cluster, a new group must first get a second copy.
    pub(crate) fn has_available_data_group(&self) -> bool {
        let is_replicated = |group: &Group| group.members().count() > 1;
        let needs_copies = self.data_groups().any(is_replicated);
        self.data_groups().any(|group| self.is_available(group.id) && (is_replicated(group) || !needs_copies))
    }

    /// The deleted streams that `group` has yet to drop. A restore can bring a uid back, which suspends its drop.
    pub fn due_drops(&self, group: GroupId) -> impl Iterator<Item = StreamUid> {
        let uids = self.pending_drops.iter().filter(move |(_, groups)| groups.contains(&group)).map(|(uid, _)| *uid);
        uids.filter(|uid| self.stream(*uid).is_none() && self.hidden_stream(*uid).is_none())
    }

    /// Whether [`crate::SetUnavailableGroups`] would move a shard.
    pub fn has_stranded_shards(&self) -> bool {
        !self.unavailable_groups.is_empty() && self.changing_streams().any(|stream| self.is_stranded(stream))
    }

    /// Whether the stream waits to create a shard in an unavailable group, although another group could take it.
    pub(crate) fn is_stranded(&self, stream: &StreamMap) -> bool {
        stream.movable_shards().iter().any(|shard| !self.is_available(shard.group)) && self.has_available_data_group()
    }

    pub(crate) fn outage_rows(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let groups = Some(&self.unavailable_groups).filter(|groups| !groups.is_empty());
        let groups = groups.map(|groups| (RowKey::UnavailableGroups, groups));
        let drops = self.pending_drops.iter().map(|(uid, groups)| (RowKey::PendingDrop(*uid), groups));
        let sets = groups.into_iter().chain(drops).map(|(key, groups)| (key.encode(), encode_value(groups)));
        self.recovery_row().into_iter().chain(self.backup_interval_row()).chain(sets)
    }
}

impl StreamMap {
    /// The shards that can still change their group, because no put can have reached them. A rebalance prescribes the
    /// groups of its children.
    pub(crate) fn movable_shards(&self) -> &[Shard] {
        match (self.stream.status, self.round()) {
            (StreamStatus::Creating, _) => self.shards(),
            (StreamStatus::Updating, Some(round)) if round.stage == RoundStage::Preparing && !self.is_rebalancing() => {
                &round.children
            }
            _ => &[],
        }
    }
}
