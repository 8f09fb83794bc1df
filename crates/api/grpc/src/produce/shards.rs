//! What a producer needs in order to follow the shards: their boundaries, and records that must fit between them.

use crate::errors::CallError;
use anabranch_proto::v1::ProduceSpan;
use anabranch_service::Routes;
use anabranch_types::{HashKey, HashKeyRange, MapVersion, StreamUid};
use bytes::Bytes;
use std::collections::BTreeMap;

/// Reports the boundaries once for each version of the stream.
#[derive(Default)]
pub(super) struct ShardReport {
    reported: Option<(StreamUid, MapVersion)>,
}

impl ShardReport {
    /// The value of `ProduceResponse.shard_starts`.
    pub fn next(&mut self, routes: &dyn Routes) -> Bytes {
        if self.reported.replace(routes.version()) == Some(routes.version()) {
            return Bytes::new();
        }
        let next_start = |start: &u128| routes.route(HashKey(*start)).range.end().0.checked_add(1);
        std::iter::successors(Some(0), next_start).flat_map(u128::to_be_bytes).collect()
    }
}

/// The spans of a batch, by their records' numbers.
pub(super) fn spans_in(spans: Vec<ProduceSpan>) -> Result<BTreeMap<u64, HashKeyRange>, CallError> {
    let parse = |ProduceSpan { number, hash_keys }| {
        let keys = hash_keys?;
        Some((number, HashKeyRange::new(HashKey::parse(&keys.start).ok()?, HashKey::parse(&keys.end).ok()?).ok()?))
    };
    let invalid = |at| CallError::field(format!("batch.spans[{at}].hash_keys"), "must be a range of decimal hash keys");
    spans.into_iter().enumerate().map(|(at, span)| parse(span).ok_or_else(|| invalid(at))).collect()
}
