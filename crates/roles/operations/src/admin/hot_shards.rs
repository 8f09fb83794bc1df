//! Finds the overloaded shards, and names their hot keys.

use anabranch_admin_api::{HotKey, HotShard, HotShards};
use anabranch_catalog::{ShardMap, StreamMap};
use anabranch_cluster::{Router, collect_loads, shards_with_loads};
use anabranch_gateway::Gateway;
use anabranch_limiter::OpenShard;
use anabranch_runtime::Env;
use anabranch_types::StreamLimits;
use std::sync::Arc;
use std::time::Duration;

/// The time for naming all keys. A client waits 10 s for the whole call.
const NAMING_TIMEOUT: Duration = Duration::from_secs(5);

/// Collects loads from the group leaders, which have `timeout` to respond.
pub(super) async fn hot_shards(
    map: &ShardMap,
    router: &Router,
    gateway: &Gateway,
    env: &Env,
    timeout: Duration,
) -> HotShards {
    let streams: Vec<Arc<StreamMap>> =
        map.streams().filter(|map| map.stream.limits != StreamLimits::Off).cloned().collect();
    let loads = collect_loads(router, &streams, env.clock.monotonic() + timeout).await;

    let deadline = env.clock.monotonic() + NAMING_TIMEOUT;
    let mut report = HotShards { shards: Vec::new(), unknown: 0 };
    for map in &streams {
        for shard in shards_with_loads(map, &loads, env.now()) {
            report.unknown += u32::from(shard.load.is_none());
            let Some(mut hot) = hot_shard(map, &shard) else { continue };
            if let (Some(own), Some(key)) = (&mut hot.hot_key, shard.hot_key())
                && env.clock.monotonic() < deadline
            {
                own.partition_key = gateway.partition_key(map, shard.id, key.key, deadline).await;
            }
            report.shards.push(hot);
        }
    }
    report
}

fn hot_shard(map: &StreamMap, shard: &OpenShard) -> Option<HotShard> {
    let load = shard.load?;
    let hot_key = shard.hot_key();
    // An on-demand stream splits a shard long before it is full.
    let is_overloaded = if map.min_shards().is_some() { shard.is_hot() } else { shard.is_throttled() };
    (is_overloaded || hot_key.is_some()).then(|| HotShard {
        stream: map.stream.name.to_string(),
        shard: shard.id.to_string(),
        load_percent: load.short.per_mille(&shard.limits) / 10,
        refused_per_second: load.refused_per_second,
        hot_key: hot_key.map(|hot| HotKey {
            hash_key: hot.key.to_string(),
            load_percent: hot.per_mille / 10,
            partition_key: None,
        }),
    })
}
