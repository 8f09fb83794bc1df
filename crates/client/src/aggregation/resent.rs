//! Recognises the stored aggregates whose records their producer has sent again.
//!
//! Our producer up to 0.7.0 tagged its aggregates `atomic`. If a reshard put one into a shard that lacks some of its keys,
//! the producer sent all its records again. A copy of such an aggregate in another stream has the tag too, but was never
//! resent. So an aggregate is skipped only if a recent reshard of its own stream explains where it is.

use super::{Aggregate, Inner, fields, has_magic, hash_key};
use crate::streams::hash_key_range;
use crate::{Client, Record, proto};
use anabranch_types::{HashKey, HashKeyRange, SequenceNumber, aggregate_message};
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use std::sync::Arc;

/// How long after a reshard its producers' aggregates may still be aimed at the old shards. It exceeds their retry time.
const RESHARD_SECONDS: u64 = 120;
const ATOMIC: &[u8] = b"atomic";

/// A shard's hash keys, and the closed shards that had some of them.
#[derive(Debug, Clone)]
pub struct Ancestry {
    hash_keys: HashKeyRange,
    /// The hash keys and the ending sequence number of each.
    closed: Arc<[(HashKeyRange, SequenceNumber)]>,
}

impl Ancestry {
    /// `closed` has the hash keys and the ending sequence number of each closed shard of the stream.
    pub fn new(hash_keys: HashKeyRange, closed: impl IntoIterator<Item = (HashKeyRange, SequenceNumber)>) -> Self {
        let overlaps =
            |(range, _): &(HashKeyRange, _)| range.start() <= hash_keys.end() && hash_keys.start() <= range.end();
        Ancestry { hash_keys, closed: closed.into_iter().filter(overlaps).collect() }
    }

    /// Whether the shard's record with this `number` and `data` is an aggregate whose parts follow again.
    pub fn is_resent(&self, number: SequenceNumber, data: &Bytes) -> bool {
        if !is_early(number) || !is_tagged(data) {
            return false;
        }
        let Some(span) = span(data).filter(|span| !self.hash_keys.covers(*span)) else { return false };
        self.closed.iter().any(|(range, ending)| {
            let has_just_closed = number.arrival_s <= ending.arrival_s + RESHARD_SECONDS;
            ending.epoch.shard < number.epoch.shard && has_just_closed && range.covers(span)
        })
    }
}

/// Whether only the shard's [`Ancestry`] can show if `record` was resent.
fn may_be_resent(record: &Record) -> bool {
    has_magic(&record.data)
        && SequenceNumber::parse(&record.sequence_number).is_ok_and(is_early)
        && is_tagged(&record.data)
}

fn is_early(number: SequenceNumber) -> bool {
    number.arrival_s <= number.epoch.created_s + RESHARD_SECONDS
}

/// The tag is on the first part. The digest is not checked.
fn is_tagged(data: &[u8]) -> bool {
    let message = data.strip_prefix(&super::MAGIC).unwrap_or_default();
    let first_part = fields(message, 3).next().flatten().unwrap_or_default();
    fields(first_part, 4).map_while(|tag| fields(tag?, 1).next()?).any(|key| key == ATOMIC)
}

/// The hash keys from the lowest to the highest of the parts. `None` if `data` is no valid aggregate.
fn span(data: &Bytes) -> Option<HashKeyRange> {
    let aggregate = Aggregate::decode(data.slice_ref(aggregate_message(data)?)).ok()?;
    let hashed: Vec<HashKey> = aggregate.partition_keys.iter().map(|key| hash_key(key)).collect();
    let hash_of = |encoded: &Bytes| {
        let inner = Inner::decode(encoded.clone()).ok().filter(|inner| inner.data.is_some())?;
        let of_key = *hashed.get(usize::try_from(inner.partition_key?).ok()?)?;
        let Some(at) = inner.explicit_hash_key else { return Some(of_key) };
        aggregate.explicit_hash_keys.get(usize::try_from(at).ok()?)?.parse().ok().map(HashKey)
    };
    HashKeyRange::spanning(aggregate.records.iter().map(hash_of).collect::<Option<Vec<_>>>()?)
}

/// The last list of a stream's shards.
#[derive(Debug, Default)]
pub(crate) struct ShardListing(Mutex<Vec<proto::Shard>>);

impl ShardListing {
    /// Removes the resent aggregates from the `records` of a shard. If the shards cannot be listed, it removes none,
    /// because a repeat is better than a loss. Cancel-safe.
    pub async fn remove_resent(&self, client: &Client, stream: &str, shard_id: &str, records: &mut Vec<Record>) {
        if !records.iter().any(may_be_resent) {
            return;
        }
        if !self.0.lock().iter().any(|shard| shard.shard_id == shard_id) {
            // The caller may stop polling at any time, so this must not hold the lock of the shared connection.
            let Ok(shards) = client.detached().list_shards(stream).await else { return };
            *self.0.lock() = shards;
        }

        let Some(ancestry) = self.ancestry(shard_id) else { return };
        let is_resent = |record: &mut Record| {
            SequenceNumber::parse(&record.sequence_number).is_ok_and(|number| ancestry.is_resent(number, &record.data))
        };
        for record in records.extract_if(.., is_resent) {
            super::visit(&record.data, |_, _| client.monitor.dropped_part());
        }
    }

    fn ancestry(&self, shard_id: &str) -> Option<Ancestry> {
        let shards = self.0.lock();
        let range = |shard: &proto::Shard| hash_key_range(shard.hash_key_range.as_ref());
        let ending = |shard: &proto::Shard| SequenceNumber::parse(shard.ending_sequence_number.as_ref()?).ok();
        let closed = shards.iter().filter_map(|shard| Some((range(shard), ending(shard)?)));
        Some(Ancestry::new(range(shards.iter().find(|shard| shard.shard_id == shard_id)?), closed))
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::wrap;
    use super::*;
    use anabranch_types::{Counter, ShardEpoch, ShardId};

    const SPLIT_S: u64 = 1_000;
    /// Two parts, with the hash keys 9 and 5.
    const UNTAGGED: &[u8] =
        b"\x0a\x01k\x12\x019\x12\x015\x1a\x07\x08\x00\x10\x00\x1a\x01a\x1a\x07\x08\x00\x10\x01\x1a\x01b";
    const TAGGED: &[u8] =
        b"\x0a\x01k\x12\x019\x12\x015\x1a\x11\x08\x00\x10\x00\x1a\x01a\x22\x08\x0a\x06atomic\x1a\x07\x08\x00\x10\x01\x1a\x01b";

    fn number(shard: u32, arrival_s: u64) -> SequenceNumber {
        SequenceNumber {
            epoch: ShardEpoch { created_s: SPLIT_S, shard: ShardId(shard) },
            counter: Counter::ZERO,
            arrival_s,
        }
    }

    /// Shard 1 has the hash keys up to `end`. `closed` is another shard's id, last hash key and time of closing.
    fn is_resent(message: &[u8], end: u128, closed: Option<(u32, u128, u64)>, arrival_s: u64) -> bool {
        let up_to = |end| HashKeyRange::new(HashKey::MIN, HashKey(end)).expect("a range");
        let closed = closed.map(|(shard, end, at)| (up_to(end), number(shard, at)));
        Ancestry::new(up_to(end), closed).is_resent(number(1, arrival_s), &wrap(message))
    }

    #[test]
    fn only_a_tagged_aggregate_for_a_shard_that_has_just_closed_was_resent() {
        let parent = Some((0, 9, SPLIT_S));
        assert!(is_resent(TAGGED, 8, parent, SPLIT_S + 120));

        assert!(!is_resent(UNTAGGED, 8, parent, SPLIT_S), "another producer's");
        assert!(!is_resent(TAGGED, 9, parent, SPLIT_S), "its shard has all its keys");
        assert!(!is_resent(TAGGED, 8, None, SPLIT_S), "the stream was never resharded");
        assert!(!is_resent(TAGGED, 8, parent, SPLIT_S + 121), "it arrived long after the reshard");
        assert!(!is_resent(TAGGED, 7, Some((0, 8, SPLIT_S)), SPLIT_S), "the parent lacked a key too");
        assert!(!is_resent(TAGGED, 8, Some((0, 9, SPLIT_S - 121)), SPLIT_S), "that ancestor closed long ago");
        assert!(!is_resent(TAGGED, 8, Some((2, 9, SPLIT_S)), SPLIT_S), "that shard is a descendant");
    }
}
