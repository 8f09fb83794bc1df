//! GetLoad: the write load of a stream's open shards, with their best split points and their hot keys.

use crate::input::OfStream;
use crate::service::ConsoleBackend;
use anabranch_service::{ApiError, MeasureShardLoad, RequestContext, StreamSelector};
use serde::Serialize;
use std::cmp::Reverse;

/// A key is hot if it causes this share of its shard's load, in thousandths.
const HOT_SHARE_PER_MILLE: u32 = 300;
/// No key is hot in a shard below this share of its capacity, in thousandths.
const HOT_SHARD_PER_MILLE: u64 = 100;
/// Naming a key costs reads, so only this many of the busiest shards get names.
const NAMED_KEYS_MAX: usize = 4;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LoadOut {
    shard: u32,
    /// The share of the shard's capacity, in thousandths. The other numbers are per second.
    per_mille: u64,
    bytes: u64,
    records: u64,
    throttled: u64,
    split_at: Option<String>,
    hot_key: Option<HotKeyOut>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct HotKeyOut {
    hash: String,
    /// Its share of the shard's load, in thousandths.
    per_mille: u32,
    name: Option<String>,
}

/// Returns the busiest shards first.
pub(crate) async fn measure(
    backend: &dyn ConsoleBackend,
    context: &RequestContext,
    request: OfStream,
) -> Result<Vec<LoadOut>, ApiError> {
    let stream = request.stream.0;
    let request = MeasureShardLoad { stream: StreamSelector::by_name(stream.clone()) };
    let mut loads = backend.measure_shard_load(context, request).await?;
    loads.sort_by_key(|load| Reverse(load.per_mille));
    let mut output = Vec::with_capacity(loads.len());
    let mut named = 0;
    for load in loads {
        let is_busy = load.per_mille >= HOT_SHARD_PER_MILLE;
        let mut hot_key = None;
        if let Some((hash, per_mille)) = load.heaviest_key.filter(|key| is_busy && key.1 >= HOT_SHARE_PER_MILLE) {
            named += 1;
            let name = if named <= NAMED_KEYS_MAX {
                // A caller that may not read records gets no name.
                backend.partition_key(context, stream.clone(), load.shard, hash).await.ok().flatten()
            } else {
                None
            };
            hot_key = Some(HotKeyOut { hash: hash.to_string(), per_mille, name });
        }
        output.push(LoadOut {
            shard: load.shard.0,
            per_mille: load.per_mille,
            bytes: load.bytes_per_second,
            records: load.records_per_second,
            throttled: load.throttled_per_second,
            split_at: load.split_at.map(|key| key.to_string()),
            hot_key,
        });
    }
    Ok(output)
}
