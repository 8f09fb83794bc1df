//! Divides the shards of a group into two halves of similar bytes and traffic.

use super::one_group::stays_in_one_group;
use super::usage::{GroupUsage, ShardUsage, Usage};
use super::{PlacementOptions, group_size};
use crate::cluster::roles::NodeRole;
use crate::feature_level::LEVEL_MIN;
use crate::shard_map::ShardMap;
use crate::stream::StreamStatus;
use anabranch_types::{GroupId, ShardId, StreamUid};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The scale of a part's share of its group.
const WHOLE: u64 = 1 << 20;
/// The scale for shard counts. It is small, so that they decide only where the measurements do not.
const WHOLE_COUNT: u64 = WHOLE / 8;

/// Shards that stay together.
#[derive(Default)]
struct Part {
    shards: Vec<(StreamUid, ShardId)>,
    usage: GroupUsage,
}

impl Part {
    fn of(shards: &[ShardUsage]) -> Part {
        let usage = shards.iter().map(|shard| shard.usage).sum();
        Part { shards: shards.iter().map(|shard| (shard.stream, shard.shard)).collect(), usage }
    }

    fn absorb(&mut self, other: Part) {
        self.shards.extend(other.shards);
        self.usage = [self.usage, other.usage].into_iter().sum();
    }

    /// High if both parts have a large share of `whole` in the same respect.
    fn overlap(&self, other: &Part, whole: &Part) -> u128 {
        let product = |scale: u64, figure: fn(&Part) -> u64| {
            let share = |part| u128::from(figure(part)) * u128::from(scale) / u128::from(figure(whole).max(1));
            share(self) * share(other)
        };
        product(WHOLE, |part| part.usage.bytes)
            + product(WHOLE, |part| part.usage.traffic)
            + product(WHOLE_COUNT, |part| part.shards.len() as u64)
    }
}

/// The two halves of a group.
pub(super) struct Cut {
    staying: Part,
    leaving: Part,
}

impl Cut {
    /// The cut that the planner would choose.
    ///
    /// A small or medium stream is divided only if it dominates the group, and only if there are more nodes than
    /// replicas. Until then every node stores each of its records anyway. A group that is too large to move uses
    /// [`Cut::forced`].
    pub fn new(map: &ShardMap, group: GroupId, shards: &[ShardUsage]) -> Cut {
        let replicas = group_size(PlacementOptions::default().replication_factor);
        let has_spare_nodes = map.active_nodes(NodeRole::Storage).count() > replicas;
        let total: GroupUsage = shards.iter().map(|shard| shard.usage).sum();
        let dominates = |own: GroupUsage| own.bytes > total.bytes / 10 * 7 || own.traffic > total.traffic / 10 * 7;
        Cut::dividing(map, group, shards, |own| has_spare_nodes && dominates(own))
    }

    /// Like [`Cut::new`], but divides small streams if the halves would otherwise be uneven in every respect.
    pub fn forced(map: &ShardMap, group: GroupId, shards: &[ShardUsage]) -> Cut {
        let cut = Cut::new(map, group, shards);
        let is_idle = cut.staying.usage == GroupUsage::default() && !cut.leaving.shards.is_empty();
        let is_even = is_idle || cut.halves(|usage| usage.bytes) || cut.halves(|usage| usage.traffic);
        if is_even { cut } else { Cut::dividing(map, group, shards, |_| true) }
    }

    /// `divides_small` decides by a small stream's usage whether its shards may part.
    fn dividing(
        map: &ShardMap,
        group: GroupId,
        shards: &[ShardUsage],
        divides_small: impl Fn(GroupUsage) -> bool,
    ) -> Cut {
        let mut cut = Cut { staying: Part::default(), leaving: Part::default() };
        let mut parts = Vec::new();
        let candidates = BTreeMap::from([(group, 0)]);
        for own in shards.chunk_by(|one, other| one.stream == other.stream) {
            let Some(stream) = map.stream(own[0].stream) else { continue };
            let row = &stream.stream;
            let is_small = stays_in_one_group(map, LEVEL_MIN, &candidates, stream, stream.open_count());
            let part = Part::of(own);
            if row.status != StreamStatus::Active || map.is_reserved(row.account, &row.name) {
                cut.staying.absorb(part);
            } else if is_small && !divides_small(part.usage) {
                parts.push(part);
            } else {
                parts.extend(own.chunks(1).map(Part::of));
            }
        }

        let whole = Part::of(shards);
        parts.sort_by_cached_key(|part| Reverse(part.overlap(part, &whole)));
        for part in parts {
            let stays = part.overlap(&cut.staying, &whole) <= part.overlap(&cut.leaving, &whole);
            let half = if stays { &mut cut.staying } else { &mut cut.leaving };
            half.absorb(part);
        }
        cut
    }

    /// Whether each half gets at least a quarter of `figure`. Otherwise a split would hardly relieve the group.
    pub fn halves(&self, figure: impl Fn(GroupUsage) -> u64) -> bool {
        let staying = figure(self.staying.usage);
        let leaving = figure(self.leaving.usage);
        leaving > 0 && staying.min(leaving) >= staying.max(leaving).div_ceil(3)
    }
}

/// The shards that a split of `group` gives to the new group, in ascending order. Empty if it cannot be divided.
///
/// Without measurements, the halves get similar numbers of shards.
pub fn shards_to_split(map: &ShardMap, usage: &Usage, group: GroupId) -> Vec<(StreamUid, ShardId)> {
    let measured = usage.shards_of(group);
    let mut shards = Vec::new();
    for stream in map.streams() {
        let uid = stream.stream.uid;
        for shard in stream.shards().iter().filter(|shard| shard.group == group) {
            let found = measured.binary_search_by_key(&(uid, shard.id), |own| (own.stream, own.shard));
            let usage = found.map(|index| measured[index].usage).unwrap_or_default();
            shards.push(ShardUsage { stream: uid, shard: shard.id, usage });
        }
    }
    let mut leaving = Cut::forced(map, group, &shards).leaving.shards;
    leaving.sort_unstable();
    leaving
}
