//! A chunk: records of one shard from one log entry, as the gateway or the leader packed them.
//!
//! ```text
//! version u8 | flags u8 = 0 | record count u16 | crc32c u32 | records
//! record, version 1: key length varint | partition key | data length varint | data
//! record, version 2: length varint | encrypted record
//! version 3: the records of version 1, as `CompressedRecords`
//! version 4: as version 2, with a record that was compressed before its encryption
//! ```
//!
//! A chunk holds either plain or encrypted records. The gateway compresses plain ones. It encrypts and decrypts
//! the others, partition key included (docs/internals/formats/shard.md).
//!
//! The checksum covers all other bytes of the value. The log entry and the store hold the same bytes. An explicit hash
//! key is checked at admission and not stored.

pub use anabranch_types::CHUNK_BYTES_MAX;
use anabranch_types::{CompressedRecords, Counter, InvalidChunk, Timestamp, saved_bytes};
use bytes::{BufMut, Bytes, BytesMut};

use crate::chunk_key::ChunkKey;
use crate::codec::{Malformed, Reader, Writer, varint_len};

/// The newest format that this node writes and reads.
pub const CHUNK_VERSION: u8 = COMPRESSED_THEN_ENCRYPTED;
/// The format of chunks of plain records.
const PLAIN: u8 = 1;
/// The format of chunks of encrypted records.
const ENCRYPTED: u8 = 2;
/// The format of chunks of compressed plain records.
const COMPRESSED: u8 = 3;
/// It has the layout of [`ENCRYPTED`]. The number keeps these records from builds that would count them wrongly.
const COMPRESSED_THEN_ENCRYPTED: u8 = 4;
/// Bytes before the first record.
pub(crate) const CHUNK_HEADER_BYTES: usize = 8;

/// One record as it was written (I2).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// Its position in the shard.
    pub counter: Counter,
    pub arrival: Timestamp,
    /// Its partition key in UTF-8. `None` if the record is encrypted.
    pub partition_key: Option<Bytes>,
    /// Its data, or the whole encrypted record.
    pub data: Bytes,
}

/// A chunk is corrupt or unsupported. None of its records may be served.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChunkError {
    /// A newer version wrote it.
    #[error("chunk has version {found}, this node reads up to {CHUNK_VERSION}")]
    Version { found: u8 },
    /// Its checksum does not match.
    #[error("chunk checksum mismatch: stored {found:08x}, computed {computed:08x}")]
    Checksum { found: u32, computed: u32 },
    /// Its key or its fields do not follow the layout.
    #[error("chunk is corrupt: {0}")]
    Malformed(#[from] Malformed),
    /// Its records do not follow the layout.
    #[error("chunk is corrupt: {0}")]
    Records(#[from] InvalidChunk),
}

/// The bytes that a record adds to a chunk.
pub(crate) fn record_bytes(partition_key: Option<&[u8]>, data: &[u8]) -> usize {
    let string = |bytes: &[u8]| varint_len(bytes.len() as u32) + bytes.len();
    partition_key.map_or(0, string) + string(data)
}

/// Begins a chunk at the end of `out`; [`seal`] completes it.
pub(crate) fn begin(out: &mut BytesMut, is_encrypted: bool) {
    let version = if is_encrypted { ENCRYPTED } else { PLAIN };
    out.put_slice(&[version, 0, 0, 0, 0, 0, 0, 0]);
}

/// Appends a record to a chunk of its kind.
pub(crate) fn push(out: &mut BytesMut, partition_key: Option<&[u8]>, data: &[u8]) {
    if let Some(key) = partition_key {
        out.string(key);
    }
    out.string(data);
}

/// Completes the header of the chunk that is all of `value`.
pub(crate) fn seal(value: &mut [u8], records: u16) {
    if value[0] == ENCRYPTED && saved_before_encryption(value) > 0 {
        value[0] = COMPRESSED_THEN_ENCRYPTED;
    }
    value[2..4].copy_from_slice(&records.to_be_bytes());
    let checksum = checksum(value);
    value[4..8].copy_from_slice(&checksum.to_be_bytes());
}

fn checksum(value: &[u8]) -> u32 {
    let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
    digest.update(&value[..4]);
    digest.update(&value[8..]);
    digest.finalize() as u32
}

/// Reads a chunk's record count, which is at least 1, and its checksum.
pub(crate) fn header(value: &[u8]) -> Result<(u16, u32), Malformed> {
    let mut reader = Reader::of_slice(value);
    reader.u8("chunk version")?;
    reader.u8("chunk flags")?;
    let invalid = reader.malformed("chunk record count");
    let records = reader.u16("chunk record count")?;
    let checksum = reader.u32("chunk checksum")?;
    if records == 0 { Err(invalid) } else { Ok((records, checksum)) }
}

/// Whether a chunk with a valid [`header`] has a known version, no flags and the right checksum.
pub(crate) fn is_intact(value: &[u8]) -> bool {
    (PLAIN..=CHUNK_VERSION).contains(&value[0]) && value[1] == 0 && value[4..8] == checksum(value).to_be_bytes()
}

/// Whether a chunk with a valid [`header`] holds encrypted records.
pub(crate) fn is_encrypted(value: &[u8]) -> bool {
    matches!(value[0], ENCRYPTED | COMPRESSED_THEN_ENCRYPTED)
}

pub(crate) fn is_compressed_then_encrypted(value: &[u8]) -> bool {
    value.first() == Some(&COMPRESSED_THEN_ENCRYPTED)
}

/// The sum of [`saved_bytes`] in a chunk of encrypted records, up to the first malformed one.
fn saved_before_encryption(value: &[u8]) -> usize {
    let mut reader = Reader::of_slice(value.get(CHUNK_HEADER_BYTES..).unwrap_or_default());
    std::iter::from_fn(|| reader.borrowed("data").ok()).map(saved_bytes).sum()
}

pub(crate) fn is_compressed(value: &[u8]) -> bool {
    value.first() == Some(&COMPRESSED)
}

/// The record count of a chunk with a valid [`header`].
pub(crate) fn record_count(value: &[u8]) -> u16 {
    u16::from_be_bytes([value[2], value[3]])
}

/// The records of a compressed chunk with a valid [`header`].
pub(crate) fn compressed_records(value: &[u8]) -> Result<CompressedRecords<'_>, InvalidChunk> {
    CompressedRecords::parse(record_count(value), &value[CHUNK_HEADER_BYTES..])
}

/// The length of `value` without compression, which buckets and extents count. A malformed chunk counts as it is.
pub fn plain_chunk_bytes(value: &[u8]) -> usize {
    if is_compressed_then_encrypted(value) {
        return value.len() + saved_before_encryption(value);
    }
    if !is_compressed(value) || header(value).is_err() {
        return value.len();
    }
    compressed_records(value).map_or(value.len(), |records| CHUNK_HEADER_BYTES + records.plain_bytes())
}

/// Whether [`compress`] is worth an attempt.
pub(crate) fn may_shrink(value: &[u8]) -> bool {
    value[0] == PLAIN && CompressedRecords::may_shrink(&value[CHUNK_HEADER_BYTES..])
}

/// The compressed form of an intact chunk, if it is plain and shrinks.
pub(crate) fn compress(value: &Bytes) -> Option<Bytes> {
    let count = record_count(value);
    let mut out = vec![COMPRESSED, 0, 0, 0, 0, 0, 0, 0];
    if value[0] != PLAIN || !CompressedRecords::write(count, &value[CHUNK_HEADER_BYTES..], &mut out) {
        return None;
    }
    seal(&mut out, count);
    out.shrink_to_fit();
    Some(out.into())
}

/// Compresses the chunk of `count` records that fills `out` from `start` on, if it is plain and shrinks. [`seal`] must
/// follow. `buffer` is overwritten.
pub(crate) fn compress_last(out: &mut BytesMut, start: usize, count: u16, buffer: &mut Vec<u8>) {
    let records_at = start + CHUNK_HEADER_BYTES;
    buffer.clear();
    if may_shrink(&out[start..]) && CompressedRecords::write(count, &out[records_at..], buffer) {
        out[start] = COMPRESSED;
        out.truncate(records_at);
        out.put_slice(buffer);
    }
}

/// An intact chunk as it was before compression.
pub(crate) fn expand(value: &Bytes) -> Result<Bytes, InvalidChunk> {
    if !is_compressed(value) {
        return Ok(value.clone());
    }
    let mut out = vec![PLAIN, 0, 0, 0, 0, 0, 0, 0];
    compressed_records(value)?.expand(&mut out)?;
    seal(&mut out, record_count(value));
    Ok(out.into())
}

/// The records of an intact chunk whose positions `is_kept` selects, of which there must be one. They are compressed
/// again if they were before, so that they take about as much memory and disk space.
pub(crate) fn keep(value: &Bytes, is_kept: impl Fn(usize) -> bool) -> Result<Bytes, ChunkError> {
    let plain = expand(value)?;
    let mut reader = Reader::of_slice(&plain[CHUNK_HEADER_BYTES..]);
    let mut out = BytesMut::new();
    let mut count = 0;
    begin(&mut out, is_encrypted(value));
    for position in 0..usize::from(record_count(value)) {
        let partition_key = if is_encrypted(value) { None } else { Some(reader.borrowed("partition key")?) };
        let data = reader.borrowed("data")?;
        if is_kept(position) {
            push(&mut out, partition_key, data);
            count += 1;
        }
    }
    reader.end("end of chunk")?;
    seal(&mut out, count);
    let kept = out.freeze();
    Ok(if is_compressed(value) { compress(&kept).unwrap_or(kept) } else { kept })
}

/// Checks a stored chunk's version and checksum. Returns its key, its first counter and its record count.
pub(crate) fn verify(key: &[u8], value: &[u8]) -> Result<(ChunkKey, Counter, u16), ChunkError> {
    let key = ChunkKey::decode(key)?;
    let (records, found) = header(value)?;
    if !(PLAIN..=CHUNK_VERSION).contains(&value[0]) {
        return Err(ChunkError::Version { found: value[0] });
    }
    let computed = checksum(value);
    if found != computed {
        return Err(ChunkError::Checksum { found, computed });
    }
    let first = key.last.bits().checked_sub(u64::from(records) - 1).and_then(Counter::from_bits);
    Ok((key, first.ok_or(Malformed { what: "chunk record count", at: 2 })?, records))
}

/// Reads the records of one chunk, oldest first, each a slice of the chunk's bytes. The first record expands the chunk.
#[derive(Debug, Clone)]
pub struct ChunkReader {
    key: ChunkKey,
    value: Bytes,
    at: usize,
    next: Counter,
    left: u16,
}

impl ChunkReader {
    /// Opens a stored chunk and verifies its checksum.
    ///
    /// # Errors
    /// [`ChunkError`] when the key or the value is not what was written.
    pub fn open(key: &[u8], value: Bytes) -> Result<Self, ChunkError> {
        let (key, next, records) = verify(key, &value)?;
        Ok(ChunkReader { key, value, at: CHUNK_HEADER_BYTES, next, left: records })
    }

    pub fn key(&self) -> ChunkKey {
        self.key
    }

    fn read_next(&mut self) -> Result<Record, ChunkError> {
        if is_compressed(&self.value) {
            self.value = expand(&self.value)?;
        }
        let rest = self.value.slice(self.at..);
        let mut reader = Reader::new(&rest);
        let is_encrypted = is_encrypted(&self.value);
        let partition_key = if is_encrypted { None } else { Some(reader.string("partition key")?) };
        let data = reader.string("data")?;
        self.at += record_bytes(partition_key.as_deref(), &data);
        let record = Record { counter: self.next, arrival: self.key.arrival, partition_key, data };
        self.next = self.next.next();
        self.left -= 1;
        if self.left == 0 && self.at != self.value.len() {
            return Err(Malformed { what: "end of chunk", at: self.at }.into());
        }
        Ok(record)
    }
}

impl Iterator for ChunkReader {
    type Item = Result<Record, ChunkError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.left == 0 {
            return None;
        }
        let result = self.read_next();
        if result.is_err() {
            self.left = 0;
        }
        Some(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chunk_key::ShardNo;
    use proptest::prelude::*;

    /// Builds a chunk of plain or encrypted records. Encrypted records have no separate key.
    fn chunk_of(records: &[(Vec<u8>, Vec<u8>)], is_encrypted: bool) -> Bytes {
        let mut out = BytesMut::new();
        begin(&mut out, is_encrypted);
        for (key, data) in records {
            push(&mut out, (!is_encrypted).then_some(key), data);
        }
        seal(&mut out, records.len() as u16);
        out.freeze()
    }

    fn chunk(records: &[(Vec<u8>, Vec<u8>)]) -> Bytes {
        chunk_of(records, false)
    }

    fn key(last: Counter) -> [u8; crate::CHUNK_KEY_BYTES] {
        ChunkKey { shard: ShardNo(3), last, arrival: Timestamp::from_millis(9) }.encode()
    }

    fn records() -> impl Strategy<Value = Vec<(Vec<u8>, Vec<u8>)>> {
        let bytes = || prop::collection::vec(any::<u8>(), 0..200);
        prop::collection::vec((bytes(), bytes()), 1..20)
    }

    #[test]
    fn a_chunk_of_a_later_version_is_rejected_with_its_version() {
        let mut value = chunk(&[(vec![1], vec![2])]).to_vec();
        value[0] = 9;
        let error = ChunkReader::open(&key(Counter::new(0, 5, 0)), value.into()).expect_err("version 9");
        assert_eq!(error.to_string(), "chunk has version 9, this node reads up to 4");
    }

    #[test]
    fn a_record_count_larger_than_the_counter_allows_is_rejected() {
        let value = chunk(&[(vec![1], vec![2]), (vec![], vec![])]);
        assert!(ChunkReader::open(&key(Counter::ZERO), value).is_err());
    }

    proptest! {
        #[test]
        fn records_read_back_as_they_were_packed(records in records(), is_encrypted: bool) {
            let last = Counter::new(1, 7, records.len() as u16 - 1);
            let reader = ChunkReader::open(&key(last), chunk_of(&records, is_encrypted)).expect("intact");
            let read: Vec<Record> = reader.collect::<Result<_, _>>().expect("intact");
            prop_assert_eq!(read.len(), records.len());
            for (position, (record, (key, data))) in read.iter().zip(&records).enumerate() {
                prop_assert_eq!(record.counter, Counter::new(1, 7, position as u16));
                prop_assert_eq!(record.arrival, Timestamp::from_millis(9));
                let key = (!is_encrypted).then_some(&key[..]);
                prop_assert_eq!((record.partition_key.as_deref(), &record.data[..]), (key, &data[..]));
            }
        }

        #[test]
        fn every_flipped_bit_and_every_truncation_is_noticed(
            records in records(), is_encrypted: bool, at: prop::sample::Index, bit in 0u8..8
        ) {
            let value = chunk_of(&records, is_encrypted);
            let key = key(Counter::new(1, 7, records.len() as u16 - 1));
            let mut flipped = value.to_vec();
            flipped[at.index(value.len())] ^= 1 << bit;
            prop_assert!(ChunkReader::open(&key, flipped.into()).is_err());
            prop_assert!(ChunkReader::open(&key, value.slice(..at.index(value.len()))).is_err());
        }
    }
}
