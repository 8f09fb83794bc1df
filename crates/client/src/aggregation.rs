//! The aggregated record format of the Kinesis Producer Library (KPL): four magic bytes, a protobuf message with key
//! tables and records, and the MD5 of that message.
//!
//! Every part counts, whichever shard has the aggregate. KCL instead drops parts outside their shard's hash keys, so our
//! producer lets the server reject an aggregate that would have such parts. [`Ancestry`] has the one exception.

mod resent;

pub use resent::Ancestry;
pub(crate) use resent::ShardListing;

use crate::UserRecord;
use anabranch_types::{AGGREGATE_MAGIC as MAGIC, HashKey, aggregate_message};
use bytes::Bytes;
use md5::{Digest, Md5};
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};
use std::collections::HashMap;
use std::sync::Arc;

/// An upper bound for the magic bytes, the digest and the outer partition key.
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

/// `Record` without its tags, of which there can be millions. The format requires the partition key and the data.
#[derive(Message)]
struct Inner {
    #[prost(uint64, optional, tag = "1")]
    partition_key: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    explicit_hash_key: Option<u64>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    data: Option<Bytes>,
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

    for (record, (key, explicit_hash_key)) in records.zip(indexes) {
        let data = Some(record.data.clone());
        // Field 3, length-delimited.
        out.push((3 << 3) | 2);
        Inner { partition_key: Some(key), explicit_hash_key, data }.encode_length_delimited(&mut out).expect(GROWS);
    }

    let digest = Md5::digest(&out[MAGIC.len()..]);
    out.extend_from_slice(&digest);
    out.into()
}

/// The records of an aggregate. `None` if `data` is no valid aggregate.
pub fn decode(data: &Bytes) -> Option<Vec<Part>> {
    let aggregate = Aggregate::decode(data.slice_ref(aggregate_message(data)?)).ok()?;
    let keys: Vec<Arc<str>> = aggregate.partition_keys.into_iter().map(Arc::from).collect();
    let hashes: Vec<bool> = aggregate.explicit_hash_keys.iter().map(|text| is_hash_key(text)).collect();
    let part = |(index, encoded)| {
        let (key, data) = checked(Inner::decode(encoded).ok()?, keys.len(), &hashes)?;
        Some(Part { index, partition_key: Arc::clone(&keys[key]), data })
    };
    (0..).zip(aggregate.records).map(part).collect()
}

/// Calls `each` with the index and the data of every part that [`decode`] returns. It is slower, but needs only a byte
/// of memory per key, where [`decode`] can need many times the size of `data`.
pub fn visit(data: &Bytes, mut each: impl FnMut(u64, &[u8])) -> Option<()> {
    let message = aggregate_message(data)?;
    let keys = fields(message, 1).try_fold(0, |count, key| str::from_utf8(key?).ok().map(|_| count + 1))?;
    let hashes = fields(message, 2).map(|text| str::from_utf8(text?).ok().map(is_hash_key));
    let hashes: Vec<bool> = hashes.collect::<Option<_>>()?;
    let part = |encoded: Option<&[u8]>| checked(Inner::decode(data.slice_ref(encoded?)).ok()?, keys, &hashes);

    // Check all parts before the first is visited: an invalid one makes the whole record a plain one.
    fields(message, 3).try_for_each(|encoded| part(encoded).map(drop))?;
    for (index, encoded) in (0..).zip(fields(message, 3)) {
        each(index, &part(encoded)?.1);
    }
    Some(())
}

fn is_hash_key(text: &str) -> bool {
    text.parse::<u128>().is_ok()
}

/// The index of a valid part's partition key, and its data. `hashes` has whether each explicit hash key is valid.
fn checked(inner: Inner, keys: usize, hashes: &[bool]) -> Option<(usize, Bytes)> {
    let key = usize::try_from(inner.partition_key?).ok().filter(|key| *key < keys)?;
    let is_valid = |at| usize::try_from(at).ok().and_then(|at| hashes.get(at)) == Some(&true);
    inner.explicit_hash_key.is_none_or(is_valid).then_some((key, inner.data?))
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
    fn decode(data: &Bytes) -> Option<Vec<Part>> {
        let (parts, mut visited) = (super::decode(data), Vec::new());
        assert_eq!(visit(data, |index, data| visited.push((index, data.to_vec()))).is_some(), parts.is_some());
        assert_eq!(visited, parts.iter().flatten().map(|part| (part.index, part.data.to_vec())).collect::<Vec<_>>());
        parts
    }

    pub(super) fn wrap(message: &[u8]) -> Bytes {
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
            assert_eq!(decode(&encoded), Some((0..).zip(records).map(part).collect()), "seed {seed}");
        }
    }

    #[test]
    fn a_corrupt_aggregate_is_an_ordinary_record_and_never_panics() {
        for seed in 0..300 {
            let random = SeededRandom::new(seed);
            let mut bytes = encode(records(&random).iter()).to_vec();
            let at = random.u64() as usize % bytes.len();
            bytes[at] ^= 1 << (random.u64() % 8);
            assert_eq!(decode(&bytes.clone().into()), None, "seed {seed}");
            // With a matching digest, the parser sees the corruption.
            let message = &bytes[MAGIC.len()..bytes.len() - Md5::output_size()];
            let parts = decode(&wrap(message)).unwrap_or_default();
            assert!(parts.iter().map(|part| part.data.len()).sum::<usize>() <= message.len(), "seed {seed}");
        }
        for message in [&b""[..], b"\x1a\x04\x08\x00\x1a\x00", b"\x0a\x01k\x1a\x02\x08\x00"] {
            assert_eq!(decode(&wrap(message)), None, "{message:?}");
        }
    }
}
