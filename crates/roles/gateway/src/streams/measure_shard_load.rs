//! MeasureShardLoad: queries the leaders of a stream's shards.

use crate::gateway::Gateway;
use crate::resolve;
use anabranch_cluster::collect_loads;
use anabranch_service::{ApiError, MeasureShardLoad, RequestContext, ShardWriteLoad};
use std::time::Duration;

/// A leader measures a stream only after a query, so a first query is repeated after this time.
const SAMPLE_TIME: Duration = Duration::from_secs(1);
/// How long a query waits for a leader.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn measure_shard_load(
    gateway: &Gateway,
    context: &RequestContext,
    request: MeasureShardLoad,
) -> Result<Vec<ShardWriteLoad>, ApiError> {
    let streams = [resolve::served_stream(gateway, context, &request.stream).await?];
    let query = || collect_loads(&gateway.router, &streams, gateway.deadline(context, QUERY_TIMEOUT));
    let mut loads = query().await;
    if loads.values().any(|load| load.measured_for < SAMPLE_TIME) {
        gateway.env.sleep(SAMPLE_TIME).await;
        loads = query().await;
    }

    let limits = streams[0].stream.limits.nominal();
    let loads = loads.into_iter().map(|((_, shard), load)| ShardWriteLoad {
        shard,
        bytes_per_second: load.short.bytes_per_second,
        records_per_second: load.short.records_per_second,
        throttled_per_second: load.refused_per_second,
        per_mille: load.short.per_mille(&limits),
        split_at: load.cut.map(|cut| cut.at),
        heaviest_key: load.heaviest.map(|heaviest| (heaviest.key, heaviest.per_mille)),
    });
    Ok(loads.collect())
}
