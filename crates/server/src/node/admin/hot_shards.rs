//! Finds the overloaded shards of on-demand streams.

use anabranch_admin_api::{HotKey, HotShard, HotShards};
use anabranch_catalog::{ShardMap, StreamMap};
use anabranch_cluster::{Attempt, ReadRequest, ReadStart, Router, ShardKey, collect_loads, shards_with_loads};
use anabranch_limiter::OpenShard;
use anabranch_runtime::Env;
use anabranch_types::{HashKey, Monotonic, PartitionKey, ShardId, StreamLimits};
use std::sync::Arc;
use std::time::Duration;

/// How far back to look for a hot key's records.
const LOOKBACK: Duration = Duration::from_secs(5);
/// The sample size. A hot key accounts for most of the sample.
const RECORDS_MAX: usize = 200;
/// The sample's size limit. It counts against the shard's read throughput.
const READ_BYTES_MAX: u64 = 64 << 10;

/// Collects loads from the group leaders. `timeout` applies to each request.
pub(super) async fn hot_shards(map: &ShardMap, router: &Router, env: &Env, timeout: Duration) -> HotShards {
    let is_scaled = |map: &&Arc<StreamMap>| map.min_shards().is_some() && map.stream.limits != StreamLimits::Off;
    let streams: Vec<Arc<StreamMap>> = map.streams().filter(is_scaled).cloned().collect();
    let loads = collect_loads(router, &streams, env.clock.monotonic() + timeout).await;
    let mut report = HotShards { shards: Vec::new(), unknown: 0 };
    for map in &streams {
        for shard in shards_with_loads(map, &loads, env.now()) {
            report.unknown += u32::from(shard.load.is_none());
            let Some(mut hot) = hot_shard(map, &shard) else { continue };
            if let (Some(own), Some(key)) = (&mut hot.hot_key, shard.hot_key()) {
                let deadline = env.clock.monotonic() + timeout;
                own.partition_key = partition_key(map, shard.id, key.key, router, env, deadline).await;
            }
            report.shards.push(hot);
        }
    }
    report
}

fn hot_shard(map: &StreamMap, shard: &OpenShard) -> Option<HotShard> {
    let (load, hot_key) = (shard.load?, shard.hot_key());
    (shard.is_hot() || hot_key.is_some()).then(|| HotShard {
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

/// Looks for the partition key of a hash key among the shard's newest records. Finds none if they are encrypted.
///
/// The read sets a minimal wait so that it counts as a long poll, which does not use the shard's GetRecords quota.
async fn partition_key(
    map: &StreamMap,
    shard: ShardId,
    wanted: HashKey,
    router: &Router,
    env: &Env,
    deadline: Monotonic,
) -> Option<String> {
    let group = map.shard(shard)?.group;
    let key = ShardKey { stream: map.stream.uid, shard };
    let since = ReadStart::AtTimestamp(env.now().minus(LOOKBACK));
    let from = router.call(group, deadline, |node| async move { node.locate(group, key, since).await }).await.ok()?;
    let request = ReadRequest {
        group,
        shard: key,
        from,
        records_max: RECORDS_MAX,
        bytes_max: READ_BYTES_MAX,
        wait_max: Duration::from_millis(1),
        subscription: None,
        attempt: Attempt::First,
    };
    let read = router.call(group, deadline, |node| async move { node.read(request).await }).await.ok()?;
    let keys =
        read.records.into_records().ok()?.filter_map(|record| String::from_utf8(record.partition_key?.to_vec()).ok());
    let mut keys = keys.filter_map(|text| PartitionKey::new(text).ok());
    keys.find(|own| own.hash_key() == wanted).map(|own| own.as_str().to_owned())
}
