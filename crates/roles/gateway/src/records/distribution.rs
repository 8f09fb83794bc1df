//! Applies a stream's record distribution strategy to the records of a put.
//!
//! `AUTO` derives a record's hash key from its identity, so every attempt takes the same path through the shards and
//! their ancestors (I13). The layers below the gateway see an ordinary hash key.

use super::route::IndexedRecord;
use crate::gateway::Gateway;
use anabranch_catalog::StreamMap;
use anabranch_cluster::PutRecordIn;
use anabranch_service::{ApiError, Operation, PutEntry, messages};
use anabranch_types::{HashKey, IDEMPOTENCE_WINDOW_MAX, RecordDistribution, RecordId, StreamMode, WriterId};
use std::sync::Arc;

/// The map to route by. It is refreshed if an entry lacks a key, because the stream may just have become `AUTO` through
/// another node.
///
/// # Errors
/// Those of [`Gateway::refresh`].
pub(super) async fn map_for(
    gateway: &Gateway,
    map: &Arc<StreamMap>,
    entries: &[PutEntry],
) -> Result<Arc<StreamMap>, ApiError> {
    let strategy = map.distribution().strategy;
    if map.mode() == StreamMode::Provisioned || !entries.iter().any(|entry| entry.lacks_key(strategy)) {
        return Ok(Arc::clone(map));
    }
    Box::pin(gateway.refresh()).await?;
    Ok(Arc::clone(gateway.view.load().map.stream(map.stream.uid).unwrap_or(map)))
}

/// What either strategy needs to route a record. The strategy can change during a call, after its encryption.
pub(super) struct Keys {
    /// The hash key under `USER_PARTITION_KEY`, unless the record's readable partition key gives it.
    own: Option<HashKey>,
    can_spread: bool,
    is_keyless: bool,
    lacks_key_for_auto: bool,
}

/// Splits `entries` into their keys, indexed by position, and their records. [`apply`] then sets the records' hash
/// keys.
pub(super) fn records(map: &StreamMap, entries: Vec<PutEntry>) -> (Vec<Keys>, Vec<IndexedRecord>) {
    let is_encrypted = map.active_key().is_some();
    let split = |(position, entry): (usize, PutEntry)| {
        let keys = Keys {
            own: if is_encrypted { Some(entry.hash_key()) } else { entry.explicit_hash_key },
            can_spread: entry.can_spread(),
            is_keyless: entry.partition_key.is_none(),
            lacks_key_for_auto: entry.lacks_key(RecordDistribution::Auto),
        };
        let record = PutRecordIn { hash_key: HashKey::MIN, partition_key: Some(entry.partition_key), data: entry.data };
        (keys, (position, record))
    };
    entries.into_iter().enumerate().map(split).unzip()
}

/// Removes the records that lack a required key, and returns the position and the error of each.
pub(super) fn reject_keyless(
    map: &StreamMap,
    operation: Operation,
    keys: &[Keys],
    records: &mut Vec<IndexedRecord>,
) -> Vec<(usize, ApiError)> {
    let is_auto = map.distribution().strategy == RecordDistribution::Auto;
    let lacks_key = |keys: &Keys| if is_auto { keys.lacks_key_for_auto } else { keys.is_keyless };
    let reject = |(position, _): IndexedRecord| {
        let member = (operation == Operation::PutRecords).then_some(position);
        (position, if is_auto { messages::aggregate_without_key() } else { messages::partition_key_missing(member) })
    };
    records.extract_if(.., |(position, _)| lacks_key(&keys[*position])).map(reject).collect()
}

/// Sets the hash keys of `records`. `ids` are by position, or empty.
///
/// Returns each record's hash key under the other strategy, if an earlier attempt may have used that one. Usually the
/// result is empty.
pub(super) fn apply(
    gateway: &Gateway,
    map: &StreamMap,
    keys: &[Keys],
    ids: &[RecordId],
    records: &mut [IndexedRecord],
) -> Vec<HashKey> {
    let distribution = map.distribution();
    let is_auto = distribution.strategy == RecordDistribution::Auto;
    let anonymous = WriterId(if is_auto { gateway.env.random.u128() } else { 0 });
    let hash_key = |(position, record): &IndexedRecord, is_auto: bool| {
        let keys = &keys[*position];
        if is_auto && keys.can_spread {
            let (writer, number) =
                ids.get(*position).map_or((anonymous, *position as u64), |id| (id.writer, id.number));
            return writer.spread(number);
        }
        keys.own.unwrap_or_else(|| record.partition_key.as_ref().expect("the record is not encrypted").hash_key())
    };
    for record in records.iter_mut() {
        record.1.hash_key = hash_key(record, is_auto);
    }

    if ids.is_empty() || distribution.changed.is_none_or(|changed| changed.plus(IDEMPOTENCE_WINDOW_MAX) < gateway.now())
    {
        return Vec::new();
    }
    // A record without a key can only have been stored under `AUTO`.
    records.iter().map(|record| hash_key(record, !is_auto || keys[record.0].is_keyless)).collect()
}
