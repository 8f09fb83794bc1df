//! The aggregated record format of the Kinesis Producer Library (KPL): four magic bytes, a protobuf message with key
//! tables and records, and the MD5 of that message.
//!
//! During a reshard, an aggregate can land in a shard that does not cover all its keys. Its producer resends records,
//! so consumers must drop them. KCL drops such an aggregate entirely, so our producer resends all of it, and marks its
//! aggregates with a tag. Current versions of KPL resend only the out-of-range records, so [`decode`] keeps the other
//! records of an aggregate without the tag.

use crate::UserRecord;
use anabranch_types::{AGGREGATE_MAGIC as MAGIC, HashKey, HashKeyRange, aggregate_message};
use bytes::Bytes;
use md5::{Digest, Md5};
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};
use std::collections::HashMap;
use std::sync::Arc;

/// The key of the tag on the first record. It means that the producer resends a misrouted aggregate entirely.
const ATOMIC: &str = "atomic";
/// An upper bound for the magic bytes, the tag, the digest and the outer partition key.
pub(crate) const ENVELOPE_BYTES: usize = 64 + 4 * 256;

/// `AggregatedRecord`. Its records stay encoded, so that a malformed one is found before all are allocated.
#[derive(Message)]
struct Aggregate {
    #[prost(string, repeated, tag = "1")]
    partition_keys: Vec<String>,
    #[prost(string, repeated, tag = "2")]
    explicit_hash_keys: Vec<String>,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    records: Vec<Bytes>,
}

/// `Record`. The format requires the partition key and the data.
#[derive(Message)]
struct Inner {
    #[prost(uint64, optional, tag = "1")]
    partition_key: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    explicit_hash_key: Option<u64>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    data: Option<Bytes>,
    #[prost(message, repeated, tag = "4")]
    tags: Vec<Tag>,
}

/// [`Inner`] without its tags, of which there can be millions.
#[derive(Message)]
struct Untagged {
    #[prost(uint64, optional, tag = "1")]
    partition_key: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    explicit_hash_key: Option<u64>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    data: Option<Bytes>,
}

#[derive(Message)]
struct Tag {
    #[prost(string, tag = "1")]
    key: String,
}

/// One record of an aggregate.
#[derive(Debug, PartialEq, Eq)]
pub struct Part {
    pub index: u64,
    pub partition_key: Arc<str>,
    pub data: Bytes,
}

/// The hash key that a partition key maps to.
pub(crate) fn hash_key(partition_key: &str) -> HashKey {
    HashKey(u128::from_be_bytes(Md5::digest(partition_key).into()))
}

/// An upper bound for the bytes that `record` adds to an aggregate.
pub(crate) fn part_bytes(record: &UserRecord) -> usize {
    record.bytes() + 16 + if record.explicit_hash_key.is_some() { 48 } else { 0 }
}

/// Whether `data` may be an aggregate.
pub(crate) fn has_magic(data: &[u8]) -> bool {
    data.starts_with(&MAGIC)
}

/// Packs `records` into one aggregate.
pub(crate) fn encode<'a>(records: impl Iterator<Item = &'a UserRecord> + Clone) -> Bytes {
    const GROWS: &str = "a vector grows as needed";
    let mut tables = Aggregate::default();
    let mut keys = HashMap::new();
    let mut hashes = HashMap::new();
    let mut indexes = Vec::new();
    for record in records.clone() {
        let key = *keys.entry(&record.partition_key).or_insert_with(|| {
            tables.partition_keys.push(record.partition_key.clone());
            tables.partition_keys.len() as u64 - 1
        });
        let hash = record.explicit_hash_key.map(|hash| {
            *hashes.entry(hash).or_insert_with(|| {
                tables.explicit_hash_keys.push(hash.to_string());
                tables.explicit_hash_keys.len() as u64 - 1
            })
        });
        indexes.push((key, hash));
    }

    let mut out = Vec::with_capacity(ENVELOPE_BYTES + records.clone().map(part_bytes).sum::<usize>());
    out.extend(MAGIC);
    tables.encode(&mut out).expect(GROWS);

    // Only the first part carries the tag.
    let mut tags = vec![Tag { key: ATOMIC.to_owned() }];
    for (record, (key, explicit_hash_key)) in records.zip(indexes) {
        let data = Some(record.data.clone());
        let tags = std::mem::take(&mut tags);
        // Field 3, length-delimited.
        out.push((3 << 3) | 2);
        Inner { partition_key: Some(key), explicit_hash_key, data, tags }
            .encode_length_delimited(&mut out)
            .expect(GROWS);
    }

    let digest = Md5::digest(&out[MAGIC.len()..]);
    out.extend_from_slice(&digest);
    out.into()
}

/// The records of an aggregate that count in a shard with the hash keys `range`. `None` if `data` is no valid aggregate.
pub fn decode(data: &Bytes, range: HashKeyRange) -> Option<Vec<Part>> {
    decode_counting(data, range).map(|(parts, _)| parts)
}

/// Like [`decode`], with the number of dropped parts that their producer is not known to resend.
pub(crate) fn decode_counting(data: &Bytes, range: HashKeyRange) -> Option<(Vec<Part>, u64)> {
    let message = aggregate_message(data)?;
    let aggregate = Aggregate::decode(data.slice_ref(message)).ok()?;
    let keys = aggregate.partition_keys.into_iter().map(|key| (hash_key(&key), Arc::<str>::from(key)));
    let keys: Vec<_> = keys.collect();

    let mut parts = Vec::new();
    let mut is_atomic = false;
    let mut misrouted = 0;
    for (index, encoded) in (0..).zip(aggregate.records) {
        let inner = Inner::decode(encoded).ok()?;
        let (key_hash, partition_key) = keys.get(usize::try_from(inner.partition_key?).ok()?)?;
        let hash = match inner.explicit_hash_key {
            Some(at) => HashKey(aggregate.explicit_hash_keys.get(usize::try_from(at).ok()?)?.parse().ok()?),
            None => *key_hash,
        };
        is_atomic |= inner.tags.iter().any(|tag| tag.key == ATOMIC);
        let part = Part { index, partition_key: Arc::clone(partition_key), data: inner.data? };
        if range.contains(hash) {
            parts.push(part);
        } else {
            misrouted += 1;
        }
    }

    // The producer of an atomic aggregate resends all its parts, so none is delivered and none is lost.
    Some(if is_atomic && misrouted > 0 { (Vec::new(), 0) } else { (parts, misrouted) })
}

/// Calls `each` with the index and the data of every part that [`decode`] returns. It is slower, but needs only a byte
/// of memory per key, where [`decode`] can need many times the size of `data`.
pub fn visit(data: &Bytes, range: HashKeyRange, mut each: impl FnMut(u64, &[u8])) -> Option<()> {
    visit_all(data, range, |index, data, is_dropped| {
        if !is_dropped {
            each(index, data);
        }
    })
}

/// Like [`visit`], but for all parts. The last argument of `each` is whether consumers drop the part.
pub fn visit_all(data: &Bytes, range: HashKeyRange, mut each: impl FnMut(u64, &[u8], bool)) -> Option<()> {
    let message = aggregate_message(data)?;

    // Whether each partition key and each explicit hash key is in `range`.
    let mut keys = Vec::new();
    let mut hashes = Vec::new();
    for key in fields(message, 1) {
        keys.push(range.contains(hash_key(std::str::from_utf8(key?).ok()?)));
    }
    for hash in fields(message, 2) {
        hashes.push(std::str::from_utf8(hash?).ok()?.parse::<u128>().ok().map(|hash| range.contains(HashKey(hash))));
    }

    let part = |encoded: &[u8]| -> Option<(bool, Bytes)> {
        let inner = Untagged::decode(data.slice_ref(encoded)).ok()?;
        let mut is_in_range = *keys.get(usize::try_from(inner.partition_key?).ok()?)?;
        if let Some(at) = inner.explicit_hash_key {
            is_in_range = (*hashes.get(usize::try_from(at).ok()?)?)?;
        }
        Some((is_in_range, inner.data?))
    };

    // Check all parts before the first is visited: an invalid one makes the whole record a plain one.
    let mut is_atomic = false;
    let mut is_misrouted = false;
    for encoded in fields(message, 3) {
        is_misrouted |= !part(encoded?)?.0;
        for tag in fields(encoded?, 4) {
            is_atomic |= Tag::decode(tag?).ok()?.key == ATOMIC;
        }
    }

    for (index, encoded) in (0..).zip(fields(message, 3)) {
        let (is_in_range, data) = part(encoded?)?;
        each(index, &data, !is_in_range || (is_atomic && is_misrouted));
    }
    Some(())
}

/// The values of a length-delimited field. Stop at the first `None`, which means that `message` is malformed.
fn fields(mut message: &[u8], wanted: u32) -> impl Iterator<Item = Option<&[u8]>> {
    std::iter::from_fn(move || {
        while !message.is_empty() {
            let Ok((number, kind)) = decode_key(&mut message) else { return Some(None) };
            let mut value = message;
            if skip_field(kind, number, &mut message, DecodeContext::default()).is_err() {
                return Some(None);
            }
            if number == wanted {
                let length = prost::decode_length_delimiter(&mut value).ok();
                return Some(length.filter(|_| kind == WireType::LengthDelimited).and_then(|end| value.get(..end)));
            }
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use anabranch_runtime::{Random, SeededRandom};

    /// Also checks that [`visit`] agrees.
    fn decode(data: &Bytes, range: HashKeyRange) -> Option<Vec<Part>> {
        let (parts, mut visited) = (super::decode(data, range), Vec::new());
        assert_eq!(visit(data, range, |index, data| visited.push((index, data.to_vec()))).is_some(), parts.is_some());
        assert_eq!(visited, parts.iter().flatten().map(|part| (part.index, part.data.to_vec())).collect::<Vec<_>>());
        parts
    }

    fn wrap(message: &[u8]) -> Bytes {
        [&MAGIC[..], message, &Md5::digest(message)[..]].concat().into()
    }

    fn records(random: &SeededRandom) -> Vec<UserRecord> {
        let record = |_| UserRecord {
            partition_key: "é🌊k".repeat(1 + random.u64() as usize % 85),
            explicit_hash_key: random.u64().is_multiple_of(4).then(|| u128::MAX - u128::from(random.u64() % 9)),
            data: vec![random.u64() as u8; random.u64() as usize % 300].into(),
        };
        (0..=random.u64() % 40).map(record).collect()
    }

    fn below(end: u128) -> HashKeyRange {
        HashKeyRange::new(HashKey::MIN, HashKey(end)).expect("a range")
    }

    #[test]
    fn any_records_survive_aggregation_within_the_size_bound() {
        for seed in 0..200 {
            let records = records(&SeededRandom::new(seed));
            let encoded = encode(records.iter());
            let bound = ENVELOPE_BYTES + records.iter().map(part_bytes).sum::<usize>();
            assert!(encoded.len() + records[0].partition_key.len() <= bound, "seed {seed}");
            let part = |(index, record): (u64, UserRecord)| Part {
                index,
                partition_key: record.partition_key.into(),
                data: record.data,
            };
            assert_eq!(
                decode(&encoded, HashKeyRange::FULL),
                Some((0..).zip(records).map(part).collect()),
                "seed {seed}"
            );
        }
    }

    #[test]
    fn a_corrupt_aggregate_is_an_ordinary_record_and_never_panics() {
        for seed in 0..300 {
            let random = SeededRandom::new(seed);
            let mut bytes = encode(records(&random).iter()).to_vec();
            let at = random.u64() as usize % bytes.len();
            bytes[at] ^= 1 << (random.u64() % 8);
            assert_eq!(decode(&bytes.clone().into(), HashKeyRange::FULL), None, "seed {seed}");
            // With a matching digest, the parser sees the corruption.
            let message = &bytes[MAGIC.len()..bytes.len() - Md5::output_size()];
            let parts = decode(&wrap(message), HashKeyRange::FULL).unwrap_or_default();
            assert!(parts.iter().map(|part| part.data.len()).sum::<usize>() <= message.len(), "seed {seed}");
        }
        for message in [&b""[..], b"\x1a\x04\x08\x00\x1a\x00", b"\x0a\x01k\x1a\x02\x08\x00"] {
            assert_eq!(decode(&wrap(message), HashKeyRange::FULL), None, "{message:?}");
        }
    }

    #[test]
    fn our_misrouted_aggregate_is_dropped_entirely() {
        let records = [5, 9].map(|hash| UserRecord { explicit_hash_key: Some(hash), ..UserRecord::new("k", "data") });
        assert_eq!(decode(&encode(records.iter()), below(8)), Some(Vec::new()));
        assert_eq!(decode(&encode(records.iter()), below(9)).map(|parts| parts.len()), Some(2));
    }

    #[test]
    fn a_misrouted_aggregate_of_another_producer_loses_only_its_out_of_range_records() {
        let message = b"\x0a\x01k\x12\x019\x12\x015\x1a\x07\x08\x00\x10\x00\x1a\x01a\x1a\x07\x08\x00\x10\x01\x1a\x01b";
        let kept = Part { index: 1, partition_key: "k".into(), data: "b".into() };
        assert_eq!(decode(&wrap(message), below(8)), Some(vec![kept]));
    }
}
