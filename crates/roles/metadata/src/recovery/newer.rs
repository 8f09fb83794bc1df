//! Finds what a survivor knows and the catalog lacks. A recovered group would match that catalog, and delete it.

use super::RecoveryRejected;
use anabranch_catalog::{Catalog, IssuedIds, RoundStage, ShardMap, StreamStatus};
use anabranch_cluster::{Fact, Survivor};
use anabranch_types::{GroupId, NodeId, ShardId, StreamUid};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn check(catalog: &Catalog, survivors: &BTreeMap<NodeId, Survivor>) -> Result<(), RecoveryRejected> {
    let map = &catalog.shard_map();
    let issued = catalog.issued_ids();
    for (&node, survivor) in survivors {
        for (&group, replica) in &survivor.replicas {
            let own = Comparison { map, issued, group, facts: &replica.facts };
            let is_stranded = |fact| survivor.mark.is_some() && own.is_stranded(fact, survivors);
            let stranded = |fact| is_stranded(fact).then(|| "a copy of a shard that a split has moved".to_owned());
            if let Some(what) = replica.facts.iter().find_map(|&fact| own.lacking(fact).or_else(|| stranded(fact))) {
                return Err(RecoveryRejected::StaleCatalog { node, group, what });
            }
        }
    }
    Ok(())
}

struct Comparison<'a> {
    map: &'a ShardMap,
    issued: IssuedIds,
    group: GroupId,
    facts: &'a BTreeSet<Fact>,
}

impl Comparison<'_> {
    /// Describes the decision behind `fact`, if the catalog lacks it. A replica that is behind lacks nothing here.
    fn lacking(&self, fact: Fact) -> Option<String> {
        let Comparison { map, issued, group, facts } = *self;
        let of_cluster = |is_newer: bool, what: &str| is_newer.then(|| what.to_owned());
        let of_stream = |is_newer: bool, what: &str, uid| {
            map.stream(uid).filter(|_| is_newer).map(|own| format!("{what} of stream {}", own.stream.name))
        };
        let live = |uid| map.stream(uid).filter(|own| own.stream.status != StreamStatus::Deleting);

        match fact {
            Fact::Shard(uid, _) if uid >= issued.next_stream => of_cluster(true, "a stream"),
            Fact::Shard(uid, id) => of_stream(id >= live(uid)?.stream.next_shard, "a shard", uid),
            Fact::Closed(uid, id) => {
                let stream = live(uid)?;
                let sealing = stream.round().filter(|round| round.stage == RoundStage::Sealing);
                let is_parent = sealing.is_some_and(|round| round.parents().contains(&id));
                of_stream(stream.shard(id)?.is_open() && !is_parent, "a reshard", uid)
            }
            Fact::Moved(uid, id) => {
                let is_pending = map.split_of(group).is_some_and(|split| split.shards.contains(&(uid, id)));
                of_cluster(self.group_of(uid, id) == Some(group) && !is_pending, "a group split")
            }
            Fact::Forgotten(uid, highest) => {
                let mut shards = live(uid)?.shards().iter().filter(|own| own.group == group && own.id <= highest);
                let has = |id| facts.contains(&Fact::Shard(uid, id)) || facts.contains(&Fact::Moved(uid, id));
                of_stream(shards.any(|own| !has(own.id)), "the expiry of a shard", uid)
            }
            Fact::HasRecords(uid) => {
                let is_creating = live(uid)?.stream.status == StreamStatus::Creating;
                of_stream(is_creating, "the activation", uid)
            }
            Fact::Dropped(uid) => of_stream(live(uid)?.groups().contains(&group), "the deletion", uid),
            Fact::DataKey(uid, key) => of_stream(live(uid)?.data_key(key).is_none(), "a data key", uid),
            // The last entries of a deposed leader use the same ids and versions as the decisions that it has missed.
            Fact::Epoch(uid, epoch) => of_cluster(live(uid)?.shard(epoch.shard)?.epoch() != epoch, "a shard"),
            Fact::Retention(uid, change, retention) => {
                let own = &live(uid)?.stream;
                let is_longer = change >= own.retention_changes.last.0 && retention > own.target_retention();
                of_stream(change > own.version.0 || is_longer, "a setting", uid)
            }
            Fact::Version(version) => of_cluster(version > map.version().0, "a stream's setting, a queue or a trim"),
            Fact::Generation(generation) => of_cluster(generation > map.generation(), "a restore or a recovery"),
            Fact::Group(id) => of_cluster(id >= issued.next_group, "a group"),
            Fact::Replica(id) => of_cluster(id >= issued.next_replica, "a replica"),
            Fact::ShardCreated(second) => of_cluster(second > issued.created_s, "the shard of a checkpoint of KCL"),
        }
    }

    fn group_of(&self, uid: StreamUid, id: ShardId) -> Option<GroupId> {
        Some(self.map.stream(uid)?.shard(id)?.group)
    }

    /// Whether all images of a shard are older than the split that moved it. Its old group would release it.
    fn is_stranded(&self, fact: Fact, survivors: &BTreeMap<NodeId, Survivor>) -> bool {
        let Fact::Shard(uid, id) = fact else { return false };
        let Some(owner) = self.group_of(uid, id).filter(|owner| !self.map.is_halted(*owner)) else { return false };
        let mut copies = survivors.values().filter_map(|survivor| survivor.replicas.get(&owner));
        self.facts.contains(&Fact::HasRecords(uid)) && !copies.any(|copy| copy.facts.contains(&fact))
    }
}

#[cfg(test)]
mod tests;
