//! Finds the partition key behind a hash key. Leaders measure only hashes, so it comes from a shard's newest records.

use super::read;
use crate::gateway::Gateway;
use anabranch_catalog::StreamMap;
use anabranch_service::{Browse, BrowseStart, Numbering, Principal, Record, RequestContext};
use anabranch_types::{HashKey, Monotonic, PartitionKey, Region, RequestId, ShardId, StreamName};
use futures::future::BoxFuture;
use std::sync::Arc;

/// How many of the newest records are searched.
const SAMPLE_RECORDS: usize = 100;
/// A larger aggregate stays packed, because unpacking can take fifty times its size.
const AGGREGATE_BYTES_MAX: usize = 1 << 20;

impl Gateway {
    /// Searches a shard's newest records for the partition key of `hash`. It checks no policy, so it is for operators.
    pub fn partition_key<'a>(
        &'a self,
        map: &'a StreamMap,
        shard: ShardId,
        hash: HashKey,
        deadline: Monotonic,
    ) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            let context = RequestContext {
                request_id: RequestId(0),
                principal: Principal::of_access_key(""),
                account: map.stream.account,
                region: Region::parse("us-east-1").expect("a valid region"),
                deadline,
                numbering: Numbering::None,
                spans: std::collections::BTreeMap::new(),
                stream_uid: Some(map.stream.uid),
                outflow: None,
            };
            partition_key(self, &context, map.stream.name.clone(), shard, hash).await
        })
    }
}

/// `None` if no sampled record has the key, or if the shard cannot be read now.
pub(crate) async fn partition_key(
    gateway: &Gateway,
    context: &RequestContext,
    stream: StreamName,
    shard: ShardId,
    hash: HashKey,
) -> Option<String> {
    let request = Browse { stream, shard, start: BrowseStart::Newest(SAMPLE_RECORDS), records_max: SAMPLE_RECORDS };
    let sample = read(gateway, context, request).await.ok()?;
    let mut keys = sample.records.iter().flat_map(keys_in).map(|(key, _)| key);
    keys.find(|key| PartitionKey::hash_key_of(key.as_bytes()) == hash).map(|key| key.to_string())
}

/// The keys that the producer wrote, which an aggregate hides, each with the bytes of its data.
pub(crate) fn keys_in(record: &Record) -> Vec<(Arc<str>, usize)> {
    let data = Some(&record.data).filter(|data| data.len() <= AGGREGATE_BYTES_MAX);
    match data.and_then(anabranch_client::unpack_aggregate) {
        Some(parts) => parts.into_iter().map(|part| (part.partition_key, part.data.len())).collect(),
        None => vec![(String::from_utf8_lossy(&record.partition_key).into(), record.data.len())],
    }
}
