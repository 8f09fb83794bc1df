//! The views and reads of the web console. `authorization/browse.rs` authorizes them.

mod partition_key;
mod read;

pub(crate) use partition_key::{keys_in, partition_key};
pub(crate) use read::read;

use crate::convert;
use anabranch_catalog::{Shard, StreamMap, Tiering};
use anabranch_service::{ShardSpan, StreamDetails, StreamOverview};

pub(crate) fn overview(map: &StreamMap, with_details: bool) -> StreamOverview {
    let details = with_details.then(|| StreamDetails {
        is_tiered: map.stream.tiering != Tiering::Never,
        open_shards: map.open_count(),
        retention: map.stream.retention,
        limits: map.stream.limits,
        consumers: map.consumers().map(|consumer| consumer.name.clone()).collect(),
    });
    let name = map.stream.name.clone();
    let status = convert::status(map.stream.status);
    StreamOverview { name, status, mode: map.mode(), details }
}

pub(crate) fn span(shard: &Shard) -> ShardSpan {
    ShardSpan {
        id: shard.id,
        parents: shard.parents.parent().into_iter().chain(shard.parents.adjacent()).collect(),
        range: shard.range,
        group: shard.group,
        opened: shard.opened,
        closed: shard.closed.map(|closed| closed.at),
    }
}
