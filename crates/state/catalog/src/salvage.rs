//! Reads the catalog of a stopped node, whose data groups may be ahead of it.

use crate::commands::{Ending, shards_after};
use crate::image::Image;
use crate::shard_map::ShardMap;
use crate::stream::StreamMap;
use anabranch_types::{StreamUid, Timestamp};

impl Image {
    /// Like [`Image::of_stream`], but a pending reshard counts as committed at `now`. A later catalog may have
    /// committed it, so its children may have records.
    pub fn of_resharded(map: &StreamMap, now: Timestamp) -> Self {
        let Some(round) = map.round() else { return Image::of_stream(map) };
        let at = map.shards().iter().map(|shard| shard.opened).fold(now, Timestamp::max);
        let parents = round.parents().into_iter().filter_map(|id| map.shard(id));
        let endings = parents.map(|parent| (parent.id, Ending { epoch: parent.epoch(), closed: at })).collect();
        Image::of_stream(&map.with_shards(shards_after(map, round, &endings, at)))
    }
}

impl ShardMap {
    /// Whether the stream exists or was deleted. If not, it was created after this map.
    pub fn has_had(&self, uid: StreamUid) -> bool {
        let live = self.streams().last().map(|map| &map.stream.uid);
        let newest = [live, self.hidden.keys().last(), self.deleted.keys().last()];
        newest.into_iter().flatten().any(|newest| uid <= *newest)
    }
}
