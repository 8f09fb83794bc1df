//! Collects the write load of on-demand streams from the leaders of their groups.

use crate::roles::reports::StreamLoad;
use crate::router::Router;
use anabranch_catalog::StreamMap;
use anabranch_limiter::{OpenShard, ShardLoad};
use anabranch_types::{GroupId, Monotonic, ShardId, StreamUid, Timestamp};
use futures::future::BoxFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

pub type Loads = BTreeMap<(StreamUid, ShardId), ShardLoad>;

/// The load of the open shards of `streams`. Omits groups that do not respond by `deadline`.
pub fn collect_loads<'a>(
    router: &'a Router,
    streams: &'a [Arc<StreamMap>],
    deadline: Monotonic,
) -> BoxFuture<'a, Loads> {
    Box::pin(async move {
        let mut by_group: BTreeMap<GroupId, BTreeSet<StreamUid>> = BTreeMap::new();
        for map in streams {
            for shard in map.open_shards() {
                by_group.entry(shard.group).or_default().insert(map.stream.uid);
            }
        }

        let queries = by_group.into_iter().map(|(group, streams)| async move {
            let streams: Arc<[StreamUid]> = streams.into_iter().collect();
            let replies = router.call(group, deadline, move |node| {
                let streams = Arc::clone(&streams);
                async move { node.loads(group, streams).await }
            });
            replies.await.map(|loads| (group, loads))
        });

        let replies = futures::future::join_all(queries).await;
        let replies = replies.into_iter().filter_map(|reply| match reply {
            Ok(reply) => Some(reply),
            Err(error) => {
                tracing::debug!(%error, "failed to query the load of a group");
                None
            }
        });
        let replies: BTreeMap<(GroupId, StreamUid), StreamLoad> = replies
            .flat_map(|(group, loads)| loads.into_iter().map(move |load| ((group, load.stream), load)))
            .collect();

        // An open shard counts as idle if its group has responded without a load for it.
        let mut all = Loads::new();
        for map in streams {
            let uid = map.stream.uid;
            for shard in map.open_shards() {
                let Some(stream) = replies.get(&(shard.group, uid)) else { continue };
                all.insert((uid, shard.id), ShardLoad::idle(stream.watched_for));
            }
        }

        for StreamLoad { stream, shards, .. } in replies.into_values() {
            for (shard, load) in shards {
                all.entry((stream, shard)).and_modify(|known| *known = load);
            }
        }
        all
    })
}

/// The open shards of a stream in hash key order, as input for the on-demand planner.
pub fn shards_with_loads(map: &StreamMap, loads: &Loads, now: Timestamp) -> Vec<OpenShard> {
    let of = |shard: &anabranch_catalog::Shard| OpenShard {
        id: shard.id,
        range: shard.range,
        open_for: Duration::from_millis(now.millis_since(shard.opened)),
        limits: map.stream.limits.nominal(),
        load: loads.get(&(map.stream.uid, shard.id)).copied(),
    };
    map.open_shards().map(of).collect()
}
